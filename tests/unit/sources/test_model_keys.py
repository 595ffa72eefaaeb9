"""A model finds its values under any key that means them, in every format."""

import csv
import json
from dataclasses import dataclass, make_dataclass
from datetime import date
from itertools import permutations

import msgspec
import pytest
from pydantic import AliasChoices, AliasPath, BaseModel, ConfigDict, Field, PrivateAttr, create_model, model_validator

from rainband import Spout
from rainband.formats import Csv, Decoder, Fields, Json
from rainband.formats.csv.reading import CsvDecoder
from rainband.sources import FileSpout, IterableSpout
from rainband.streams import StreamBuilder, run_stream


@dataclass
class Sale:
    id: int
    discount_cents: int = 0


def decode(model, *records):
    return Decoder(Fields(of=model), Json()).decode([json.dumps(record).encode() for record in records])


@pytest.mark.parametrize(
    "key", ["discount_cents", "discountCents", "Discount Cents", "DISCOUNT–CENTS", "ｄiscountcents"]
)
@pytest.mark.parametrize("others", [0, 1, 100])
def test_an_optional_field_finds_its_spelling_among_any_other_keys(key, others):
    decoder = Decoder(Fields(of=Sale), Json())
    unread = {f'k"{number}' if number == 50 else f"k{number}": [number] for number in range(others)}
    records = [{"id": 1, **unread}, {"id": "2", key: 30}, {"id": 3, **unread, key: 30}, {"id": 4, "discount": 9}]
    texts = [json.dumps(record).encode() for record in records]
    for _ in range(2):  # it learns which keys to skip
        first, broken, *rows = decoder.decode([texts[0], b"{", *texts[1:]])
        assert [first, *rows] == [(1, 0), (2, 30), (3, 30), (4, 0)]
        assert "not JSON" in str(broken)


def test_two_spellings_that_disagree_give_a_warning_and_reject_no_row(caplog):
    records = [{"id": 1, "discountCents": 30, "DiscountCents": cents} for cents in (30, 40, 50)]
    rows = decode(Sale, *records, {"id": 1, "discountCents": 30, "discount_cents": 5})
    assert rows == [(1, 30), (1, 0), (1, 0), (1, 5)]
    assert caplog.text.count("different values in ['discountCents', 'DiscountCents']") == 1


def test_the_fast_decoder_adopts_the_usual_spelling(monkeypatch):
    decoder = Decoder(Fields(of=Sale), Json())
    camel, snake = [b'{"id": 1, "%b": 30, "note": 2}' % key for key in (b"discountCents", b"discount_cents")]
    both = b'{"id": 1, "discountCents": 5, "discount_cents": 30}'
    for usual in camel, snake, camel:
        decoder.decode([usual])
        with monkeypatch.context() as patch:
            patch.setattr(decoder, "_parse_all", None)
            assert decoder.decode([usual, b'{"id": 2}']) == [(1, 30), (2, 0)]
        assert decoder.decode([camel, snake, both, usual, usual]) == [(1, 30)] * 5


def test_fields_with_similar_names_keep_the_fast_decoder():
    decoder = Decoder(
        Fields(of=make_dataclass("Document", [("id", int, 0), ("_id", str), ("n", int, 0)], kw_only=True)), Json()
    )
    decoder._parse_all = None
    assert decoder.decode([b'{"_id": "a", "id": 1}', b'{"_id": "b", "note": 2}']) == [(1, "a", 0), (0, "b", 0)]


class Order(BaseModel):
    model_config = ConfigDict(extra="forbid")
    id: int
    cents: int
    buyer: str = Field(validation_alias=AliasChoices("buyer", "customer"))
    city: str | None = Field(None, validation_alias=AliasPath("address", "city"))
    _label: str = PrivateAttr("")

    @model_validator(mode="before")
    @classmethod
    def upgrade(cls, record):
        record = dict(record)
        if "euros" in record:
            record["cents"] = round(float(record["euros"]) * 100)
        record["id"] += 100  # which must happen once
        return record

    @model_validator(mode="after")
    def label(self):
        self._label = self.buyer.title()
        return self


RECORDS = [
    {"id": 1, "cents": 70, "buyer": "ann", "note": "x"},
    {"id": 2, "euros": 1.5, "customer": "ben", "address": {"city": "Oslo"}},
]
KEYS = list(RECORDS[0] | RECORDS[1])
ORDERS = [(101, 70, "ann", None, "Ann"), (102, 150, "ben", "Oslo", "Ben")]


def write_file(path, records):
    keys = list(dict.fromkeys([key for record in records for key in record]))
    if path.suffix == ".jsonl":
        path.write_text("".join([json.dumps(record) + "\n" for record in records]))
    elif path.suffix == ".csv":
        with path.open("w", newline="") as file:
            writer = csv.DictWriter(file, keys)
            writer.writeheader()
            for record in records:
                writer.writerow({key: json.dumps(cell) if type(cell) is dict else cell for key, cell in record.items()})
    else:
        parquet = pytest.importorskip("pyarrow.parquet")
        import pyarrow

        parquet.write_table(pyarrow.table({key: [record.get(key) for record in records] for key in keys}), path)
    return path


def orders_of(stream):
    assert stream.of is Order
    return list(run_stream(stream.map(lambda o: (o.id, o.cents, o.buyer, o.city, o._label))))


@pytest.mark.parametrize("suffix", ["jsonl", "csv", pytest.param("parquet", marks=pytest.mark.slow)])
@pytest.mark.parametrize("is_on_spout", [True, False])
def test_a_model_sees_the_whole_record_of_a_file(tmp_path, suffix, is_on_spout):
    if suffix == "parquet":  # where a null would be the value of `buyer`
        for number, record in enumerate(RECORDS):
            write_file(tmp_path / f"{number}.parquet", [record | {"euros": record.get("euros")}])
    else:
        write_file(tmp_path / f"orders.{suffix}", RECORDS)
    builder = StreamBuilder("orders")
    stream = builder.source(FileSpout(tmp_path, of=Order if is_on_spout else None), of=Order)
    assert orders_of(stream) == ORDERS


class Rows(Spout):
    outputs = tuple(KEYS)

    def next_tuple(self):
        record = RECORDS[1] | {"cents": 0, "buyer": "ben"}
        self.emit([record.get(key) for key in KEYS], message_id=None)
        self.finish()


@pytest.mark.parametrize("source", [RECORDS, IterableSpout(RECORDS), Rows()], ids=["list", "built-in", "own"])
def test_a_model_sees_the_whole_record_of_other_sources(source):
    expected = ORDERS[1:] if isinstance(source, Rows) else ORDERS
    assert orders_of(StreamBuilder("orders").source(source, of=Order)) == expected


def test_columns_and_lookups_give_whole_records():
    decoder = Decoder(Fields(of=Order))
    assert decoder.columns({key: [value] for key, value in RECORDS[1].items()}) == [ORDERS[1][:4]]
    (order,) = decoder.models(RECORDS[1:])
    assert (type(order), order.cents) == (Order, 150)


def test_a_guessed_field_does_not_hide_a_spelling(tmp_path):
    path = write_file(tmp_path / "sales.jsonl", [{"id": 1, "discount_cents": 5}, {"id": 2, "discountCents": 30}])
    assert list(run_stream(StreamBuilder("sales").source(FileSpout(path), of=Sale))) == [Sale(1, 5), Sale(2, 30)]


@pytest.mark.parametrize("bad", [{"euros": "much"}, {"address": {"city": 5}}])
def test_a_bad_value_that_the_model_asks_for_rejects_the_row(bad):
    (row,) = decode(Order, RECORDS[0] | bad)
    assert isinstance(row, ValueError)


class Trimmed(BaseModel):
    name: str = ""

    @model_validator(mode="before")
    @classmethod
    def trim(cls, record):
        record = {key: value.strip() for key, value in record.items()}
        return {"name": record["old_name"]} if "old_name" in record else record


def test_a_key_that_a_validator_only_trips_over_rejects_nothing():
    assert decode(Trimmed, {"name": " a ", "count": 1}, {"old_name": " b ", "count": 1}) == [("a",), ("b",)]


class Priced(BaseModel):
    price: float
    day: date | None = Field(None, validation_alias=AliasChoices("day", "date"))

    @model_validator(mode="before")
    @classmethod
    def without_currency(cls, record):
        return record | {"price": str(record["price"]).removesuffix(" euros")}


def test_values_are_converted_or_left_to_the_validator_but_never_guessed():
    decoder = CsvDecoder(Csv(delimiter=";", day_first=True), "price;Date", Fields(of=Priced), None)
    *rows, ambiguous = decoder.decode([b"1,5;02.03.2026", b"2 euros;", b"1.234;"])
    assert rows == [(1.5, date(2026, 3, 2)), (2.0, None)]
    assert "1.234" in str(ambiguous)


class Monthly(BaseModel):
    day: date
    price: float
    unit_count: int = 0

    @model_validator(mode="before")
    @classmethod
    def first_of_month(cls, record):
        return record | {"day": record["day"][:8] + "01"}


def test_a_validator_that_needs_text_gets_it_and_the_rest_keeps_its_meaning():
    decoder = CsvDecoder(Csv(delimiter=";", decimal=","), "day;price;Unit Count", Fields(of=Monthly), None)
    assert decoder.decode([b"2026-03-04;1.234;2"]) == [(date(2026, 3, 1), 1234.0, 2)]


class Parcel(msgspec.Struct):
    item: str
    version: int = 0
    weight_kg: int = 0
    from_: str = ""
    id: str | None = msgspec.field(name="user_id", default=None)


PARCELS = [
    ({"item": "a", "@version": "1", "_id": {"$oid": "ab"}}, Parcel("a")),
    ({"item": "a", "version": 7, "@version": "1"}, Parcel("a", version=7)),
    ({"item": "a", "weight_kg_%": 15, "id": "event"}, Parcel("a")),
    ({"item": "a", "weightKg": 2, "from": "Oslo", "userId": "ann"}, Parcel("a", 0, 2, "Oslo", "ann")),
    ({"Item": "a", "Weight (kg)": 2}, Parcel("a", weight_kg=2)),
    ({"item": "a", "Weight (kg)": 2}, Parcel("a")),
]


@pytest.mark.slow
def test_an_optional_field_takes_no_unrelated_key_whatever_came_before():
    for sequence in permutations(PARCELS, 3):
        decoder = Decoder(Fields(of=Parcel), Json())
        for record, parcel in sequence:
            assert decoder.decode([json.dumps(record).encode()]) == [msgspec.structs.astuple(parcel)]


@pytest.mark.parametrize("is_on_spout", [True, False])
def test_a_stream_gets_no_unrelated_key(tmp_path, is_on_spout):
    path = write_file(tmp_path / "parcels.jsonl", [record for record, _ in PARCELS])
    stream = StreamBuilder("parcels").source(FileSpout(path, of=Parcel if is_on_spout else None), of=Parcel)
    assert list(run_stream(stream)) == [parcel for _, parcel in PARCELS]


def test_other_fields_and_formats_take_keys_with_signs():
    record = {"item": "a", "_id": 7}
    assert decode(Sale, record) == [(7, 0)]
    assert decode(create_model("Document", item=(str, ...), id=(int, 0)), record) == [("a", 7)]
    assert decode(make_dataclass("Document", [("item", str, ""), ("id", int, 0)]), record) == [("a", 7)]
    assert CsvDecoder(Csv(), "item,@version", Fields(of=Parcel), None).decode([b"a,7"]) == [("a", 7, 0, "", None)]


def test_a_similar_unread_key_keeps_the_fast_decoder():
    decoder = Decoder(Fields(of=Sale), Json())
    decoder._parse_all = None
    assert decoder.decode([b'{"id": 1, "_id": "a", "@discount_cents": 2}']) == [(1, 0)]
