"""Components of a script, whose module has another meaning in a worker."""

from __future__ import annotations

import pickle
import sys
from types import ModuleType

import msgspec
import pytest

from rainband import InvalidTopology, run_topology
from rainband.messaging.codec.values import decode_rows, encode_rows
from rainband.models import model_fields
from rainband.packaging.bundle import build_bundle
from rainband.topology.code.snapshot import check_shippable, take_snapshot

SCRIPT = """
import threading
from dataclasses import dataclass
from confluent_kafka import Producer
from rainband import Bolt

LOCK = threading.Lock()

@dataclass
class Order:
    cents: int

class Store:
    def lock(self):
        return LOCK

class Broken:
    def __reduce__(self):
        return int, ("pickles, but does not unpickle",)

BROKEN = Broken()

class Report:
    def last(self):
        return BROKEN

class Print(Bolt):
    def execute(self, tup):
        print(tup["order"].cents)

class Send(Bolt):
    def prepare(self, context):
        self.producer = Producer({})
"""
CACHING = """
import functools, typing

Cents = typing.NewType("Cents", int)

@functools.lru_cache(7)
def total(n):
    return Cents(n and n + total(n - 1))
"""
STRUCTS = """
import msgspec

class Item(msgspec.Struct, rename="camel", frozen=True):
    item_name: str

class Order(Item, kw_only=True):
    parts: list["Order"] = []
    cents: int

    def __post_init__(self):
        if self.cents < 0:
            raise ValueError("below 0")
"""


def test_a_worker_knows_the_classes_of_the_script(monkeypatch: pytest.MonkeyPatch) -> None:
    script = ModuleType("__main__")
    monkeypatch.setitem(sys.modules, "__main__", script)
    exec(SCRIPT, vars(script))
    taken, problem = take_snapshot(script.Print())
    assert taken is not None, problem
    sends, problem = take_snapshot(script.Send())
    assert sends is not None, problem
    worker = ModuleType("__main__")
    monkeypatch.setitem(sys.modules, "__main__", worker)
    assert type(pickle.loads(taken.pickle)).__name__ == "Print"
    assert type(pickle.loads(sends.pickle)).__name__ == "Send", "Kafka's Producer names a module that does not exist"
    order = worker.Order(5)
    assert pickle.loads(pickle.dumps(order)) == order, "as state"
    assert decode_rows(encode_rows([(order,)])) == [(order,)], "in a tuple"
    assert not hasattr(worker, "Store"), "a lock cannot be pickled, so its class stays at home"
    assert not hasattr(worker, "Report"), "it does not unpickle, which must not stop the worker"


def test_cached_functions_and_new_types_of_the_script_travel(monkeypatch: pytest.MonkeyPatch) -> None:
    script = ModuleType("__main__")
    monkeypatch.setitem(sys.modules, "__main__", script)
    exec(CACHING, vars(script))
    taken, problem = take_snapshot(script.total)
    assert taken is not None, problem
    monkeypatch.setitem(sys.modules, "__main__", ModuleType("__main__"))
    total = pickle.loads(taken.pickle)
    assert (total(4), total.cache_info().currsize, total.cache_info().maxsize) == (10, 5, 7)


def test_a_struct_of_the_script_keeps_its_fields(monkeypatch: pytest.MonkeyPatch) -> None:
    script, worker = ModuleType("__main__"), ModuleType("__main__")
    monkeypatch.setitem(sys.modules, "__main__", script)
    exec(STRUCTS, vars(script))
    taken, problem = take_snapshot(script.Order("tea", cents=3))
    assert taken is not None, problem
    monkeypatch.setitem(sys.modules, "__main__", worker)
    monkeypatch.setattr("cloudpickle.cloudpickle._DYNAMIC_CLASS_TRACKER_BY_ID", {})  # a worker has seen no class yet
    order = pickle.loads(taken.pickle)
    assert type(order) is worker.Order is not script.Order
    assert msgspec.json.encode(order) == b'{"itemName":"tea","parts":[],"cents":3}'
    assert msgspec.json.decode(b'{"itemName":"tea","cents":3}', type=worker.Order) == order
    with pytest.raises(ValueError, match="below 0"):
        worker.Order("tea", cents=-1)


DATACLASS = """
from dataclasses import dataclass, field

@dataclass
class Order:
    item: str
    tip: int = 0
    notes: list[str] = field(default_factory=list)
"""


def test_a_dataclass_of_the_script_keeps_its_defaults(monkeypatch):
    script = ModuleType("__main__")
    monkeypatch.setitem(sys.modules, "__main__", script)
    exec(DATACLASS, vars(script))
    taken, _ = take_snapshot(script.Order)
    monkeypatch.setitem(sys.modules, "__main__", ModuleType("__main__"))
    monkeypatch.setattr("cloudpickle.cloudpickle._DYNAMIC_CLASS_TRACKER_BY_ID", {})  # a worker has seen no class yet
    order = pickle.loads(taken.pickle)
    assert order is not script.Order
    assert [field.default and field.default(None) for field in model_fields(order)] == [None, 0, []]
    assert msgspec.json.decode(b'{"item":"tea"}', type=order) == order("tea", 0, [])


GLOBAL_CLIENT = """
import threading
from rainband import Bolt
from rainband.streams import StreamBuilder

llm_client = threading.Lock()

def ask(text):
    return [llm_client.locked() for _ in text]

class Asks(Bolt):
    def execute(self, tup):
        ask(tup[0])

builder = StreamBuilder("answers")
builder.source(["rain"]).map(lambda text: ask(text)).print()
"""


def run_script(monkeypatch, text):
    script = ModuleType("__main__")
    monkeypatch.setitem(sys.modules, "__main__", script)
    exec(compile(text, "job.py", "exec"), vars(script))
    return script


@pytest.mark.slow
def test_a_global_that_cannot_be_pickled_runs_locally_and_is_named_when_shipped(monkeypatch, tmp_path):
    topology = run_script(monkeypatch, GLOBAL_CLIENT).builder.create_topology()
    assert not run_topology(topology).errors()
    with pytest.raises(InvalidTopology, match=r"the global 'llm_client' \(_thread.lock\)") as refusal:
        build_bundle(topology, tmp_path)
    assert refusal.value.fix.startswith("Use rainband submit")


@pytest.mark.parametrize(
    ("body", "name"),
    [
        ("    lock = llm_client", "'Uses.lock'"),
        ("    def execute(self, tup): show(tup)", "the global 'show'"),
        ("    def execute(self, tup, lock=llm_client): pass", "'Uses'"),
    ],
)
def test_other_objects_of_a_script_are_named_when_shipped(monkeypatch, body, name):
    text = f"{GLOBAL_CLIENT}\nimport functools\n@functools.singledispatch\ndef show(x): pass\nclass Uses(Bolt):\n{body}"
    taken, _ = take_snapshot(run_script(monkeypatch, text).Uses())
    with pytest.raises(InvalidTopology, match=f"it uses {name} "):
        check_shippable([("uses", taken)])


def test_what_no_way_of_running_can_copy_is_refused_at_once(monkeypatch):
    script = run_script(monkeypatch, f"{GLOBAL_CLIENT}\nunnamed = lambda: llm_client")
    bolt = script.Asks()
    bolt.client = script.llm_client
    assert "its attribute 'client' (_thread.lock)" in take_snapshot(bolt)[1]
    assert "it uses the global 'llm_client' (_thread.lock)" in take_snapshot(script.unnamed)[1]
