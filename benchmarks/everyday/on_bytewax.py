"""`python on_bytewax.py JOB FOLDER`: the job with a snapshot each second. Its sink is that of the bare loop."""

import operator
import sys
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

import bytewax.operators as op
import msgspec
from bytewax.dataflow import Dataflow
from bytewax.inputs import FixedPartitionedSource, StatefulSourcePartition
from bytewax.operators import windowing
from bytewax.outputs import DynamicSink, StatelessSinkPartition
from bytewax.recovery import RecoveryConfig, init_db_dir
from bytewax.testing import run_main
from on_loop import Order, Table

JOB, FOLDER = sys.argv[1:]
EPOCH = datetime.fromtimestamp(0, UTC)
BATCH_LINES = 10_000


class Reader(StatefulSourcePartition):
    def __init__(self):
        self.lines = [line for path in sorted(Path(FOLDER).iterdir()) for line in path.read_text().splitlines()]
        self.at = 0

    def next_batch(self):
        if self.at >= len(self.lines):
            raise StopIteration
        self.at += BATCH_LINES
        return self.lines[self.at - BATCH_LINES : self.at]

    def snapshot(self):
        return self.at


class Files(FixedPartitionedSource):
    """One after the other. bytewax's own source reads all files of a folder at once, which would make rows late."""

    def list_parts(self):
        return ["all"]

    def build_part(self, step_id, for_part, resume_state):
        return Reader()


class Writer(StatelessSinkPartition):
    def __init__(self):
        self.table = Table(JOB)

    def write_batch(self, items):
        if JOB == "window":
            items = [((user, 60 * minute), cents) for user, (minute, cents) in items]
        self.table.changed.update(items)
        self.table.write_if_due()

    def close(self):
        self.table.write()


class Totals(DynamicSink):
    def build(self, step_id, worker_index, worker_count):
        return Writer()


def count(total, word):
    total = (total or 0) + 1
    return total, total


def add(total, order):
    total = (total or 0) + order.cents
    return total, total


def per_minute(orders):
    # Its watermarks move on with the real clock, so rows would be late after a pause. Here that clock stands still.
    placed = lambda order: datetime.fromtimestamp(order.ms / 1000, UTC)  # noqa: E731
    clock = windowing.EventClock(placed, timedelta(seconds=5), lambda: EPOCH, lambda _: None)
    minutes = windowing.TumblingWindower(timedelta(minutes=1), EPOCH)
    plus = lambda total, order: total + order.cents  # noqa: E731
    return windowing.fold_window("total", orders, clock, minutes, int, plus, operator.add, ordered=False).down


flow = Dataflow(JOB)
lines = op.input("given", flow, Files())
if JOB == "words":
    totals = op.stateful_map("total", op.key_on("key", op.flat_map("split", lines, str.split), str), count)
else:
    orders = op.key_on("key", op.map("decode", lines, msgspec.json.Decoder(Order).decode), operator.attrgetter("user"))
    totals = op.stateful_map("total", orders, add) if JOB == "sum" else per_minute(orders)
op.output("store", totals, Totals())
init_db_dir(Path(), 1)
print(time.process_time(), flush=True)
run_main(flow, epoch_interval=timedelta(seconds=1), recovery_config=RecoveryConfig(Path()))
print(time.process_time())
