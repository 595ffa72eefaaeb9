"""The tuples that a ManualBolt in a stateful topology has not acked, their size and timeouts. Pure."""

from __future__ import annotations

from typing import Final

from mypy_extensions import i64, mypyc_attr

from rainband.acker.tree import Tree
from rainband.topology.tuples import Tuple, make_tuple
from rainband.worker.failures.retries import FailedWork
from rainband.worker.flow.bulk import Bulk

NOBODY: Final = -1
NEVER: Final = float("inf")
SCANS_PER_TIMEOUT: Final = 30  # at most, because each looks at all tuples
TUPLE_BYTES: Final = 256  # that each held tuple counts, besides its texts and nested values
WATCHED_BYTES: Final = 16 << 10  # after a row with nested values of this size, the following ones are all weighed


def anchor_tree(tup: Tuple) -> Tree | None:
    tree = tup._anchor
    assert tree is None or isinstance(tree, Tree)
    return tree


@mypyc_attr(acyclic=True)
class HeldTuple:
    """A tuple from its first call to its ack or dead letter. `tup` is as it arrived, since the bolt only gets copies.

    `number` is that of its current delivery, and `emitted_by` that of the one whose emits count.
    """

    def __init__(self, tup: Tuple) -> None:
        self.tup = tup
        self.number: i64 = 0
        self.emitted_by: i64 = NOBODY
        self.retry: FailedWork | None = None
        self.is_finished = False
        self.has_timed_out = False
        self.serial: i64 = 0  # among those of its task, once it has outlasted a call
        self.bytes: i64 = 0  # likewise
        self.since = 0.0
        self.deadline = NEVER

    def make_copy(self) -> Tuple:
        """Return the tuple to pass to the bolt."""
        return make_tuple(self.tup._values, self.tup._source, Delivery(self))


@mypyc_attr(acyclic=True)
class Delivery:
    """The anchor of one copy of a held tuple. The bolt may still have a copy that has timed out, or whose call raised.

    `acked` is that copy, from its ack to the end of the call.
    """

    def __init__(self, held: HeldTuple) -> None:
        self.held = held
        self.number: i64 = held.number
        self.acked: Tuple | None = None

    @property
    def is_current(self) -> bool:
        return self.number == self.held.number and not self.held.is_finished

    @property
    def is_repeat(self) -> bool:
        """Whether the bolt has emitted the tuple's results for another copy."""
        return self.held.emitted_by != NOBODY and self.held.emitted_by != self.number


class DeliveryStack:
    """The first `size` of `slots`. The list never shrinks, because emptying it after each call would be slow."""

    def __init__(self) -> None:
        self.slots: list[Delivery | None] = []
        self.size: i64 = 0

    def push(self, delivery: Delivery) -> None:
        if self.size < len(self.slots):
            self.slots[self.size] = delivery
        else:
            self.slots.append(delivery)
        self.size += 1

    def pop(self) -> Delivery:
        self.size -= 1
        delivery = self.slots[self.size]
        assert delivery is not None
        self.slots[self.size] = None
        return delivery

    def clear(self) -> None:
        while self.size > 0:
            self.pop()

    def to_list(self) -> list[Delivery]:
        return [delivery for delivery in self.slots if delivery is not None]

    def list_trees(self) -> list[Tree]:
        """The trees of its tuples, without immediate repeats."""
        trees: list[Tree] = []
        for delivery in self.slots[: self.size]:
            tree = None if delivery is None else anchor_tree(delivery.held.tup)
            if tree is not None and (not trees or trees[-1] is not tree):
                trees.append(tree)
        return trees


class HeldTuples:
    """The `unfinished` tuples of a task in their order of arrival, including those that wait for a retry.

    Deadlines are on a clock of their own. It stands still while the bolt cannot make progress, and advances by at most
    `step_max_s` at once, so that a blocked worker does not use up the timeouts.
    """

    def __init__(self, timeout_s: float, step_max_s: float, bytes_max: i64, now: float) -> None:
        self.timeout_s = timeout_s
        self.step_max_s = step_max_s
        self.unfinished: dict[HeldTuple, None] = {}
        self.added: i64 = 0
        self.bytes: i64 = 0
        self.bytes_max = bytes_max
        self.nested_rows = Bulk()
        self.nested_rows.bulky = WATCHED_BYTES
        self.clock = 0.0
        self.advanced_at = now
        self.scan_at = NEVER

    def add(self, held: HeldTuple, now: float) -> None:
        if held.serial == 0:
            self.added += 1
            held.serial = self.added
            held.since = now
            held.bytes = TUPLE_BYTES + self.weigh(held.tup._values)
            self.bytes += held.bytes
            self.unfinished[held] = None

    def weigh(self, row: tuple[object, ...]) -> i64:
        """Estimate the bytes of a row. Texts always count, but nested values are slow to weigh, so they are sampled."""
        text_bytes: i64 = 0
        is_flat = True
        for value in row:
            if isinstance(value, str):
                text_bytes += len(value)
            elif isinstance(value, bytes):
                text_bytes += len(value)
            elif type(value) is not int and type(value) is not float and type(value) is not bool and value is not None:
                is_flat = False
        if is_flat:
            return text_bytes
        self.nested_rows.weigh(row)
        return max(text_bytes, self.nested_rows.row_bytes)

    def finish(self, held: HeldTuple) -> None:
        held.is_finished = True
        if held.serial != 0:
            del self.unfinished[held]
            self.bytes -= held.bytes

    @property
    def is_full(self) -> bool:
        return self.bytes >= self.bytes_max

    def split(self, part_bytes: i64) -> list[list[Tuple]]:
        """All unfinished tuples, oldest first, in parts of about that size."""
        parts: list[list[Tuple]] = []
        part: list[Tuple] = []
        room: i64 = 0
        for held in self.unfinished:
            if room <= 0:
                part = []
                parts.append(part)
                room = part_bytes
            part.append(held.tup)
            room -= held.bytes
        return parts

    def deadline_from(self, now: float) -> float:
        """The deadline of a timeout that begins now."""
        return self.clock + min(now - self.advanced_at, self.step_max_s) + self.timeout_s

    def restart_timeout(self, held: HeldTuple, now: float) -> None:
        held.deadline = self.deadline_from(now)
        self.scan_at = min(self.scan_at, held.deadline)

    def advance(self, now: float, is_running: bool) -> None:
        if is_running:
            self.clock += min(now - self.advanced_at, self.step_max_s)
        self.advanced_at = now

    @property
    def due_at(self) -> float:
        """When a tuple may time out, if the clock keeps running."""
        return self.advanced_at + self.scan_at - self.clock

    def find_expired(self, limit: int) -> list[HeldTuple]:
        """Return up to `limit` tuples that have timed out, oldest first."""
        expired: list[HeldTuple] = []
        if self.clock < self.scan_at:
            return expired
        next_deadline = NEVER
        for held in self.unfinished:
            if held.deadline > self.clock:
                next_deadline = min(next_deadline, held.deadline)
            elif len(expired) < limit:
                expired.append(held)
            else:
                return expired
        self.scan_at = max(next_deadline, self.clock + self.timeout_s / SCANS_PER_TIMEOUT)
        return expired
