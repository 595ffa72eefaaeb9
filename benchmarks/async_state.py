"""An async StatefulBolt in one task, beside an async bolt without state and a bare asyncio loop with a lock per key."""

from __future__ import annotations

import asyncio
import time
from collections import Counter, defaultdict
from itertools import cycle
from random import Random

from benchmarks.harness import Cluster, Wish
from benchmarks.results import Result
from benchmarks.state import counted

KEYS = 5000
CALL_S = 0.1
MAX_IN_FLIGHT = 500


def async_state(cluster: Cluster, wish: Wish) -> Result:
    """`times` has its rate over that of the bare loop, and its CPU per row over that of the bolt without state."""
    keys = [f"chat-{key}" for key in Random(1).choices(range(KEYS), k=10 * KEYS)]
    results = {}
    for kind in ("stateless", "stateful"):
        outcome = cluster.run("conversations.py", [kind, str(CALL_S), str(MAX_IN_FLIGHT), *keys], wish)
        results[kind] = counted("async-state", outcome, wish, outcome.sum("rows", "emitted"))
    stateless = results["stateless"]
    stateful = results["stateful"]
    bare_per_s = asyncio.run(bare_loop(keys, wish))
    return stateful | {
        "acked_per_s": None,
        "bare_loop_per_s": round(bare_per_s),
        "stateless": {name: stateless[name] for name in ("tuples_per_s", "cpu_s_per_million")},
        "times": {
            "rate": round(stateful["tuples_per_s"] / bare_per_s, 2),
            "cpu": round(stateful["cpu_s_per_million"] / stateless["cpu_s_per_million"], 2),
        },
    }


async def bare_loop(keys: list[str], wish: Wish) -> float:
    """Its rows per second. As in the bolt, a row that waits for its key does not take the place of a call."""
    locks: dict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
    slots = asyncio.Semaphore(MAX_IN_FLIGHT)
    turns: Counter[str] = Counter()
    rows = cycle(keys)

    async def work() -> None:
        for key in rows:
            async with locks[key], slots:
                turn = turns[key] + 1
                await asyncio.sleep(CALL_S)
                turns[key] = turn

    workers = [asyncio.create_task(work()) for _ in range(2 * MAX_IN_FLIGHT)]
    await asyncio.sleep(wish.warm_up_s)
    began = time.monotonic()
    before = turns.total()
    await asyncio.sleep(wish.seconds)
    rate = (turns.total() - before) / (time.monotonic() - began)
    for worker in workers:
        worker.cancel()
    return rate
