"""How much the checkpoints of large, quiet state write in a day, and the most that a restart has to read.

A worker's table and files are driven directly, for eight hours of checkpoints, so the figures depend on no clock.
"""

from __future__ import annotations

from random import Random

from benchmarks.results import Result
from rainband.runtime.checkpoints.file_chain import FileChain
from rainband.runtime.checkpoints.files import SINK
from rainband.runtime.checkpoints.snapshot import Snapshot
from rainband.state.fingerprints import StoredClasses
from rainband.state.rows import Rows

RATE = 100
SECONDS = 8 * 3600


def compare(rounds: int, keys: int = 500_000) -> Result:
    """Every round would count the same, so there is only one."""
    dice, rows, chain, reducers = Random(1), Rows(), FileChain("worker-", 0, None), StoredClasses().reducers
    names = [f"customer-{number:07}" for number in range(keys)]
    for name in names:
        rows.put(rows.row(name), 1)
    sizes: dict[str, int] = {}
    read_bytes = files = 0
    for number in range(1, SECONDS + 1):
        results = [(name, dice.randrange(1000)) for name in dice.choices(names, k=RATE)]
        for name, total in results:
            rows.put(rows.row(name), total)
        snapshot = Snapshot(number, chain.begin(number), number, number, reducers)
        snapshot.save_table(1, "total", rows)
        snapshot.save(2, SINK, [(number, f"batch-{number}", [(0, 1, result) for result in results])])
        sizes.update({name: len(data) for name, data in filter(None, chain.steps(snapshot))})
        rows.confirm()
        chain.confirm()
        read_bytes, files = max(read_bytes, sum(sizes[name] for name in chain.files)), max(files, len(chain.files))
    return {
        "state_mb": round(chain.bytes_whole / 1e6, 1),
        "gb_per_day": round(sum(sizes.values()) / SECONDS * 86400 / 1e9, 2),
        "restore_mb": round(read_bytes / 1e6, 1),
        "restore_files": files,
    }
