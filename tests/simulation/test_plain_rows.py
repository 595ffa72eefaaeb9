"""Generated streams write the same files and dead letters with direct emits, hand-overs and blocks as without them.

The run with these shortcuts also loses workers, is deployed again, moved and tapped. With RAINBAND_LONG there are 300
streams instead of 3. `-k "[2]"` runs the one of seed 2.
"""

import json
from decimal import Decimal
from random import Random

import pytest

from kit.placed import LONG
from kit.shortcuts import count_emit_calls, count_encoded_rows, count_handed_rows, use_small_blocks
from rainband import LocalCluster
from rainband.sinks import FileSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder
from rainband.worker.bolts.factory import BoltFactory

PORTIONS, PORTION_ROWS, USERS = 4, 100, 6
ODD_VALUES = [None, -0.0, float("inf"), 2**64, "é\u2028", b"\xff", [1, {"a": None}], Decimal("1.50"), 1j]
BAD = len(ODD_VALUES)  # the call raises after it has emitted


def spread(row):
    odd = row["odd"]
    for copy in range(row["n"] % 3):
        yield {"n": row["n"], "copy": copy, "user": row["user"], "odd": ODD_VALUES[odd] if 0 <= odd < BAD else ""}
    if odd == BAD:
        raise ValueError("bad row")


def number(seen, row):
    return seen + 1, {**row, "seen": seen}


def choose_workers(seed):
    return Random(seed).choice([1, 2])


def build(folder, seed):
    builder = StreamBuilder("plain", {"topology.workers": choose_workers(seed)})
    rows = builder.source(FileSpout(str(folder / "rows.jsonl"), follow=True), name="rows").flat_map(
        spread, name="spread"
    )
    if seed % 3:
        rows = rows.key_by("user").map_with_state(number, 0, name="number", parallelism=seed % 3)
    rows.write(FileSink(str(folder / "out")), name="out")
    return builder.create_topology()


def make_lines(seed):
    random = Random(seed)
    for n in range(PORTIONS * PORTION_ROWS):
        odd = random.randrange(BAD + 1) if random.random() < 0.05 else -1
        yield json.dumps({"n": n, "user": f"user{random.randrange(USERS)}", "odd": odd}) + "\n"


def disturb(cluster, running, topology, random):
    cluster.advance(random.choice([0.01, 0.1, 0.3, 1.1]))
    trouble = random.choice(["kill", "deploy", "move", "tap"])
    if trouble == "kill":
        running.wait_running(60)
        cluster.kill_worker()
    elif trouble == "deploy":
        cluster.submit(topology, replace=True)
    elif trouble == "move":
        running.rebalance(workers=random.choice([1, 2]))
    else:
        list(running.tap("spread", emitted=True, count=2, timeout_s=0.1))


def run(folder, seed, is_plain):
    """Return the rows of each user, and the dead letters. A recording switches off direct emits and blocks."""
    folder.mkdir()
    lines, random = list(make_lines(seed)), Random(f"trouble {seed}")
    with LocalCluster(virtual_clock=True, seed=seed, record=is_plain, burst=8) as cluster:
        for start in range(0, len(lines), PORTION_ROWS):
            with (folder / "rows.jsonl").open("a") as file:
                file.writelines(lines[start : start + PORTION_ROWS])
            if start == 0:
                running = cluster.submit(build(folder, seed))
            if not is_plain:
                disturb(cluster, running, build(folder, seed), random)
        cluster.advance(20)
        letters = sorted(
            (letter.component, letter.values["n"], letter.error) for letter in running.dead_letters().letters
        )
    rows = [json.loads(line) for path in folder.glob("out/*.jsonl") for line in path.read_bytes().splitlines()]
    return sorted(rows, key=lambda row: (row["n"], row["copy"])), letters


@pytest.mark.parametrize("seed", range(300 if LONG else 3))
def test_the_shortcuts_change_no_result(seed, tmp_path, monkeypatch):
    use_small_blocks(monkeypatch)
    calls, block_sizes = count_emit_calls(monkeypatch), count_encoded_rows(monkeypatch)
    with monkeypatch.context() as patch:
        patch.setattr(BoltFactory, "takes_bare_rows", lambda factory, sink: False)
        rows, letters = run(tmp_path / "plain", seed, is_plain=True)
    count_handed = count_handed_rows(monkeypatch)
    plain_calls = calls.total()
    assert len(rows) > PORTIONS * PORTION_ROWS / 2
    assert block_sizes == []
    calls.clear()
    assert run(tmp_path / "short", seed, is_plain=False) == (rows, letters)
    assert calls.total() < plain_calls / 2
    assert block_sizes
    assert count_handed() > 0 or choose_workers(seed) == 2  # then the sink may be in the other one
