"""A job keeps its stored classes, whatever module name its file starts under."""

import importlib
import sys
from contextlib import contextmanager
from types import ModuleType

import msgspec
import pytest

from kit.chaos import wait
from rainband import LocalCluster, Refused
from rainband.topology.code.job_files import JobFile, find_renames

JOB = """import enum
from dataclasses import dataclass
from rainband import Bolt, State, StatefulBolt, TopologyBuilder, as_model
from rainband.sources import IterableSpout

SEEN = []

class Stage(enum.Enum):
    OPEN = 1

@dataclass(frozen=True)
class User:
    number: int

@dataclass
class Order:
    user: User
    cents: int = 1

    def __post_init__(self):
        self.stages = (Stage.OPEN, self.cents)
        self.cents *= 100

def is_intact(tup):
    if ERROR:
        raise ERROR
    return type(tup["user"]) is User and as_model(tup, Order).stages == (Stage.OPEN, 1)

class Check(Bolt):
    def execute(self, tup):
        SEEN.append(is_intact(tup))

class Add(StatefulBolt):
    cart = State((Stage.OPEN, 0))

    def execute(self, tup):
        stage, items = self.cart
        self.cart = stage, items + (is_intact(tup) and stage is Stage.OPEN)
        SEEN.append(self.cart[1])

builder = TopologyBuilder("carts", CONFIG)
spout = IterableSpout([{"user": User(n % 4)} for n in range(ROWS)], of=Order)
spout.max_retries = 0
builder.set_spout("rows", spout)
builder.set_bolt("add", Add() if STATEFUL else Check(), 3).fields_grouping("rows", ["user"])
topology = builder.create_topology()
"""


@pytest.fixture
def start(tmp_path, monkeypatch):
    file = tmp_path / "kiosk/baskets.py"
    file.parent.mkdir()
    file.with_name("__init__.py").touch()
    monkeypatch.syspath_prepend(tmp_path)

    @contextmanager
    def start_job(name, rows, error=None, config=None, stateful=True, code=JOB, has_names=True):
        file.write_text(f"ROWS, ERROR, CONFIG, STATEFUL = {rows}, {error}, {config}, {stateful}\n{code}")
        module = ModuleType(name)
        module.__file__ = str(file)
        with monkeypatch.context() as patch, LocalCluster(state=tmp_path / "state") as cluster:
            patch.setitem(sys.modules, name, module)
            exec(compile(file.read_text(), file, "exec"), vars(module))
            if not has_names:
                module.topology.plan = msgspec.structs.replace(module.topology.plan, job_files=msgspec.UNSET)
            running = cluster.submit(module.topology)
            if error == "ConnectionError":
                wait(lambda: getattr(running.statistics().checkpoints.last, "under_way", 0) == rows, 30)
            else:
                running.wait_drained(30)
                wait(lambda: not stateful or cluster.do(lambda engine: engine.is_saved()))
            yield running, module.SEEN

    importlib.import_module("kiosk")
    yield start_job
    del sys.modules["kiosk"]
    sys.modules.pop("kiosk.baskets", None)


@pytest.mark.parametrize("config", [None, {"topology.state.memory.mb": 1}])
def test_state_and_keys_follow_the_name(start, config):
    for count, name in enumerate(["kiosk.baskets", "__main__", "baskets", "kiosk.baskets"], 1):
        with start(name, 4 * count, config=config) as (running, seen):
            assert seen == [count] * 4
            assert not running.errors()


@pytest.mark.parametrize("stateful", [True, False])
def test_dead_letters_outlast_several_names(start, stateful):
    for name in "__main__", "kiosk.baskets":
        with start(name, 1, error="ValueError", stateful=stateful) as (running, _):
            assert len(running.dead_letters().letters) == 1
    with start("baskets", 1, stateful=stateful) as (running, seen):
        running.replay_dead_letters()
        running.wait_drained(30)
    assert seen == [1]


def test_waiting_rows_follow_the_name(start):
    with start("kiosk.baskets", 4, error="ConnectionError"):
        pass
    with start("__main__", 4) as (_, seen):
        assert seen == [1] * 4


def test_a_renamed_class_is_still_refused(start):
    with start("__main__", 4):
        pass
    with pytest.raises(Refused, match="Stage"), start("baskets", 8, code=JOB.replace("Stage", "Step")):
        pass


def test_older_state_that_loads_the_file_twice_is_reported(start):
    with start("kiosk.baskets", 4, has_names=False):
        pass
    with start("__main__", 8) as (running, _):
        assert any("loaded twice, as __main__ and as kiosk.baskets" in error.error for error in running.errors())


def test_a_later_import_of_the_job_gets_the_stored_classes(start):
    code = JOB.replace("        stage, items =", "        from kiosk.baskets import Stage\n        stage, items =")
    for count, name in enumerate(["kiosk.baskets", "__main__", "__main__", "baskets"], 1):
        with start(name, 4 * count, code=code) as (running, seen):
            assert seen == [count] * 4
            assert not running.errors()
        sys.modules.pop("kiosk.baskets", None)


def test_a_name_that_imports_another_file_is_not_translated(start, tmp_path):
    (tmp_path / "baskets.py").touch()
    importlib.invalidate_caches()
    with start("kiosk.baskets", 1) as (running, _):
        assert not running.plan.find_renames({"baskets": "kiosk.baskets"})
        assert running.plan.find_renames({"__main__": "kiosk.baskets"}) == {"__main__": "kiosk.baskets"}


def test_only_the_same_file_is_renamed():
    current = {"models": JobFile("models", ("models", "app.models"))}
    assert not find_renames({"__main__": "run", "billing.models": "billing.models", "models": "models"}, current)
