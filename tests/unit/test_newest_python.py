"""What Python 3.15 has added works in values, keys, fingerprints and uploads."""

import builtins
import json
import runpy
import sys
from dataclasses import make_dataclass
from decimal import Decimal

import pytest

from rainband import LocalCluster, ValueRefused, drive_topology
from rainband.core.fingerprints.constants import makings_of
from rainband.core.fingerprints.keys import fingerprint_function
from rainband.formats import Decoder, Fields, Json, text_of
from rainband.groupings.hashing import stable_hash
from rainband.messaging.codec.values import decode_rows, encode_rows
from rainband.packaging.project import project_files
from rainband.sinks import FileSink, PrintSink
from rainband.sinks.keys import key_json, key_text, normalize_key
from rainband.sources import IterableSpout
from rainband.state.copying.input_copies import copy_input
from rainband.state.disk import stored
from rainband.streams import StreamBuilder

pytestmark = pytest.mark.skipif(sys.version_info < (3, 15), reason="it needs Python 3.15")

frozendict = getattr(builtins, "frozendict", dict)
if sys.version_info >= (3, 15):
    MISSING = builtins.sentinel("MISSING")


def test_they_travel_with_their_types():
    row = (frozendict({"a": [1], 2: frozendict()}), {frozendict(b=Decimal(1))}, MISSING)
    (received,) = decode_rows(encode_rows([row]))
    assert repr(received) == repr(row)
    assert received[2] is MISSING


def test_a_sentinel_that_no_receiver_can_find_is_refused():
    with pytest.raises(ValueRefused, match="define it at the top of a module"):
        encode_rows([(builtins.sentinel("LOCAL"),)])


@pytest.mark.parametrize(
    "spell",
    [stable_hash, stored.text_of, lambda key: key_text(normalize_key(key)), lambda key: key_json(normalize_key([key]))],
)
def test_only_equal_frozen_dicts_are_one_key(spell):
    assert spell(frozendict(a=1, b="x")) == spell(frozendict(b="x", a=1.0))
    others = [frozendict(a=1, b="x"), frozendict(a="x", b=1), frozendict(a=1), frozenset({("a", 1)}), MISSING]
    assert len(set(map(spell, others))) == len(others)


def test_a_frozen_dict_with_a_list_is_copied_and_is_no_key():
    value = frozendict(items=[1])
    copy_input(value)["items"].append(2)
    assert value == {"items": [1]}
    with pytest.raises(ValueRefused, match="not hashable"):
        stable_hash(value)


@pytest.mark.parametrize("config", [{}, {"topology.state.memory.mb": 16}], ids=["memory", "disk"])
def test_state_under_a_frozen_dict_survives_a_rescaling(config):
    def build(tasks):
        builder = StreamBuilder("labels", config=config)
        rows = builder.source(IterableSpout([], outputs=["labels"]), name="rows")
        counts = rows.key_by(lambda row: frozendict(row["labels"])).count(parallelism=tasks)
        counts.write(PrintSink())
        return builder.create_topology()

    with drive_topology(build(1)) as job:
        job.send("rows", [{"host": "a", "zone": 1}])
        job.deploy(build(3))
        job.send("rows", [{"zone": 1, "host": "a"}])
        assert job.written()[-1] == {"key": {"host": "a", "zone": 1}, "value": 2}


def test_a_frozen_dict_is_a_row_and_a_value_for_sinks(tmp_path):
    builder = StreamBuilder("rows")
    rows = builder.source([frozendict(id=1, tags=frozendict(b=2, a=1))])
    rows.map(lambda row: row | {"seen": True}).write(FileSink(tmp_path, format=Json()))
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(builder.create_topology())
        cluster.advance(5)
    (file,) = tmp_path.rglob("*.jsonl")
    assert json.loads(file.read_text()) == {"id": 1, "tags": {"a": 1, "b": 2}, "seen": True}
    assert text_of(frozendict(b=2, a=1)) == text_of(frozendict(a=1, b=2))


def test_a_field_may_be_a_frozen_dict():
    model = make_dataclass("Prices", [("prices", frozendict[str, Decimal])])
    (row,) = Decoder(Fields(of=model)).models([{"prices": {"tea": "1.25"}}])
    assert repr(row.prices) == repr(frozendict(tea=Decimal("1.25")))


@pytest.fixture
def load(tmp_path, monkeypatch):
    """Runs a job beside some modules, as a new process would."""
    monkeypatch.setattr(sys, "dont_write_bytecode", True)

    def run(job, **modules):
        (folder := tmp_path / str(len(list(tmp_path.iterdir())))).mkdir()
        monkeypatch.syspath_prepend(folder)
        for name, text in {"job": job, **modules}.items():
            (folder / f"{name}.py").write_text(text)
            sys.modules.pop(name, None)
            loaded.add(name)
        return runpy.run_path(str(folder / "job.py"))

    loaded = set()
    yield run
    for name in loaded:
        sys.modules.pop(name, None)


@pytest.mark.parametrize(
    "job",
    [
        "lazy from lazy_keys import cut\nkey = lambda row: cut(row)",
        "lazy import lazy_keys\nkey = lambda row: lazy_keys.cut(row)",
        "import lazy_front\nkey = lambda row: lazy_front.cut(row)",
    ],
)
def test_an_edit_of_a_lazily_imported_key_function_is_seen(load, job):
    def fingerprint(length):
        helper = f"def cut(row): return row[:{length}]"
        return fingerprint_function(load(job, lazy_keys=helper, lazy_front="lazy from lazy_keys import cut")["key"])

    assert fingerprint(2) == fingerprint(2) != fingerprint(3)


@pytest.mark.parametrize("describe", [fingerprint_function, lambda function: repr(list(makings_of(function)))])
def test_an_edit_of_a_frozen_dict_is_seen(describe):
    def make(shop):
        shops = frozendict(a=shop)
        return lambda row: shops[row]

    assert describe(make("x")) == describe(make("x")) != describe(make("y"))


def test_ignored_modules_that_a_lazy_import_needs_are_uploaded_without_being_run(load, tmp_path):
    load("lazy import orders_pb2", orders_pb2="import common_pb2", common_pb2="raise SystemExit", unused_pb2="")
    (tmp_path / "0" / ".gitignore").write_text("*_pb2.py")
    assert [name for name, _ in project_files(tmp_path / "0")] == ["common_pb2.py", "job.py", "orders_pb2.py"]
