"""`write` warns if a pydantic model's own dump differs from the row, and still writes every field."""

from typing import Annotated

import pytest
from pydantic import BaseModel, ConfigDict, Field, PlainSerializer, computed_field, field_serializer, model_serializer

from kit.queries import cluster_to_kill_in
from rainband.sinks import PrintSink
from rainband.streams import Latest, StreamBuilder


class Payment(BaseModel):
    model_config = ConfigDict(serialize_by_alias=True)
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


class Ordinary(BaseModel):
    cents: int = Field(1, alias="amount")
    code: Annotated[int, PlainSerializer(str, when_used="json")] = 1
    payment: Payment = Payment()


DIFFERENCES = "renames cents, excludes token, changes card, changes pin, adds euros."
ROW = '{"cents":250,"token":"t","card":"1234","pin":"1"}'


def run(write):
    builder = StreamBuilder("payments")
    write(builder.source([Payment(), Payment()]))
    topology = builder.create_topology()
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(topology)
        running.wait_drained(30)
        return [*topology.warnings, *[error.error for error in running.errors()]]


@pytest.mark.slow
@pytest.mark.parametrize(
    "step",
    [
        lambda payments: payments,
        lambda payments: payments.map(lambda payment: payment),
        lambda payments: payments.map(lambda payment, _: payment, side=Latest(payments.builder.source([0]))),
    ],
    ids=["at build", "at the first row", "with a side input"],
)
def test_one_warning_names_the_fields_and_no_column_is_lost(capsys, step):
    (warning,) = run(lambda payments: step(payments).write(PrintSink()))
    assert DIFFERENCES in warning
    assert "model_dump()" in warning
    assert capsys.readouterr().out.split() == [ROW, ROW]


@pytest.mark.slow
def test_both_cures_silence_it():
    assert not run(lambda payments: payments.write(PrintSink(), fields=["cents"]))
    assert not run(lambda payments: payments.map(lambda payment: payment.model_dump()).write(PrintSink()))


@pytest.mark.parametrize(("model", "count"), [(Wrapped, 1), (Ordinary, 0)])
def test_only_a_dump_that_differs_counts(model, count):
    builder = StreamBuilder("payments")
    builder.source([model()]).write(PrintSink())
    assert len(builder.create_topology().warnings) == count
