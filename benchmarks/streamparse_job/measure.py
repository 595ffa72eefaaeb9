"""CPU time per word of each worker and its children. Jobs start once, and are frozen while another is measured."""

from __future__ import annotations

import contextlib
import json
import subprocess
import sys
import tempfile
import time
import zipfile
from pathlib import Path
from statistics import median

import psutil

from benchmarks.peers import flux
from benchmarks.peers.meters import wait_until
from benchmarks.peers.processes import Group, cpu_seconds
from benchmarks.peers.storm_daemons import StormDaemons
from benchmarks.results import Result

PROJECT = Path(__file__).parent / "project"
AS_FLUX = "import json, wordcount; print(json.dumps(wordcount.WordCount.to_flux_dict('wordcount')))"
PENDING = 500
SECONDS = 2.0
WORDS_MIN = 10_000  # of a round, since they are counted in thousands
JIT_S = 15.0
ROUNDS_MAX = 3


class Job:
    """A running word count, found through the file that its counter writes."""

    def __init__(self, meter: Path, in_child: bool) -> None:
        self.meter = meter
        wait_until(lambda: meter.exists() and self.words() > 0, lambda: True, 300, "no word was counted")
        counter = psutil.Process(int(meter.read_text().split()[0]))
        self.worker = counter.parent() if in_child else counter

    def words(self) -> int:
        return 1000 * len(self.meter.read_text().split())

    def cpu_us_per_word(self, seconds: float) -> float:
        self.worker.resume()
        words, cpu_s = self.words(), cpu_seconds([self.worker.pid], descendants=True)
        time.sleep(seconds)
        wait_until(lambda: self.words() >= words + WORDS_MIN, self.worker.is_running, 60, "too few words")
        self.worker.suspend()
        return 1e6 * (cpu_seconds([self.worker.pid], descendants=True) - cpu_s) / (self.words() - words)


def compare(rounds: int) -> Result:
    flux.fetch()
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        jobs = {"storm": on_storm(stack.enter_context(StormDaemons()), folder)}
        time.sleep(JIT_S)
        jobs |= {mode: on_rainband(mode, folder, stack) for mode in ("thread", "inline")}
        for job in jobs.values():
            stack.callback(job.worker.resume)
            job.worker.suspend()
        costs = [
            {name: job.cpu_us_per_word(SECONDS) for name, job in jobs.items()} for _ in range(min(rounds, ROUNDS_MAX))
        ]
    return {
        "cpu_us_per_word": {name: round(median(cost[name] for cost in costs), 1) for name in jobs},
        "of_storm": {name: round(median(cost[name] / cost["storm"] for cost in costs), 3) for name in list(jobs)[1:]},
    }


def on_rainband(mode: str, folder: Path, stack: contextlib.ExitStack) -> Job:
    settings = [f"-cstreamparse.mode={mode}", f"-cmeter={folder / mode}", f"-ctopology.max.spout.pending={PENDING}"]
    command = [sys.executable, "-P", "-m", "rainband", "local", "--processes", str(PROJECT / "topologies/wordcount.py")]
    stack.callback(Group([*command, *settings], folder / f"{mode}.log").stop)
    return Job(folder / mode, in_child=False)


def on_storm(storm: StormDaemons, folder: Path) -> Job:
    """As `sparse run` does it: through the Flux file that streamparse makes."""
    python, env = flux.streamparse_python(), {"PYTHONPATH": "src:topologies"}
    document = json.loads(subprocess.check_output([python, "-Wignore", "-Bc", AS_FLUX], cwd=PROJECT, env=env))
    for component in document["spouts"] + document["bolts"]:
        component["constructorArgs"][0][0] = str(python.with_name("streamparse_run"))
    document["config"] = {"meter": str(folder / "storm"), "topology.max.spout.pending": PENDING}
    (folder / "flux.yaml").write_text(json.dumps(document))
    with zipfile.ZipFile(folder / "job.jar", "w") as jar:
        jar.write(PROJECT / "src" / "counting.py", "resources/counting.py")
    flux.submit(storm, folder / "job.jar", folder / "flux.yaml")
    return Job(folder / "storm", in_child=True)
