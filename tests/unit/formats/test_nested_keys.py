"""The fields of nested models find their keys, and read their times, as those at the top level do."""

import json
from dataclasses import dataclass, field
from datetime import UTC, datetime

import pytest
from pydantic import AliasChoices, BaseModel, ConfigDict, Field, model_validator

from rainband.formats import Decoder, Fields, Json
from rainband.formats.json import nested_keys


@dataclass
class Address:
    zip_code: str = ""
    moved_in: datetime | None = None
    former: "Address | None" = None


@dataclass
class Order:
    home: Address | None = None
    stops: tuple[Address, ...] = ()
    by_name: dict[str, Address] = field(default_factory=dict)


class Strict(BaseModel):
    model_config = ConfigDict(extra="forbid")
    zip_code: str
    city_name: str = Field("", validation_alias=AliasChoices("town", "place"))


class Repairing(BaseModel):
    zip_code: str

    @model_validator(mode="before")
    @classmethod
    def rename(cls, data):
        return {"zip_code": data["zipCode"]}


class Parcel(BaseModel):
    to: Strict
    back: Repairing


@pytest.fixture(params=["as installed", "in Python"], autouse=True)
def key_lister(request, monkeypatch):
    if request.param == "in Python":
        monkeypatch.setattr(nested_keys, "list_keys", None)


def decode(model, record, neighbours=()):
    return Decoder(Fields(of=model), Json(times="ms")).decode([*neighbours, json.dumps(record).encode()])[-1]


@pytest.mark.parametrize("neighbours", [[], [b'{"home":{"zip_code":"0"}}'] * 20, [b'{"home":{"zip'] * 2])
@pytest.mark.parametrize(
    ("record", "expected"),
    [
        ({"home": {"former": {"zipCode": "1"}}}, Order(Address(former=Address("1")))),
        ({"home": {"zipCode": "other", "zip_code": "1"}}, Order(Address("1"))),
        ({"stops": [{"ZIP CODE": "1"}]}, Order(stops=(Address("1"),))),
        ({"by_name": {"zipCode": {"\uff5aip_code": "1"}}}, Order(by_name={"zipCode": Address("1")})),
        ({"home": {"movedIn": 157766400000}}, Order(Address(moved_in=datetime(1975, 1, 1, tzinfo=UTC)))),
    ],
)
def test_an_optional_field_takes_another_spelling(record, expected, neighbours):
    assert Order(*decode(Order, record, neighbours)) == expected


def test_two_spellings_must_agree():
    assert "has different values" in str(decode(Order, {"home": {"zipCode": "1", "ZipCode": "2"}}))


def test_pydantic_keeps_its_aliases_and_its_own_repairs():
    to, back = decode(Parcel, {"to": {"zipCode": "1", "place": "Ulm"}, "back": {"zipCode": "2"}})
    assert (to.zip_code, to.city_name, back.zip_code) == ("1", "Ulm", "2")


def test_tidy_records_stay_with_the_fast_decoder(monkeypatch):
    monkeypatch.setattr(Decoder, "_parse_all", None)
    assert decode(Order, {"home": {"zip_code": "zipCode", "unread": 1}}) == (Address("zipCode"), (), {})


def test_keys_are_listed_at_every_depth():
    lines = b'{"a" : "b\\":", "c":[{"\\u00e9":1}]}\n{"broken\n{"d":"e",":f":0}\n'
    assert nested_keys.list_all_keys([lines]) == {"a", "c", "\u00e9", "d", ":f"}
    assert nested_keys.list_all_keys(['{"text"\n:1}', None]) == {"text"}
