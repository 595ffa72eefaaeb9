"""Which run a decoder chooses, what it needs from its source, and what remains of both after pickling."""

import pickle
from dataclasses import dataclass

import pytest
from pydantic import AliasPath, BaseModel, Field

from rainband.formats import Decoder, Fields
from rainband.formats.fields import ConvertedFields, find_needs, with_remainders
from rainband.formats.models import runs
from rainband.formats.source_options import Needs


@dataclass
class Plain:
    id: int


@dataclass
class Hooked(Plain):
    def __post_init__(self):
        self.id *= 2


class Patch(BaseModel):
    id: int = 0


class Open(Patch, extra="allow"):
    pass


class Nested(BaseModel):
    id: int = Field(validation_alias=AliasPath("actor", "id"))


def carrying(model):
    return with_remainders(Fields(of=model), ["id"])


@pytest.mark.parametrize(
    ("fields", "run", "needs"),
    [
        (Fields(of=Plain), runs.NoRun, Needs.COLUMNS),
        (Fields(of=Hooked), runs.ValuesRun, Needs.COLUMNS),
        (Fields(of=Nested), runs.ValuesRun, Needs.DECLARED_KEYS),
        (carrying(Hooked), runs.HookedRemainderRun, Needs.COLUMNS),
        (carrying(Patch), runs.UnsetRun, Needs.COLUMNS),
        (carrying(Open), runs.PydanticRemainderRun, Needs.ALL_KEYS),
        (ConvertedFields(Fields(["id", "other"]), Hooked), runs.CheckRun, Needs.COLUMNS),
        (ConvertedFields(Fields(["other"]), Hooked), runs.NoRun, Needs.COLUMNS),
    ],
)
def test_the_run_and_the_needs_follow_from_the_fields(fields, run, needs):
    assert (type(runs.choose_run(fields)), find_needs(fields)) == (run, needs)


def test_another_decoder_of_the_same_fields_writes_remainders_too():
    fields = carrying(Hooked)
    rows = [*Decoder(fields).mappings([{"id": "1"}]), *fields.validated([(1,)])]
    assert [(row, bool(row.remainder)) for row in rows] == [((2,), True)] * 2


def test_a_used_decoder_can_be_pickled():
    decoder = Decoder(carrying(Hooked))
    rows = decoder.mappings([{"id": 1}])
    assert decoder.fields.instance((1,)).id == 2
    assert pickle.loads(pickle.dumps(decoder)).mappings([{"id": 1}])[0].remainder == rows[0].remainder
