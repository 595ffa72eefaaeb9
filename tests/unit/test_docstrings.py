"""The examples in docstrings run. They are read from the source, because compiled classes have no docstrings."""

import ast
import doctest
import sys
from importlib import import_module
from pathlib import Path
from types import ModuleType

import pytest

PACKAGE = Path(__file__).resolve().parents[2] / "rainband"
LIBRARIES = ("", ".aggregates", ".formats", ".patterns", ".sinks", ".sources", ".streams")


def examples():
    for path in sorted(PACKAGE.rglob("*.py")):
        if ">>> " in (source := path.read_text()):
            for node in ast.walk(ast.parse(source)):
                if isinstance(node, ast.ClassDef | ast.FunctionDef) and ">>> " in (ast.get_docstring(node) or ""):
                    yield pytest.param(ast.get_docstring(node), id=node.name)


EXAMPLES = list(examples())


def test_the_most_used_names_have_examples():
    assert len(EXAMPLES) >= 30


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
