"""`write` applies the exclusions and serializers of a pydantic model, and keeps the names of its fields."""

import json
from typing import Annotated

import pytest
from pydantic import BaseModel, ConfigDict, Field, PlainSerializer, computed_field, field_serializer, model_serializer

from rainband import complete_topology
from rainband.sinks import PrintSink
from rainband.streams import Latest, StreamBuilder


class Payment(BaseModel):
    model_config = ConfigDict(serialize_by_alias=True, extra="allow")
    cents: int = Field(250, serialization_alias="amount")
    token: str = Field("t", exclude=True)
    card: str = "1234"
    pin: Annotated[str, PlainSerializer(lambda pin: "*")] | None = "1"

    @field_serializer("card")
    def mask(self, card):
        return "*"

    @computed_field
    def euros(self) -> float:
        return self.cents / 100


class Wrapped(BaseModel):
    cents: int = 1

    @model_serializer
    def wrap(self):
        return {"data": self.cents}


class ByToken(PrintSink):
    key = ("token",)


@pytest.fixture
def written(capsys):
    def run(write, element):
        builder = StreamBuilder("payments")
        write(builder.source([element]))
        complete_topology(builder.create_topology())
        return json.loads(capsys.readouterr().out)

    return run


@pytest.mark.parametrize(
    "step",
    [
        lambda payments: payments,
        lambda payments: payments.map(lambda payment: payment),
        lambda payments: payments.map(lambda payment, _: payment, side=Latest(payments.builder.source([0]))),
    ],
    ids=["known class", "unknown class", "with a side input"],
)
def test_fields_are_excluded_and_masked(written, step):
    row = written(lambda payments: step(payments).write(PrintSink()), Payment(coupon="extra"))
    assert row == {"cents": 250, "card": "*", "pin": "*"}


def test_a_field_that_the_sink_or_the_user_names_stays(written):
    assert written(lambda payments: payments.write(ByToken()), Payment())["token"] == "t"
    assert written(lambda payments: payments.write(PrintSink(), fields=["token"]), Payment()) == {"token": "t"}


def test_a_model_serializer_makes_the_row(written):
    assert written(lambda payments: payments.write(PrintSink()), Wrapped()) == {"data": 1}
