"""Stalls a join and saves it, or resumes it, and prints its counts. It uses only names of the previous release."""

import json
import sys
from pathlib import Path

from rainband import LocalCluster, RetryLater
from rainband.sinks import FileSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

FOLDER = Path(sys.argv[1])
STALLS = sys.argv[2] == "stall"
ROWS = 3000


def describe(pair):
    if STALLS and pair.left["n"] == 0:
        raise ValueError("no price")
    if STALLS and pair.left["n"] >= 10:
        raise RetryLater(500)
    return {"left": pair.left["n"], "right": pair.right["n"]}


def append(name, field, numbers, key=None):
    with (FOLDER / f"{name}.jsonl").open("a") as file:
        file.writelines(json.dumps({field: key or f"u{n}", "shop": 1, "n": n, "at": 1e9}) + "\n" for n in numbers)


def build():
    builder = StreamBuilder("shop", {"topology.executor.receive.buffer.size": 64})
    sides = []
    for name, field in ("clicks", "user"), ("orders", "buyer"):
        spout = FileSpout(FOLDER / f"{name}.jsonl", outputs=[field, "shop", "n", "at"], event_time="at", follow=True)
        spout.idle_s = 3600
        sides.append(builder.source(spout, name=name).key_by(field, "shop"))
    pairs = sides[0].join(sides[1], (0, 10), lateness_s=5, name="pairs", parallelism=1 if STALLS else 2)
    pairs.map(describe, gives_up_on=(ValueError,)).write(FileSink(FOLDER / "out"), name="out")
    return builder.create_topology()


with LocalCluster(virtual_clock=True) as cluster:
    if STALLS:
        append("orders", "buyer", range(ROWS))
        running = cluster.submit(build())
        cluster.advance(5)
        append("clicks", "user", range(10))
        append("clicks", "user", [-1], key=["a list"])
        cluster.advance(60)
        for first in range(10, ROWS, 10):
            append("clicks", "user", range(first, first + 10))
            append("clicks", "user", [-first], key=["a list"])
        cluster.advance(5)
    else:
        running = cluster.submit(build(), start_from=FOLDER / "savepoint")
        cluster.advance(5)
        running.replay_dead_letters(force=True)
        cluster.advance(5)
    counts = running.statistics().components
    report = {
        "letters": sorted(letter.component for letter in running.dead_letters(limit=1000).letters),
        "executed": {name: counts[name].executed for name in counts},
        "emitted": {name: counts[name].emitted for name in counts},
    }
    running.kill(wait_s=1, savepoint=FOLDER / ("savepoint" if STALLS else "end"))
print(json.dumps(report))
