"""Each program of the README runs when it is the only file in a folder."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

import rainband

README = Path(__file__).resolve().parents[2] / "README.md"
PROGRAMS = re.findall(r"^```python\n(.*?)^```$", README.read_text(), re.MULTILINE | re.DOTALL)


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
