"""An edit is installed without compiling, unless it could change the compiled code."""

import runpy
from pathlib import Path

import pytest

TOOLS = Path(__file__).parents[2] / "tools"
CHECKOUT = {
    "setup.py": "",
    "pyproject.toml": "",
    "rainband/__init__.py": "from rainband.limits import Limit as Limit\nfrom rainband.cli import main as main\n",
    "rainband/build.py": "HOT = ('rainband/hot.py',)\n",
    "rainband/hot.py": "from rainband import Limit, whole\nfrom rainband.limits import ROWS\ndef run(): return 1\n",
    "rainband/twin.h": "int twin;\n",
    "rainband/scanner.c": "int scan;\n",
    "rainband/limits.py": (
        "from rainband.units import KILO, Size, unrelated\n"
        "ROWS: Final = 4 * KILO\n"
        "UNUSED: Final = 7\n"
        "class Limit:\n"
        "    'The docstring.'\n"
        "    def __init__(self): self.count = 0\n"
        "    def size(self) -> 'Size': return compute(11)\n"
    ),
    "rainband/units.py": "KILO: Final = 1000\nclass Size:\n    bytes: int\ndef unrelated(a): pass\n",
    "rainband/whole.py": "ANY: Final = 5\n",
    "rainband/cli.py": "def main(argv): pass\n",
    "rainband/static/page.css": "body {}\n",
}


@pytest.fixture
def installer(tmp_path, monkeypatch):
    """The globals of tools/install.py for a tiny checkout. Its compiler only writes a binary, and counts its runs."""
    root, site = tmp_path / "checkout", tmp_path / "site"
    for name, text in CHECKOUT.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    monkeypatch.syspath_prepend(TOOLS)
    script = runpy.run_path(str(TOOLS / "install.py"))["install_package"].__globals__

    def compile_engine():
        script["builds"] += 1
        (site / "rainband" / "hot.so").touch()

    package = site / "rainband"
    script.update(ROOT=root, SITE=site, PACKAGE=package, BUILD_STAMP=package / "fingerprint.txt")
    script.update(builds=0, compile_engine=compile_engine)
    script["install_package"]()
    return script


def edit(installer, name, old, new):
    path = installer["ROOT"] / name
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


@pytest.mark.parametrize(
    ("name", "old", "new", "compiles"),
    [
        ("rainband/hot.py", "return 1", "return 2", True),
        ("rainband/twin.h", "int", "long", True),
        ("rainband/scanner.c", "int", "long", True),
        ("rainband/limits.py", "4 *", "5 *", True),
        ("rainband/units.py", "1000", "1024", True),
        ("rainband/units.py", "bytes: int", "bytes: float", True),
        ("rainband/limits.py", "count = 0", "count = 0.0", True),
        ("rainband/whole.py", "5", "6", True),
        ("rainband/limits.py", "compute(11)", "compute(12)", False),
        ("rainband/limits.py", "The docstring", "Another one", False),
        ("rainband/limits.py", "Final = 7", "Final = 8", False),
        ("rainband/units.py", "unrelated(a)", "unrelated(a, b)", False),
        ("rainband/cli.py", "argv", "words", False),
        ("rainband/static/page.css", "body", "html", False),
    ],
)
def test_which_edits_compile(installer, name, old, new, compiles):
    edit(installer, name, old, new)
    installer["install_package"]()
    assert installer["builds"] == 1 + compiles
    assert new in (installer["SITE"] / name).read_text()
    assert (installer["PACKAGE"] / "hot.so").exists()


def test_another_optimization_level_compiles(installer, monkeypatch):
    monkeypatch.setenv("RAINBAND_OPT", "2")
    installer["install_package"]()
    assert installer["builds"] == 2


def test_a_failed_build_leaves_no_stale_binary(installer):
    edit(installer, "rainband/units.py", "1000", "1024")
    working, installer["compile_engine"] = installer["compile_engine"], lambda: 1 / 0
    with pytest.raises(ZeroDivisionError):
        installer["install_package"]()
    assert not (installer["PACKAGE"] / "hot.so").exists()

    edit(installer, "rainband/units.py", "1024", "1000")
    installer["compile_engine"] = working
    installer["install_package"]()
    assert installer["builds"] == 2


def test_a_deleted_module_goes_with_its_bytecode(installer):
    bytecode = installer["PACKAGE"] / "__pycache__" / "cli.cpython-311.pyc"
    bytecode.parent.mkdir()
    bytecode.touch()
    (installer["ROOT"] / "rainband" / "cli.py").unlink()
    installer["install_package"]()
    assert not bytecode.exists()
    assert not (installer["PACKAGE"] / "cli.py").exists()


def test_unchanged_sources_are_not_parsed_again(installer):
    installer["fingerprint"] = lambda *_: pytest.fail("the fingerprint was computed again")
    installer["install_package"]()
    assert installer["builds"] == 1
