"""Each program of the README and the tour runs when it is the only file in a folder."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

import rainband

ROOT = Path(__file__).resolve().parents[2]
README, TOUR = (ROOT / "README.md").read_text(), (ROOT / "docs" / "start" / "quickstart.md").read_text()
PROGRAMS = re.findall(r"^```python\n(.*?)^```$", README + TOUR, re.MULTILINE | re.DOTALL)


@pytest.mark.parametrize("program", PROGRAMS, ids=range(len(PROGRAMS)))
def test_a_block_runs_when_saved_alone(program, tmp_path):
    (tmp_path / "saved.py").write_text(program)
    runner = ["-m", "rainband", "local"] if "\ntopology = " in program else []
    done = subprocess.run(
        [sys.executable, *runner, "saved.py"],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(Path(rainband.__file__).parent.parent)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    assert ("drained after" in done.stdout) == bool(runner)


def test_the_table_of_speed_has_the_stored_results():
    results = json.loads((ROOT / "docs" / "benchmarks" / "results.json").read_text())
    jobs, acked = results["everyday"], results["peers"]["each"]
    engines = ("classes", "streams", "sql", "pathway", "bytewax")
    rows = [[jobs[job][engine] for job in ("words", "sum", "window")] for engine in engines]
    rows[0].append(acked["rainband_1"]["cpu_ns"])
    cpu_ns = [*[cell for row in rows for cell in row], acked["storm"]["cpu_ns"]]
    assert re.findall(r"(?<=\| )[\d,]+(?= \|)", README) == [f"{round(1e6 / cell):,}" for cell in cpu_ns]
