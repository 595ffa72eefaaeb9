"""A build that cannot be trusted leaves rainband uncompiled, and says why."""

import runpy
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")

ROOT = Path(__file__).parents[2]
FREE = "    CPy_TRASHCAN_BEGIN(self, free)\n    clear(self);\n    CPy_TRASHCAN_END(self)\n}\n"
TRACKED, ACYCLIC = "free()\n{\n    PyObject_GC_UnTrack(self);\n" + FREE, "free()\n{\n" + FREE
PARSER = 'parser = {"O|O$O:emit", 0};\n    PyObject *values;\n    if (!CPyArg_ParseStackAndKeywords(args)) {\n'


@pytest.fixture
def script(monkeypatch):
    monkeypatch.delenv("RAINBAND_COMPILE", raising=False)
    monkeypatch.setenv("MAKELEVEL", "1")
    monkeypatch.setattr("sys.argv", ["setup.py", "bdist_wheel"])
    monkeypatch.chdir(ROOT)
    monkeypatch.syspath_prepend(ROOT / "tools")  # only so that sys.path is restored
    return runpy.run_path(str(ROOT / "setup.py"))["extensions"].__globals__


def test_only_acyclic_classes_lose_the_trashcan(script):
    code = script["patched"]({"a.c": TRACKED + ACYCLIC + PARSER})["a.c"]
    assert code.startswith(TRACKED + "free()\n{\n    clear(self);\n}\n")
    assert "CPyArg_ParseStackAndKeywordsSimple(args)" in code
    assert code.endswith("PREFETCHING_CHECK_LAYOUT\n")


@pytest.mark.parametrize(
    ("code", "reason"),
    [
        (TRACKED + PARSER, "deallocators"),
        (TRACKED + ACYCLIC + "free()\n{\n    int new_line;\n" + FREE + PARSER, "deallocators"),
        (ACYCLIC, "parsers"),
    ],
)
def test_a_patch_that_misses_is_noticed(script, code, reason, capsys):
    script["translated"] = lambda hot: script["patched"]({"a.c": code})
    assert script["extensions"]() == []
    said = capsys.readouterr().out
    assert "installing uncompiled" in said
    assert reason in said


def test_free_threaded_python_is_not_compiled_for(script, capsys):
    script["sysconfig"] = SimpleNamespace(get_config_var={"Py_GIL_DISABLED": 1}.get)
    assert script["extensions"]() == []
    assert "free-threaded" in capsys.readouterr().out
    script["WISH"] = "1"
    with pytest.raises(SystemExit, match="free-threaded"):
        script["extensions"]()


@pytest.mark.parametrize(
    ("wish", "byteorder", "bits", "is_optional"),
    [("1", "little", 64, False), ("", "little", 64, True), ("1", "big", 64, True), ("1", "little", 32, True)],
)
def test_a_required_build_needs_the_json_extensions_where_they_are_supported(
    script, wish, byteorder, bits, is_optional
):
    script["WISH"] = wish
    script["sys"] = SimpleNamespace(byteorder=byteorder, maxsize=2 ** (bits - 1) - 1)
    assert [extension.optional for extension in script["make_json_extensions"]()] == [is_optional] * 2


def test_the_build_uses_the_mypy_of_the_tests():
    required = tomllib.loads((ROOT / "pyproject.toml").read_text())["build-system"]["requires"]
    (mypy,) = [name.replace("[mypyc]", "") for name in required if name.startswith("mypy")]
    assert mypy in (ROOT / "tests" / "constraints.txt").read_text().splitlines()
