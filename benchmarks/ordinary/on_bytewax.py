"""One job on bytewax, with recovery and a snapshot each second. Arguments: JOB FOLDER SECONDS PROCESS [ADDRESS ...]"""

import gc
import operator
import sys
import time
from collections import deque
from datetime import timedelta
from pathlib import Path
from typing import Any

import bytewax.operators as op
import bytewax.operators.windowing as win
from bytewax.dataflow import Dataflow
from bytewax.inputs import DynamicSource, StatelessSourcePartition
from bytewax.recovery import RecoveryConfig, init_db_dir
from bytewax.testing import TestingSink, cluster_main, run_main
from jobs import MANY_KEYS, ROWS_PER_S, START, STATES, VALUES, Meter, count_keys, keys_and_values

job, folder, seconds, process, *addresses = sys.argv[1:]
BATCH = 100 if job == "sliding" else 1000  # a slow job must reach the meter in time


class Rows(DynamicSource, StatelessSourcePartition):
    def build(self, *_: object) -> "Rows":
        self.keys, self.values = keys_and_values(job)
        self.meter, self.index = Meter(folder, float(seconds), count_keys(job)), 0
        self.read_at = time.monotonic()
        return self

    def is_epoch_new(self) -> bool:
        """Whether a long snapshot has just ended, or a whole epoch has passed without one."""
        previous = self.read_at
        self.read_at = time.monotonic()
        return self.read_at - previous > 0.1 or self.read_at > self.meter.due + 1

    def next_batch(self) -> list[Any]:
        if job not in MANY_KEYS or self.is_epoch_new():  # so that whole epochs are measured
            self.meter.note(self.index)
        keys, values, numbers = self.keys, self.values, range(self.index, self.index + BATCH)
        self.index += BATCH
        return [(str(keys[n % len(keys)]), (values[n % VALUES], n / ROWS_PER_S)) for n in numbers]  # keys must be text


def keep(state: Any, row: Any) -> Any:
    state = make() if state is None else state
    change(state, row[0])
    return state, None


def last_100(recent: Any, row: Any) -> Any:
    """bytewax has no count windows."""
    recent = deque(maxlen=100) if recent is None else recent
    if job == "last-rows":
        recent.append(row)
        return recent, list(recent)
    recent.append(row[0])
    return recent, sum(recent) / len(recent)


def windows(length_s: int, every_s: int) -> Any:
    """Real time stands still, so that only rows move the watermark."""
    clock = win.EventClock(
        lambda row: START + timedelta(seconds=row[1]), timedelta(seconds=1), lambda: START, lambda at: None
    )
    return clock, win.SlidingWindower(timedelta(seconds=length_s), timedelta(seconds=every_s), START)


gc.set_threshold(50_000, 20, 100)  # as in a rainband worker
flow = Dataflow("ordinary")
rows = op.input("rows", flow, Rows())
state_name = job.partition("/")[0]
if state_name in STATES:
    make, change = STATES[state_name]
    results = op.stateful_map("step", rows, keep)
elif job in ("tumbling", "sliding"):
    kind = windows(60, 60) if job == "tumbling" else windows(3600, 10)
    results = win.fold_window(
        "step", rows, *kind, int, lambda total, row: total + row[0], operator.add, ordered=False
    ).down
elif job == "sliding-rows":
    results = win.collect_window("step", rows, *windows(600, 10)).down
elif job.startswith("last-"):
    results = op.stateful_map("step", rows, last_100)
else:
    results = op.stateful_map("step", rows, lambda count, row: ((count or 0) + 1, None))
op.output("out", op.flat_map_batch("drop", results, lambda batch: []), TestingSink([]))

database = Path(folder, f"recovery-{process}")
database.mkdir()
if process == "0":
    init_db_dir(database, 1)
options = {"epoch_interval": timedelta(seconds=1), "recovery_config": RecoveryConfig(database)}
if addresses:
    cluster_main(flow, addresses, int(process), **options)
else:
    run_main(flow, **options)
