"""The receiving side of `flow/combining.py`: merges partial results into the state of their bolt.

    (ann, 7, two rows)      the total of ann goes from 10 to 17, and (ann, 17) is emitted

Many keys have only one or two rows in a partial result. So combining pays only if merging one costs less than a call.
"""

from __future__ import annotations

from collections.abc import Callable
from decimal import Decimal
from typing import Any, Final

from mypy_extensions import i64

from rainband.acker.tree import Tree
from rainband.core.metrics.user import UserMetrics
from rainband.core.native.prefetching import prefetch, prefetch_entries
from rainband.state.backend.tables import FOREVER, Table, ValueTable, without_pair_mark
from rainband.state.backend.timers import Timers
from rainband.state.copying.values import same
from rainband.state.rows import ABSENT
from rainband.sums import plus
from rainband.topology.combining import Combiner
from rainband.topology.traits.final_aggregates import AT_END, FINAL
from rainband.topology.tuples import Tuple
from rainband.worker.bolts.input_queue import TAKEN
from rainband.worker.bolts.stateful.transaction import Transaction


class Merging:
    """Calls a bolt for rows, and its Combiner for partial results, whose streams are numbered from `first_stream`."""

    def __init__(
        self, execute_row: Callable[[Tuple], object], combiner: Combiner, first_stream: int, metrics: UserMetrics
    ) -> None:
        self.execute_row = execute_row
        self.combiner = combiner
        self.receive = combiner.receive
        self.first_stream = first_stream
        self.metrics = metrics

    def execute(self, tup: Tuple) -> object:
        source = tup._source
        if source.number < self.first_stream:
            return self.execute_row(tup)
        end = len(source.fields)
        result = self.receive(tup._values[end - 2])
        rows: int = tup._values[end - 1]
        if rows > 1:
            self.metrics.more_executed += rows - 1
        return result


def make_totals(
    transaction: Transaction, instance: Any, merging: Merging, tables: dict[str, Table], finals: Timers | None
) -> Totals | None:
    """None unless the table simply has one value per key, and no test kit observes the bolt."""
    table = tables.get(merging.combiner.total) if merging.combiner.kind in ("count", "sum") else None
    if not isinstance(table, ValueTable) or table.shared or table.ttl_s != FOREVER or table.default is not None:
        return None
    out = transaction.emitter.default
    if finals is None and (out is None or out.direct or not all(route.credited for route in out.routes)):
        return None
    return Totals(transaction, instance, merging, table, finals) if instance.emit == transaction.emitter.emit else None


class Totals:
    """Adds partial results to the `table` that `Combiner.total` names, without a call or a transaction.

    It changes nothing before all has succeeded that can fail. Whatever is unusual is left to the bolt. If only
    `final()` reads the totals, it emits no updates, but sets the timers `finals`: see
    `topology/traits/final_aggregates.py`.
    """

    def __init__(
        self, transaction: Transaction, instance: Any, merging: Merging, table: ValueTable, finals: Timers | None
    ) -> None:
        self.transaction: Final = transaction
        self.instance = instance
        self.plain_emit: object = instance.emit  # a tap replaces it
        self.merging = merging
        self.table: Final = table
        self.finals = finals
        self.out = transaction.emitter.output("default") if finals is None else None

    def add_next(self, limit: i64) -> i64:
        """Add up to `limit` partial results from the task's batch. Returns how many it has added."""
        transaction, task = self.transaction, self.transaction.retries.task
        queue = task.input
        if (
            transaction.retry_queue.held > 0
            or task.limiter.throttle is not None
            or self.instance.emit is not self.plain_emit
        ):
            return 0
        batch, start = queue.batch, queue.position
        end: i64 = min(start + limit, i64(len(batch)))
        more_rows = 0
        while queue.position < end and task.gate.blocked == 0:
            prefetch(batch, queue.position)
            prefetch_entries(self.table.rows.by_key, batch, queue.position, 0)
            tup = batch[queue.position]
            try:
                rows = self.add(tup)
            except Exception:
                break  # the bolt meets the same error, and retries
            if rows == 0:
                break
            more_rows += rows - 1
            batch[queue.position] = TAKEN
            queue.position += 1
            transaction.succeeded(tup, None)
        self.table.call.active = False
        self.merging.metrics.more_executed += more_rows
        return queue.position - start

    def add(self, tup: Tuple) -> int:
        """Returns the number of rows that the tuple stands for, or 0 if it needs a call."""
        table, out, source, values = self.table, self.out, tup._source, tup._values
        width: i64 = 1 if out is None else out.width - 1  # of the key
        if source.number < self.merging.first_stream or len(source.fields) != width + 2:
            return 0
        key: Any = values[0] if width == 1 else values[:width]
        time = tup.time if source.timed else 0.0
        table.call.begin(key, time)  # state on disk reads ahead by the key of the call
        row = table.rows.find(key)
        if row is not None:  # as it was first stored. A sink also finds the same text faster than an equal one
            key = row.key if type(row.key) is str else without_pair_mark(row.key)
        total = values[width] if row is None or row.value is ABSENT else plus(row.value, values[width])
        if type(total) is not int and type(total) is not float and type(total) is not Decimal:
            return 0
        if out is None:
            assert self.finals is not None
            timer: object = (key, FINAL)
            if (row is None or not same(row.value, total)) and self.finals.rows.get(timer) is ABSENT:
                self.finals.put(timer, AT_END)
        elif out.routes:
            update: tuple[object, ...] = (key, total) if width == 1 else (*key, total)
            anchor = tup._anchor
            assert anchor is None or isinstance(anchor, Tree)
            self.transaction.emitter.route(out, update + (time,) if out.timed else update, anchor)
        else:
            out.emitted += 1
        table.store(key, row, total, True)
        rows: int = values[width + 1]
        return rows
