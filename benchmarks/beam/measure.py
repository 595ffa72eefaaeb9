"""Starts the measurement in Beam's environment, which `make` puts inside this one."""

from __future__ import annotations

import json
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

from benchmarks.results import Result, WrongCount


def compare(rounds: int) -> Result:
    python = Path(sys.executable if find_spec("apache_beam") else f"{sys.prefix}/beam/bin/python")
    if not python.exists():
        raise SystemExit("error: Beam has no environment yet; run: make bench ARGS=beam")
    done = subprocess.run(
        [python, *["-P"] * sys.flags.safe_path, "-m", "benchmarks.beam.rounds", str(rounds)],
        stdout=subprocess.PIPE,
        check=False,
    )
    if done.returncode:
        raise WrongCount("a Beam job has failed, or its result is wrong")
    return json.loads(done.stdout.splitlines()[-1])
