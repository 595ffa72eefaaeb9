"""The pytest plugin, in a pytest of its own."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

import rainband.build

TEST = '''
from rainband import Bolt, Spout, TopologyBuilder

class Rows(Spout):
    outputs = ("n",)
    def next_tuple(self): self.finish()

class Pass(Bolt):
    outputs = ("n",)
    def execute(self, tup): self.emit(tup.values)

builder = TopologyBuilder("t")
builder.set_spout("rows", Rows())
builder.set_bolt("pass", Pass()).shuffle_grouping("rows")
topology = builder.create_topology()

def test_virtual(virtual_cluster, pytestconfig):
    running = virtual_cluster.submit(topology, sources={"rows": [[1], [2]]})
    virtual_cluster.advance(1)
    assert running.emitted("pass") == [(1,), (2,)]

def test_background(local_cluster):
    running = local_cluster.submit(topology, sources={"rows": [[1], [2]]})
    running.wait_drained(timeout_s=10)
    assert running.emitted("pass") == [(1,), (2,)]
'''


FAILING = '''
from rainband import Bolt, run_bolt

class Mine(Bolt):
    outputs = ("a",)
    def execute(self, tup):
        self.emit([1, 2])  # one too many

def test_mine():
    run_bolt(Mine(), [["x"]])  # the call
'''


def run_pytest(directory: Path, *arguments: str, test: str = TEST) -> subprocess.CompletedProcess[str]:
    (directory / "test_topology.py").write_text(test)
    return subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "rainband.testing.plugin", "-p", "no:cacheprovider", *arguments],
        cwd=directory,
        env={
            **{name: value for name, value in os.environ.items() if not name.startswith(("PYTEST", "RAINBAND"))},
            "PYTHONPATH": str(Path(rainband.build.__file__).parent.parent),
            "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        },
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.slow
def test_fixtures_and_seed(tmp_path: Path) -> None:
    done = run_pytest(tmp_path, "--rainband-seed=random", "-W", "error")
    assert done.returncode == 0, done.stdout
    assert "rainband: --rainband-seed=" in done.stdout
    assert "2 passed" in done.stdout


@pytest.mark.slow
def test_a_seed_is_a_number(tmp_path: Path) -> None:
    done = run_pytest(tmp_path, "--rainband-seed=lucky")
    assert done.returncode == 4
    assert "a whole number or 'random', not 'lucky'" in done.stderr


@pytest.mark.slow
def test_loading_the_plugin_imports_next_to_nothing() -> None:
    script = (
        "import pytest, sys; before = set(sys.modules); import rainband.testing.plugin; "
        "print(*set(sys.modules) - before)"
    )
    path = str(Path(rainband.build.__file__).parent.parent)
    done = subprocess.run(
        [sys.executable, "-c", script], env={"PYTHONPATH": path}, capture_output=True, text=True, check=True
    )
    assert set(done.stdout.split()) <= {"rainband", "rainband.build", "rainband.testing", "rainband.testing.plugin"}


@pytest.mark.slow
def test_a_traceback_shows_the_lines_of_the_user(tmp_path: Path) -> None:
    done = run_pytest(tmp_path, test=FAILING)
    shown = [line for line in done.stdout.splitlines() if line.startswith(">")]
    assert [line.partition("#")[2] for line in shown] == [" the call", " one too many"]
    assert "rainband/" not in done.stdout.partition("FAILURES")[2]
    assert "rainband/worker/flow/emitters.py" in run_pytest(tmp_path, "-vv", test=FAILING).stdout


def test_pytest_does_not_rewrite_the_engine() -> None:
    engine = [module for name, module in sys.modules.copy().items() if re.match(r"rainband\.(worker|topology)", name)]
    assert engine
    assert [module.__name__ for module in engine if "@pytest_ar" in vars(module)] == []
