"""Workers find a project as it is on the machine that submits it."""

import os
import platform
import subprocess
import sys

import pytest

from rainband import VersionMismatch
from rainband.packaging.bundle import build_bundle, import_path, open_bundle
from rainband.packaging.userfile import load_topology
from rainband.worker.process.code import new_instance

JOB = """
from rainband import TopologyBuilder
from stall import Orders

builder = TopologyBuilder("stall")
builder.set_spout("plain", Orders(len))
builder.set_spout("lambda", Orders(lambda order: 7))
topology = builder.create_topology()
"""
PACKAGE = """
from rainband import Spout

class Orders(Spout):
    outputs = ("order",)

    def __init__(self, price):
        self.price = price

    def next_tuple(self):
        self.finish()
"""


@pytest.fixture
def topology(tmp_path, monkeypatch):
    root = tmp_path / "project"
    empty = ["run.sh", "config/env/live.toml", "src/stall/venv/__init__.py", "env/conda-meta/history", "v2/model"]
    for name, text in {"stall_job.py": JOB, "src/stall/__init__.py": PACKAGE, **dict.fromkeys(empty, "")}.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    (root / "run.sh").chmod(0o755)
    (root / "latest").symlink_to("v2")
    monkeypatch.syspath_prepend(root / "src")
    return load_topology(root / "stall_job.py")


@pytest.fixture
def code(topology, tmp_path):
    open_bundle(build_bundle(topology), tmp_path / "home")
    return tmp_path / "home" / "code"


def test_environments_are_known_by_their_content(code):
    assert (code / "config/env/live.toml").exists()
    assert (code / "src/stall/venv/__init__.py").exists()
    assert not (code / "env").exists()


def test_a_linked_folder_has_both_its_names(code):
    assert os.listdir(code / "latest") == os.listdir(code / "v2") == ["model"]


def test_scripts_stay_executable(code):
    assert [(code / name).stat().st_mode & 0o777 for name in ("run.sh", "stall_job.py")] == [0o700, 0o600]


def test_workers_import_from_src(code):
    assert import_path(code) == [code, code / "src"]
    enter = "import pathlib, rainband.worker.process.code as code; code.enter_code(pathlib.Path.cwd())"
    subprocess.run([sys.executable, "-c", f"{enter}; import stall.venv"], cwd=code.parent, check=True)


def test_workers_cache_the_bytecode_of_libraries_but_not_of_the_job(code, tmp_path):
    (tmp_path / "library.py").touch()
    enter = "import pathlib, rainband.worker.process.code as code; code.enter_code(pathlib.Path.cwd())"
    program = f"import sys; sys.dont_write_bytecode = False; sys.path.append({str(tmp_path)!r}); {enter}"
    program += "; import library, stall.venv, stall_job"
    subprocess.run([sys.executable, "-c", program], cwd=code.parent, check=True)
    assert len(list(tmp_path.glob("__pycache__/library.*.pyc"))) == 1
    assert list(code.rglob("*.pyc")) == []


def test_only_bytecode_needs_the_python_that_made_it(topology, code):
    def load(name, python):
        return new_instance(code.parent, topology.plan.components[name], python)

    assert load("plain", "3.9.1").price is len
    assert load("lambda", platform.python_version()).price("tea") == 7
    with pytest.raises(VersionMismatch, match=r"built with Python 3\.9\.1.*--replace"):
        load("lambda", "3.9.1")
