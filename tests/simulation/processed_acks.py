"""Topologies with `topology.spout.ack = "processed"`. A restarted spout repeats rows, so these laws replace C1, C5, C7:

P1 `ack` only when all parts of the row are written, and the newest manifest has none of its tuples
P2 `fail` for exactly the rows that a bolt or the sink dead-letters
P3 an instance of the spout gets one verdict for each row that it has emitted, and no other
P4 in the end, each row has had its verdict
P5 a row is written twice only if the spout was restarted and has read it twice

A stale spout may still hear of an old checkpoint, so P1 accepts any manifest since the row was read.
"""

from collections import Counter

from rainband import FailTuple
from rainband.runtime.checkpoints.files import INPUTS, SINK
from rainband.runtime.checkpoints.parts import part_records
from simulation.stateful import AsyncKeep, Source, StatefulLoad, StateOracle, Store


def is_bad_for_bolt(row):
    return row % 23 == 5


def is_bad_for_sink(row):
    return row % 29 == 7


class WaitingSource(Source):
    rows_per_call = 1  # so that it never passes its pending limit

    def open(self, context):
        super().open(context)
        self.read_after = {}  # by unacked row: how many manifests there were

    def next_tuple(self):
        start = self.at
        super().next_tuple()
        for row in self.rows[start : self.at]:
            self.read_after[row] = len(self.oracle.rows_in_manifests)
            self.oracle.reads[row] += 1

    def ack(self, message_id):
        self.oracle.settles(message_id, self.read_after.pop(message_id, None), is_ack=True)

    def fail(self, message_id):
        self.oracle.settles(message_id, self.read_after.pop(message_id, None), is_ack=False)


class PickyKeep(AsyncKeep):
    max_retries = 2
    waits_for_outages = False

    async def execute(self, tup):
        await super().execute(tup)
        if is_bad_for_bolt(tup["row"]):
            raise FailTuple("Trouble: a bad row")


class PickyStore(Store):
    allows_at_least_once = True
    waits_for_outages = False

    def write(self, tups, batch):
        if refused := [tup for tup in tups if is_bad_for_sink(tup["row"])]:
            raise FailTuple("Trouble: a bad row", tups=refused)
        super().write(tups, batch)


class ProcessedLoad(StatefulLoad):
    source_class = WaitingSource

    @property
    def writes_early(self):
        return self.options.seed % 3 == 0

    def _build(self, number):
        delivery = "at-least-once" if self.writes_early else "exactly-once"
        return super()._build(number).with_config({"topology.sink.delivery": delivery})

    def keeper(self):
        return PickyKeep()

    def sink(self):
        return PickyStore()


class ProcessedOracle(StateOracle):
    def __init__(self, *parts):
        super().__init__(*parts)
        self.reads = Counter()
        self.rows_in_manifests = []

    def continue_from(self, before):
        super().continue_from(before)
        self.reads = before.reads

    def judge(self, checkpoint):
        self.judged += 1
        saved = []
        for part in checkpoint.parts:
            for _, table, records in part_records(part, self.files.__getitem__):
                if table == INPUTS:
                    saved += records
                elif table == SINK:
                    saved += [saved_tuple for _, _, batch in records for saved_tuple in batch]
        self.rows_in_manifests.append(({values[0] for _, _, values in saved}, set(+self.stored)))

    def writes(self, batch, tuples):
        if batch not in self.batches:
            self.batches[batch] = tuples
            for row, part, _, _ in tuples:
                self.stored[row, part] += 1
                if self.stored[row, part] > self.reads[row] and not self.load.writes_early:
                    self.wrong("P5", f"row {row}, part {part}, is written more often than it was read")

    def settles(self, row, read_after, is_ack):
        parts = set(self.load.reaching_state(next(iter([*self.load.steps, "keep"])), row, 0)) if is_ack else set()
        if read_after is None:
            self.wrong("P3", f"row {row} gets a verdict, but is not pending")
        elif is_ack == (is_bad_for_bolt(row) or is_bad_for_sink(row)):
            self.wrong("P2", f"row {row} is {'acked' if is_ack else 'failed'}")
        elif not any(row not in saved and parts <= written for saved, written in self.rows_in_manifests[read_after:]):
            self.wrong("P1", f"row {row} gets its verdict before a manifest shows it as processed")
        self.acked.add(row)

    def unfinished(self):
        """P4."""
        return [row for row in self.load.all_rows() if row not in self.acked]
