"""Where a model's hook has to run again, it sees what it saw the first time."""

import json
import logging
from copy import deepcopy
from dataclasses import dataclass, field
from typing import Any
from uuid import uuid4

import attrs
import pytest
from pydantic import BaseModel, field_validator, model_validator

from rainband import LocalCluster, ReliableSpout
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder, run_stream

SEEN, FLAGS = [], {}
RECORD = {"cents": 3, "count": -1, "tags": ["b", "a"]}


@pytest.fixture(autouse=True)
def clean_notes():
    SEEN.clear()
    FLAGS.clear()


def repair(self):
    self._problems = [f"{self.count} at {self.cents}"] if self.count < 0 else []
    self._first = self.tags[0]
    self.count = max(self.count, 0)
    self.tags.sort()
    return self


@dataclass
class Repaired:
    cents: int
    count: int
    tags: list[str]
    __post_init__ = repair


@dataclass
class Numbered(Repaired):
    id: str = ""

    def __post_init__(self):
        self.id = self.id or uuid4().hex
        self.link = {"id": self.id}
        repair(self)


@attrs.define(slots=False)
class RepairedAttrs:
    cents: int = attrs.field(converter=lambda euros: euros * 100)
    count: int
    tags: list[str]
    __attrs_post_init__ = repair


class RepairedModel(BaseModel):
    cents: int
    count: int
    tags: list[str]
    _problems: list = []
    _first: str = ""
    convert = field_validator("cents")(lambda euros: euros * 100)
    check = model_validator(mode="after")(repair)


def describe(row):
    return [row.cents, row.count, row.tags, row._problems, row._first]


def read(source, model, function, **options):
    return list(run_stream(StreamBuilder("hooks").source(source, of=model, **options).map(function)))


def errors_of(rows, model):
    builder = StreamBuilder("hooks")
    builder.source(rows, of=model).map(describe)
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(2)
        return running.errors()


@pytest.mark.parametrize("model", [Repaired, Numbered, RepairedAttrs, RepairedModel])
def test_a_mutable_attribute_comes_from_the_original_values(model):
    assert read([RECORD], model, describe) == [describe(model(**deepcopy(RECORD)))]
    assert not errors_of([RECORD], model)


@pytest.mark.parametrize("count", [-1, 1])
def test_a_passed_instance_whose_attribute_is_lost_gives_a_notice(count, caplog):
    errors = errors_of([Repaired(3, count, ["a"])], Repaired)
    assert ("gave _problems another value" in repr(errors)) == ("may be wrong" in caplog.text) == (count < 0)


def test_a_mutable_attribute_agrees_with_a_generated_field():
    assert read([RECORD], Numbered, lambda row: row.link == {"id": row.id}) == [True]


def see(row):
    assert FLAGS, "not corrected yet"
    SEEN.append(describe(row))
    return 1


@pytest.mark.slow
@pytest.mark.parametrize(("model", "is_edited"), [(Repaired, False), (Repaired, True), (RepairedModel, False)])
def test_a_deploy_keeps_attributes_that_come_from_the_original_values(monkeypatch, model, is_edited):
    record = RECORD | {"count": 1}

    def job():
        builder = StreamBuilder("hooks")
        builder.source([record], of=model, name="rows").map(see, name="see").key_by(bool).count(name="count")
        return builder.create_topology()

    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(job())
        cluster.advance(60)
        if is_edited:
            monkeypatch.setattr(model, "__post_init__", lambda self: repair(self))
        running = cluster.submit(job(), replace=True)
        FLAGS["is_corrected"] = True
        cluster.advance(2)
        running.replay_dead_letters()
        cluster.advance(2)
    assert [describe(model(**deepcopy(record)))] == SEEN


@dataclass
class Bill:
    fees: Any

    def __post_init__(self):
        self.fees.append(5)


class Bills(ReliableSpout):
    outputs = ("fees",)

    def next_tuple(self):
        self.emit([[1]], message_id=1)
        self.finish()


@pytest.mark.parametrize("source", [Bills(), [{"fees": [1]}]], ids=["spout", "items"])
def test_an_event_time_function_leaves_the_row_alone(source):
    assert read(source, Bill, lambda bill: bill.fees, event_time=lambda bill: 1_700_000_000) == [[1, 5]]


@dataclass
class Keyed:
    name: str
    id: str = field(init=False, default_factory=lambda: uuid4().hex)

    def __post_init__(self):
        self.key = f"{self.name}/{self.id}"
        self.log = logging.getLogger("orders")


def test_a_generated_field_agrees_with_its_attribute(tmp_path):
    (tmp_path / "rows.jsonl").write_text(json.dumps({"name": "a"}) + "\n")
    assert read(FileSpout(tmp_path), Keyed, lambda row: row.key == f"a/{row.id}") == [True]


@dataclass
class Varied:
    kind: int

    def __post_init__(self):
        if self.kind:
            self.note = [None, ["list"], "text", {"a": 1}][self.kind]


def test_rows_of_one_model_may_have_different_attributes():
    rows = [{"kind": kind} for kind in (0, 1, 1, 2, 3, 0, 2, 1)]
    assert read(rows, Varied, vars) == [vars(Varied(**row)) for row in rows]


@dataclass
class Coded:
    code: str
    price: float

    def __post_init__(self):
        self.written = self.code
        self.code = self.code.lower()


def test_an_int_in_a_float_field_does_not_repeat_the_hook():
    assert read([Coded("AB", 3)], Coded, lambda row: [row.written, repr(row.price)]) == [["AB", "3.0"]]
