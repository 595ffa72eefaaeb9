"""A script's classes and names are the same in another process, and bring nothing else along."""

import subprocess
import sys

import pytest

SCRIPT = """
import dataclasses, sys, threading, typing
from decimal import Decimal
from pathlib import Path

import msgspec
from rainband import Bolt
from rainband.formats import Fields
from rainband.topology.code.snapshot import check_shippable, take_snapshot

if typing.TYPE_CHECKING:
    from rainband import Tuple

PASSWORD = "only-for-" + "deploys".upper()
type Money = Decimal
type Tree = list[Tree] | int
type Maybe[T] = T | None
type Checked = Tuple

class Pool:
    lock = threading.Lock()

class Order(msgspec.Struct):
    price: Money
    currency: str = "USD"

class EuropeanOrder(Order):
    currency: str = "EUR"

@dataclasses.dataclass
class Node[T]:
    value: T
    parent: Node[T] | None = None

class Row(typing.TypedDict):
    total: Decimal
    tree: Tree

class Pair(typing.NamedTuple):
    total: Maybe[Money]

def ignore(tup: Tuple, other: Checked): ...

class Probe(Bolt):
    pool: Pool

    def probe(self):
        order = msgspec.json.decode(b'{"price": "1.25"}', type=EuropeanOrder)
        node = msgspec.convert({"value": "2", "parent": {"value": "3"}}, Node[Decimal])
        types = [Fields(of=model).types["total"] for model in (Row, Pair)]
        return [order.price * 2, order.currency, node.parent.value, types, Fields(of=Row).types, ignore(None, None)]

snapshot, reason = take_snapshot(Probe())
assert not reason, reason
check_shippable([("probe", snapshot)])
assert PASSWORD.encode() not in snapshot.pickle
Path("probe.pickle").write_bytes(snapshot.pickle)
print(Probe().probe())
"""
WORKER = "import pickle, pathlib; print(pickle.loads(pathlib.Path('probe.pickle').read_bytes()).probe())"


def run_python(folder, *words):
    done = subprocess.run([sys.executable, *words], cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("heading", ["", "from __future__ import annotations"], ids=["deferred", "as text"])
def test_models_have_their_types_on_a_worker(tmp_path, heading):
    (tmp_path / "job.py").write_text(heading + SCRIPT)
    in_script = run_python(tmp_path, "job.py")
    assert in_script.startswith("[Decimal('2.50'), 'EUR', Decimal('3'), [<class 'decimal.Decimal'>, decimal")
    assert run_python(tmp_path, "-c", WORKER) == in_script


NEW_NAMES = """
lazy import json
lazy import xml.dom.minidom
from pathlib import Path
from rainband import Bolt
from rainband.topology.code.snapshot import check_shippable, take_snapshot

_MISSING = sentinel("MISSING")

class Holder:
    value = _MISSING

class Probe(Bolt):
    def probe(self):
        import __main__
        tag = xml.dom.minidom.parseString("<a/>").firstChild.tagName
        return [json.loads("1"), tag, _MISSING, __main__.Holder.value is _MISSING]

snapshot, reason = take_snapshot(Probe())
assert not reason, reason
check_shippable([("probe", snapshot)])
Path("probe.pickle").write_bytes(snapshot.pickle)
"""


@pytest.mark.skipif(sys.version_info < (3, 15), reason="Python 3.15 has added lazy imports and sentinels")
def test_lazy_imports_and_sentinels_reach_a_worker(tmp_path):
    (tmp_path / "job.py").write_text(NEW_NAMES)
    run_python(tmp_path, "job.py")
    assert run_python(tmp_path, "-c", WORKER) == "[1, 'a', MISSING, True]\n"


ONLY_ON_WORKERS = """
lazy import device.memory, device.cores
lazy import device.cores as cores
lazy from device.memory import SIZE as size
lazy import driver as renamed
lazy import nowhere
from pathlib import Path
from rainband import Bolt
from rainband.topology.code.snapshot import check_shippable, take_snapshot

class Probe(Bolt):
    def probe(self):
        return [device.memory.SIZE, device.cores.COUNT, cores.COUNT, size, renamed.NAME] or nowhere.NAME

snapshot, reason = take_snapshot(Probe())
assert not reason, reason
check_shippable([("probe", snapshot)])
Path("probe.pickle").write_bytes(snapshot.pickle)
"""


@pytest.mark.skipif(sys.version_info < (3, 15), reason="Python 3.15 has added lazy imports")
def test_a_lazy_import_may_exist_only_on_the_workers(tmp_path):
    (tmp_path / "job.py").write_text(ONLY_ON_WORKERS)
    run_python(tmp_path, "job.py")
    (tmp_path / "device").mkdir()
    modules = {"device/__init__": "", "device/memory": "SIZE = 8", "device/cores": "COUNT = 2", "driver": "NAME = 'x'"}
    for name, text in modules.items():
        (tmp_path / f"{name}.py").write_text(text)
    assert run_python(tmp_path, "-c", WORKER) == "[8, 2, 2, 8, 'x']\n"
