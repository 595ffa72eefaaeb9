"""The examples in docstrings run. They are read from the source, because compiled classes have no docstrings."""

import ast
import doctest
import sys
from importlib import import_module
from pathlib import Path
from types import ModuleType

import pytest

PACKAGE = Path(__file__).resolve().parents[2] / "rainband"
LIBRARIES = ("", ".aggregates", ".formats", ".patterns", ".sinks", ".sources", ".streams", ".tables")
# The 30 that the README, the guide and the examples use most, and the stream API's `write` and `map_with_state`.
MOST_USED = (
    "Tuple", "TopologyBuilder.set_bolt", "Bolt.emit", "TopologyBuilder.create_topology", "TopologyBuilder",
    "TopologyBuilder.set_spout", "Bolt", "TopologyContext", "BoltDeclarer.fields_grouping", "State", "StatefulBolt",
    "ReliableSpout", "StreamBuilder.source", "LocalCluster", "BoltDeclarer.shuffle_grouping", "run_bolt", "Count",
    "FileSpout", "StreamBuilder", "SqlSink", "complete_topology", "Stream.key_by", "TopologyBuilder.run",
    "PostgresChanges", "BoltDeclarer.global_grouping", "KafkaSpout", "Lines", "run_stream", "LocalCluster.submit",
    "IterableSpout", "Stream.write", "KeyedStream.map_with_state",
)  # fmt: skip
SLOW = {"TopologyBuilder.run"}  # it imports the command line, and runs in real time


def definitions(parent, prefix=""):
    for node in ast.iter_child_nodes(parent):
        if isinstance(node, ast.ClassDef | ast.FunctionDef):
            yield prefix + node.name, node
            yield from definitions(node, f"{prefix}{node.name}.")


def examples():
    for path in sorted(PACKAGE.rglob("*.py")):
        if ">>> " in (source := path.read_text()):
            for name, node in definitions(ast.parse(source)):
                if ">>> " in (text := ast.get_docstring(node) or ""):
                    yield pytest.param(text, id=name, marks=[pytest.mark.slow] if name in SLOW else [])


EXAMPLES = list(examples())


def test_the_most_used_names_have_examples():
    assert set(MOST_USED) - {example.id for example in EXAMPLES} == set()


@pytest.mark.parametrize("text", EXAMPLES)
def test_the_example_gives_what_it_shows(text, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    module = ModuleType("docstring_example")  # which classes are pickled by reference to
    module.__file__ = __file__
    monkeypatch.setitem(sys.modules, module.__name__, module)
    for library in [import_module(f"rainband{name}") for name in LIBRARIES]:
        vars(module).update({name: getattr(library, name) for name in library.__all__ if name in text})
    test = doctest.DocTestParser().get_doctest(text, {}, "example", None, 0)
    test.globs = vars(module)
    assert doctest.DocTestRunner(verbose=False).run(test, clear_globs=False).failed == 0
