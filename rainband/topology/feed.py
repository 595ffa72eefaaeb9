"""`Feed`: how a spout that reads partitions in batches talks to the engine. `SourceSpout` is built on it."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from math import inf
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, Protocol

from rainband.durations import Seconds

if TYPE_CHECKING:
    from rainband.topology.context import TopologyContext


class SourceBatch(NamedTuple):
    """Records from one partition. For each record, `rows` holds a tuple to emit, an error to dead-letter, or None.

    `times` holds their event times, and `ids` generates their message ids. `raw`, `origin` and `state` take a record's
    index and return the details for its dead letter. If the tuples carry tables, `more_rows` is the number of rows in
    excess of the number of tuples. `letter_id` returns the message id of a dead letter, by default its origin.
    """

    partition: str
    rows: list[Any]
    times: Sequence[float | None] | None = None
    ids: Callable[[], Sequence[object]] | None = None
    raw: Callable[[int], object] = str
    origin: Callable[[int], str] = str
    state: Callable[[int], object] | None = None
    more_rows: int = 0
    letter_id: Callable[[int], object] | None = None


class Wakeup(NamedTuple):
    """When an idle reader should be read again, in addition to after a call to `SourceContext.wake`.

    `readable` is a file descriptor, such as a socket's `fileno()`, that becomes readable when records arrive. `at` is a
    time on the `SourceContext.now` clock.
    """

    readable: int | None = None
    at: float = inf


class Feed(Protocol):
    """Returned by `TopologyContext.feed`. Use it only in the spout's callbacks. The position must be a flat dict."""

    context: TopologyContext
    """That of the task now. A spout without a position outlives its first."""
    deploy: str
    """Another text after each submit or replace."""
    safe: int
    """The number of the last batch that will never have to be read again."""
    is_drained: bool
    """False from a call of `drain` until what it waits for has happened."""
    checkpoint_pace: tuple[float, float] | None
    """While checkpoints may come faster than their interval: when the last one began, and how many seconds after that
    the next one begins if results are waiting."""
    has_own_batches: bool
    """Set it if the source collects rows by itself. Then the spout is called whenever it asks, and does not gather."""
    notes: dict[str, Any]
    """Stored with the position, without being part of it."""
    stored_notes: dict[str, Any]
    """Those that were stored with the position that `seek` gets."""
    heard: Mapping[int, Mapping[str, Any]]
    """What each task of this spout, also this one, has last said with `tell`."""

    def now(self) -> float:
        """Monotonic seconds, which are virtual in tests."""

    def wall(self) -> float:
        """Seconds since 1970. In tests, this is virtual time."""

    def results_written(self) -> Literal["at once", "paced", "each interval"]:
        """When this spout's results can be written at the earliest: on arrival, at a fast checkpoint, or at the
        interval.
        """

    def room(self) -> int:
        """The maximum number of records for the next batch."""

    def send(self, batch: SourceBatch) -> int:
        """Emit the valid rows and dead-letter the rest. Returns the batch number."""

    def sleep(self, wakeups: Callable[[], list[Wakeup] | None]) -> None:
        """Signal that the source has no records at the moment.

        Unless the spout is about to be called again anyway, `wakeups` is called to find out what it is waiting for. If
        that returns None, the spout is polled. The spout is also called after each `tend`.
        """

    def wake(self, at_once: bool = False) -> None:
        """Have the spout called soon, or `at_once`. This is the only method that is safe to call from any thread."""

    def moved(self) -> None:
        """Signal that the position has changed without a batch."""

    def hurry(self) -> None:
        """Request an early checkpoint, because the source is waiting for the rows it sent to become safe."""

    def note_collected(self, seconds: Seconds) -> None:
        """Report how long the source has held the oldest row of its next batch. This counts toward the sinks' delay."""

    def drain(self) -> None:
        """Ask to be called again, with `is_drained` set, once the bolts have executed everything this task has sent.

        That includes anything sent later in the current call, and tuples restored after a restart.
        """

    def expect(self, partition: str, time: float | None = None) -> None:
        """Make the watermark wait for a partition. `time` is the event time of its next row, if known."""

    def forget(self, partition: str) -> None:
        """Stop the watermark from waiting for a partition that has ended."""

    def is_ahead(self, partition: str) -> bool:
        """Whether a partition is so far ahead in event time that it should not be read now."""

    def time_of(self, partition: str) -> float:
        """How far a partition has advanced in event time, or -inf."""

    def tell(self, news: Mapping[str, Any]) -> None:
        """Broadcast these plain values to all tasks of this spout, repeatedly, until the next call."""

    def report(self, error: BaseException) -> None:
        """Record an error."""
