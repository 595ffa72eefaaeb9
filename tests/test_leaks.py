"""The suite blames a leaked file on the right test."""

import os
import subprocess
import sys
from pathlib import Path

TESTS = """
import gc

def test_leaks():
    cycle = [open(__file__)]
    cycle.append(cycle)

def test_collects():
    gc.collect()
"""


def test_a_file_in_a_cycle_fails_the_test_that_opened_it(tmp_path):
    (tmp_path / "test_two.py").write_text(TESTS)
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parent), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-p", "kit.leaks", "-W", "error", "-rfE"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert "test_two.py::test_leaks" in done.stdout
    assert "test_two.py::test_collects" not in done.stdout
