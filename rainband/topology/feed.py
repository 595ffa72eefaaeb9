"""`Feed`: how a spout that reads partitions in batches talks to the engine. `SourceSpout` is built on it."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from math import inf
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, Protocol

from rainband.durations import Seconds

if TYPE_CHECKING:
    from rainband.topology.context import TopologyContext


class SourceBatch(NamedTuple):
    """Records of one partition. For each, `rows` has a tuple to emit, an error for a dead letter, or None.

    `times` are their event times, and `ids` makes their message ids. `raw`, `origin` and `state` take the index of a
    record, and give what its dead letter says. If tuples carry tables, these have `more_rows` than there are tuples.
    """

    partition: str
    rows: list[Any]
    times: Sequence[float | None] | None = None
    ids: Callable[[], Sequence[object]] | None = None
    raw: Callable[[int], object] = str
    origin: Callable[[int], str] = str
    state: Callable[[int], object] | None = None
    more_rows: int = 0


class Wakeup(NamedTuple):
    """When a reader that has no records wants to be read again, besides after a call of `SourceContext.wake`.

    `readable` is a file descriptor, such as the `fileno()` of a socket, that becomes readable when records arrive.
    `at` is a time of `SourceContext.now`.
    """

    readable: int | None = None
    at: float = inf


class Feed(Protocol):
    """From `TopologyContext.feed`. Use it in the spout's callbacks only. The spout's position must be a flat dict."""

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
        """Seconds since 1970, which are virtual in tests."""

    def results_written(self) -> Literal["at once", "paced", "each interval"]:
        """How soon at best a sink writes this spout's results: at least once, at a fast pace, or at the interval."""

    def room(self) -> int:
        """How many records the next batch should have at most."""

    def send(self, batch: SourceBatch) -> int:
        """Emit the rows, and give up the others. Returns the number of the batch."""

    def sleep(self, wakeups: Callable[[], list[Wakeup] | None]) -> None:
        """Say that the source has nothing now. Unless the spout is soon called again anyway, `wakeups` is asked what
        it waits for. If that returns None, it is polled. It is also called after each `tend`.
        """

    def wake(self, at_once: bool = False) -> None:
        """Have the spout called soon, or `at_once`. Only this may be called from any thread."""

    def moved(self) -> None:
        """Say that the position has changed without a batch."""

    def hurry(self) -> None:
        """Ask for a checkpoint before its interval is over, because the source waits for what was sent to be safe."""

    def note_collected(self, seconds: Seconds) -> None:
        """Say for how long the source has held the oldest row that it sends next. It counts in the delay of sinks."""

    def drain(self) -> None:
        """Ask to be called again, with `is_drained` set, once the bolts have executed all that this task has sent.

        That includes what the present call still sends, and the tuples that a restart has brought back.
        """

    def expect(self, partition: str, time: float | None = None) -> None:
        """Let event time wait for a partition, whose next row has this `time` if that is known."""

    def forget(self, partition: str) -> None:
        """Let it no longer wait, because the partition has ended."""

    def is_ahead(self, partition: str) -> bool:
        """Whether a partition is so far ahead in event time that it should not be read now."""

    def time_of(self, partition: str) -> float:
        """How far a partition has come in event time, or -inf."""

    def tell(self, news: Mapping[str, Any]) -> None:
        """Tell all tasks of this spout these plain values, again and again, until the next call."""

    def report(self, error: BaseException) -> None:
        """Record an error."""
