"""Combines the rows for a bolt with a `Combiner` in their sender, so that one tuple per key travels.

    emit ann 2, ben 1, ann 5        held: ann 7 of two rows, ben 1 of one row
    flush                           the tuples (ann, 7, 2) and (ben, 1, 1), which belong to the trees of all three rows

A row that cannot be combined travels as itself. So its bolt retries it, and makes it a dead letter of its own.
"""

from __future__ import annotations

from collections.abc import Callable
from decimal import Decimal
from math import inf
from typing import Any, Final

from mypy_extensions import i64, mypyc_attr

from rainband.acker.tree import Tree, anchor_of_all
from rainband.groupings.hashing import plain_key
from rainband.messaging.columns import surely_sendable
from rainband.messaging.values import check_value
from rainband.metrics.user import UserMetrics
from rainband.topology.combining import Combiner
from rainband.topology.tuples import Source, Tuple, make_tuple
from rainband.worker.flow.targets import Target

FEW_ROWS: Final = 64  # are sent in the pass in which they were emitted
ROW_S: Final = 25e-6  # each further row lets all wait so much longer, so nothing waits below 40,000 rows a second
HOLD_S: Final = 0.25
QUIET_S: Final = 0.005  # an idle worker waits no longer for more rows, because the spouts may be waiting for acks
HELD_MAX: Final = 1 << 16  # keys, and rows that are kept

COUNT: Final = 0
SUM: Final = 1
MEAN: Final = 2
MIN: Final = 3
MAX: Final = 4
CUSTOM: Final = 5
KINDS: Final = {"count": COUNT, "sum": SUM, "mean": MEAN, "min": MIN, "max": MAX, "custom": CUSTOM}


@mypyc_attr(acyclic=True)
class Partial:
    """The `value` that results from some `rows` of one key, and their latest event time."""

    def __init__(self, value: object) -> None:
        self.value: Any = value
        self.rows: i64 = 0
        self.time = -inf
        self.kept: list[Tuple] | None = None  # the rows themselves, if they may be needed again


class HeldPartials:
    """Decides when the partial results of one worker are sent. They stand for `rows` rows, in these `targets`."""

    def __init__(self) -> None:
        self.targets: list[CombiningTarget] = []
        self.rows: i64 = 0
        self.size: i64 = 0
        self.since = inf
        self.seen_rows: i64 = 0
        self.seen_at = 0.0

    def step(self, now: float, is_busy: bool) -> float:
        """Send them if they are due. Returns when to ask again."""
        if self.rows != self.seen_rows or is_busy:
            self.seen_rows, self.seen_at = self.rows, now
        self.since = min(self.since, now)
        due_at = min(self.since + min(HOLD_S, ROW_S * int(self.rows)), self.seen_at + QUIET_S)
        if now < due_at and self.rows > FEW_ROWS and self.size < HELD_MAX:
            return due_at
        self.flush()
        return inf

    def flush(self) -> None:
        targets, self.targets = self.targets, []
        self.rows = self.size = self.seen_rows = 0
        self.since = inf
        for target in targets:
            target.flush()


class CombiningTarget(Target):
    """Stands before the `real` target, for one stream of one sending task. The key of a row is at `positions`.

    Partial results have the source `partials`. `watch` gets the rows that they stand for while a tap is open, and
    `record` if a test kit observes the bolt.
    """

    def __init__(
        self,
        real: Target,
        held: HeldPartials,
        combiner: Combiner,
        rows: Source,
        partials: Source,
        positions: tuple[int, ...],
        pickle_types: frozenset[str],
    ) -> None:
        Target.__init__(self, real.task, 0, real.run_queue)
        self.real = real
        self.held = held
        self.kind: i64 = KINDS[combiner.kind]
        self.start: Any = combiner.start
        self.add: Any = combiner.add
        self.partials = partials
        self.positions = positions
        self.key_position: i64 = positions[0] if len(positions) == 1 else -1
        self.value_position: i64 = rows.index[combiner.field] if combiner.field else -1
        self.pickle_types = pickle_types
        self.by_key: dict[object, Partial] = {}
        self.trees: list[Tree] = []  # each is held once
        self.last_tree: Tree | None = None
        self.is_listed = False
        self.watch: Callable[[list[Tuple]], object] | None = None
        self.record: Callable[[list[Tuple]], object] | None = None

    def deliver(self, row: tuple[object, ...], source: Source, anchor: Tree | None, credited: bool) -> None:
        key = row[self.key_position] if self.key_position >= 0 else tuple([row[at] for at in self.positions])
        if type(key) is not str:
            key = plain_key(key)
        known = self.by_key.get(key)
        partial = self.with_row(known, row, source)
        if partial is None:
            if known is not None and self.kind == CUSTOM:  # `add` may have changed it before it raised
                self.send_rows(self.by_key.pop(key), anchor_of_all(self.trees))
            self.real.deliver(row, source, anchor, credited)
            return
        held = self.held
        if known is None:
            self.by_key[key] = partial
            held.size += 1
            if not self.is_listed:
                self.is_listed = True
                held.targets.append(self)
        partial.rows += 1
        held.rows += 1
        if source.timed:
            time = row[-1]
            assert isinstance(time, float)
            partial.time = max(partial.time, time)
        if anchor is not self.last_tree and anchor is not None:
            self.last_tree = anchor
            anchor.count += 1
            self.trees.append(anchor)
        if self.kind == CUSTOM or self.watch is not None or self.record is not None:
            if partial.kept is None:
                partial.kept = []
            partial.kept.append(make_tuple(row, source, None))
            held.size += 1

    def with_row(self, partial: Partial | None, row: tuple[object, ...], source: Source) -> Partial | None:
        """The partial result after adding a row to it, or None if the row cannot be added."""
        kind = self.kind
        if kind == COUNT:
            return Partial(None) if partial is None else partial
        try:
            if kind == CUSTOM:
                if partial is None:
                    partial = Partial(self.start())
                partial.value = self.add(partial.value, make_tuple(row, source, None))
                return partial
            # Only numbers are sure to merge with the total that the bolt has, which is unknown here.
            value: Any = row[self.value_position]
            of = type(value)
            if of is not int and of is not bool and ((of is not float and of is not Decimal) or value != value):
                return None
            if partial is None:
                return Partial(value)
            if kind == SUM or kind == MEAN:
                partial.value = partial.value + value
            elif value < partial.value if kind == MIN else value > partial.value:
                partial.value = value
        except BaseException:
            return None
        return partial

    def flush(self) -> None:
        """Send the partial results, and release the trees of their rows."""
        by_key, trees = self.by_key, self.trees
        self.by_key, self.trees, self.last_tree, self.is_listed = {}, [], None, False
        anchor = anchor_of_all(trees)
        if anchor is not None:
            anchor.count += 1
            trees = [*trees, anchor]
        kind, timed = self.kind, self.partials.timed
        seen: list[Tuple] = []
        for key, partial in by_key.items():
            rows: object = int(partial.rows)
            value = rows if kind == COUNT else (partial.value, rows) if kind == MEAN else partial.value
            if kind == CUSTOM and not surely_sendable(value) and check_value(value, self.pickle_types) is not None:
                self.send_rows(partial, anchor)
                continue
            if partial.kept is not None:
                seen += partial.kept
            row: tuple[object, ...]
            if self.key_position >= 0:
                row = (key, value, rows)
            else:
                assert isinstance(key, tuple)
                row = (*key, value, rows)
            self.real.deliver((*row, partial.time) if timed else row, self.partials, anchor, True)
        for tree in trees:
            self.run_queue.release(tree)
        for observer in (self.watch, self.record):
            if observer is not None and seen:
                observer(seen)

    def send_rows(self, partial: Partial, anchor: Tree | None) -> None:
        """Send the rows of a partial result in its place."""
        for tup in partial.kept or []:
            self.real.deliver(tup._values, tup._source, anchor, True)


class Merging:
    """Calls a bolt for rows, and its Combiner for partial results, whose streams are numbered from `first_stream`."""

    def __init__(
        self, execute_row: Callable[[Tuple], object], combiner: Combiner, first_stream: int, metrics: UserMetrics
    ) -> None:
        self.execute_row = execute_row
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
