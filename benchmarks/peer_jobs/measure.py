"""CPU microseconds per event of each job and engine.

The engines of a round run at the same time on one core, so a change in the machine's speed affects them alike.
"""

from __future__ import annotations

import gc
import json
import os
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

import msgspec

from benchmarks.backlogs import END_S
from benchmarks.everyday.measure import pathway_python
from benchmarks.peer_jobs.inputs import provide_file
from benchmarks.peers import bytewax_peer
from benchmarks.peers.processes import Group
from benchmarks.peers.venvs import python_with
from benchmarks.results import Result, WrongCount

PROGRAMS = Path(__file__).resolve().with_name("programs")
SHORT_ROWS = 10_000  # rainband samples the head of a file, and checks the first rows of each step
POLL_S = 0.25
PEERS = {"bytewax": "bytewax", "pathway": "Pathway", "pathway-static": "Pathway, static"}
OURS = {"rainband": "streams", "sql": "sql"}  # each with its API
ENDLESS = "pathway"  # in streaming mode, it waits for more input

Bag = Counter[frozenset[tuple[str, object]]]


class Job(NamedTuple):
    rows: int
    files: Sequence[str] = ("events",)


JOBS = {
    "filter_map": Job(150_000),
    "pydantic_models": Job(150_000),
    "running_total": Job(150_000),
    "dataclass_10": Job(150_000),
    "dataclass_100k": Job(150_000),
    "reduce": Job(100_000),
    "totals": Job(100_000),
    "deduplicate": Job(40_000, ["repeats"]),
    "sliding": Job(50_000),
    "sessions": Job(50_000),
    "top": Job(150_000),
    "rolling": Job(40_000, ["ordered"]),
    "interval_join": Job(50_000, ["events", "payments"]),
    "outer_join": Job(50_000, ["events", "payments"]),
    "table_join": Job(150_000, ["events", "users"]),
}


def read_results(folder: Path, is_pathway: bool) -> Bag:
    """The rows that a run has written. Pathway adds `time` and `diff` to each, and reserves the name `id`."""
    bag: Bag = Counter()
    for path in folder.glob("out/*.jsonl"):
        data = path.read_bytes()
        rows = msgspec.json.Decoder().decode_lines(data[: data.rfind(b"\n") + 1])
        if not is_pathway:
            bag.update(map(frozenset, map(dict.items, rows)))
            continue
        for row in rows:
            count = row.pop("diff")
            del row["time"]
            if "key" in row:
                row["id"] = row.pop("key")
            bag[frozenset(row.items())] += count
    return Counter({row: count for row, count in bag.items() if count}) if is_pathway else bag


class Engine:
    """The process of one of the `programs`, which forks for each run. See `programs/serving.py`."""

    def __init__(self, name: str, command: Sequence[str], root: Path) -> None:
        self.name = name
        self.root = root
        self.folder = root
        self.run_pid = 0
        clean = ["env", "-i", f"HOME={root}"]  # no setting of the caller may turn telemetry on
        if name in OURS:
            clean.append(f"PYTHONPATH={os.environ.get('PYTHONPATH', '')}")
        self.group = Group([*clean, *command], root / f"{name}.log", cwd=root, talk=True)
        if hasattr(os, "sched_setaffinity"):
            os.sched_setaffinity(self.group.pid, [max(os.sched_getaffinity(0))])
        self.jobs: list[str] = self.receive()

    def receive(self) -> Any:
        line = self.group.pipes()[1].readline()
        if not line:
            raise WrongCount(f"{self.name} has stopped: {self.group.log.read_text()[-1000:]}")
        return json.loads(line)

    def start(self, job: str, count: int, interval_s: float) -> None:
        self.folder = Path(tempfile.mkdtemp(dir=self.root))
        for name in JOBS[job].files:
            os.link(provide_file(name, count, self.root), self.folder / f"{name}.jsonl")
        (self.folder / "out").mkdir()
        requests = self.group.pipes()[0]
        requests.write(json.dumps([job, str(self.folder), interval_s]).encode() + b"\n")
        requests.flush()
        self.run_pid = self.receive()

    def stop_at(self, expected: Bag) -> None:
        """End an endless run once it has written these rows. They are read only when its output has stopped growing."""
        deadline = time.monotonic() + END_S
        size = read_size = 0
        while self.run_pid in self.group.members() and time.monotonic() < deadline:
            time.sleep(POLL_S)
            last_size, size = size, sum(path.stat().st_size for path in self.folder.glob("out/*"))
            if size == last_size != read_size:
                read_size = size
                if read_results(self.folder, is_pathway=True).items() == expected.items():
                    break
        if self.run_pid in self.group.members():
            os.kill(self.run_pid, signal.SIGKILL)

    def finish(self) -> tuple[float, Bag]:
        """Wait for the end of the run. Returns its CPU seconds and its rows."""
        has_failed, cpu_s = self.receive()
        if has_failed:
            raise WrongCount(f"{self.name} has failed: {(self.folder / 'log').read_text()[-1000:]}")
        rows = read_results(self.folder, self.name.startswith("pathway"))
        shutil.rmtree(self.folder)
        return cpu_s, rows


def run_together(engines: Sequence[Engine], job: str, count: int, expected: Bag) -> list[float]:
    """Return the CPU seconds of each engine. Raises WrongCount."""
    # About one second of each engine's share of the core. A short run would only wait for its one commit.
    interval_s = 1 if count == SHORT_ROWS else len(engines)
    for engine in engines:
        engine.start(job, count, interval_s)
    for engine in engines:
        if engine.name == ENDLESS:
            engine.stop_at(expected)
    costs = []
    for engine in engines:
        cpu_s, rows = engine.finish()
        if rows.items() != expected.items() or not rows:
            missing, extra = (expected - rows).total(), (rows - expected).total()
            raise WrongCount(f"{job} on {engine.name}: {missing} rows are missing and {extra} are wrong")
        costs.append(cpu_s)
    return costs


def measure_job(engines: dict[str, Engine], job: str, rounds: int, rows: int) -> dict[str, list[float]]:
    """The figures of each round. The cost per event is that of a long input less that of a short one."""
    expected = {}
    for count in SHORT_ROWS, SHORT_ROWS + rows:
        engines["loop"].start(job, count, 0)
        expected[count] = engines["loop"].finish()[1]
    able = [engine for engine in engines.values() if job in engine.jobs]
    ours = [engine for engine in able if engine.name in OURS]
    run_together(ours, job, SHORT_ROWS, expected[SHORT_ROWS])  # which shows them what the job imports
    costs: dict[str, list[float]] = {engine.name: [] for engine in able}
    for _ in range(rounds):
        short, long = (run_together(able, job, count, truth) for count, truth in expected.items())
        for engine, short_s, long_s in zip(able, short, long, strict=True):
            costs[engine.name].append(round(1e6 * (long_s - short_s) / rows, 2))
        able.reverse()
    return costs


def rank(costs: dict[str, list[float]]) -> dict[str, object]:
    """The rounds of the `best` peer, and who is `faster`. That takes a win in every round."""
    peers = [name for name in PEERS if name in costs]
    if not peers:
        return {}
    best = min(peers, key=lambda name: median(costs[name]))
    wins = {ours < theirs for ours, theirs in zip(costs["rainband"], costs[best], strict=True)}
    faster = "a tie" if len(wins) > 1 else "rainband" if True in wins else f"**{PEERS[best]}**"
    return {"best": costs[best], "best_name": PEERS[best], "faster": faster}


def list_commands(peers: Sequence[str]) -> dict[str, list[str]]:
    commands = {name: [sys.executable, str(PROGRAMS / "on_rainband.py"), api] for name, api in OURS.items()}
    commands["loop"] = [sys.executable, str(PROGRAMS / "on_loop.py")]
    for peer in peers:
        if peer == "bytewax":
            python = python_with("bytewax", bytewax_peer.VERSION, "msgspec", "pydantic")
            commands[peer] = [str(python), str(PROGRAMS / "on_bytewax.py")]
        else:
            mode = "streaming" if peer == ENDLESS else "static"
            commands[peer] = [str(pathway_python()), str(PROGRAMS / "on_pathway.py"), mode]
    return commands


def compare(rounds: int, only: str = "", rows: int | None = None) -> Result:
    """`only` names some jobs or engines, with commas. rainband and the loop always run. Raises WrongCount."""
    names = set(filter(None, only.split(",")))
    engine_names = {*PEERS, "loop"}
    if unknown := names - JOBS.keys() - engine_names:
        raise SystemExit(f"error: there is no {min(unknown)!r}. Choose from {', '.join([*JOBS, *PEERS, 'loop'])}")
    jobs = [job for job in JOBS if job in names or not names & JOBS.keys()]
    peers = [peer for peer in PEERS if peer in names or not names & engine_names]
    gc.disable()  # collections would scan millions of rows, which have no cycles
    results = {}
    with tempfile.TemporaryDirectory(prefix="rainband-bench-") as root, ExitStack() as stack:
        engines = {}
        for name, command in list_commands(peers).items():
            engines[name] = Engine(name, command, Path(root))
            stack.callback(engines[name].group.stop, grace_s=0)
        for job in jobs:
            costs = measure_job(engines, job, rounds, rows or JOBS[job].rows)
            print(f"{job}: {costs}", file=sys.stderr, flush=True)
            results[job] = {**costs, **rank(costs)}
    return results
