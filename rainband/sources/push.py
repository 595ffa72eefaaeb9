"""`PushSource`, to which a program passes rows for a job in its own process."""

from __future__ import annotations

import asyncio
import secrets
import threading
from collections.abc import Callable, Collection, Generator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, override
from weakref import WeakValueDictionary

from rainband import EventTime, TopologyContext, Tuple, UsageError, Wakeup
from rainband.formats import Decoder, Fields
from rainband.sources.built_in import BuiltInSource
from rainband.sources.contract import Block, Reader, SourceContext
from rainband.sources.iterables import AsTheyAre
from rainband.sources.spout import Model, SourceSpout
from rainband.topology.traits.divisions import ONE_PARTITION

LOOK_S = 0.01
UNREAD_S = 30.0  # after which `put` stops waiting for a job to start
ONLY_HERE = "a PushSource works only in the process that created it, in a LocalCluster without processes"
USE_WEBHOOK = "On a cluster, send the rows to a WebhookSpout"
BUFFERS: WeakValueDictionary[str, Buffer] = WeakValueDictionary()


class PushSource(SourceSpout[Model]):
    """Emits the rows that your program passes to `put`, from any thread or coroutine. It cannot run on a cluster.

    With `outputs` or `of`, a row is a dict, a model or a sequence of values. Otherwise, the whole row is emitted in the
    field `value`. `event_time` works as in `SourceSpout`, and `size` limits the number of unread rows. Rows are kept
    until they are safe, so they survive a deploy or the loss of a worker. Closing the LocalCluster finishes processing
    them, but if this process crashes, the rows since the last checkpoint are lost.
    """

    _is_in_memory = True  # so `run_topology` lets it run
    not_on_cluster = ONLY_HERE, USE_WEBHOOK
    """The error message and the fix that `submit` shows if the topology is sent to a cluster."""

    def __init__(
        self,
        *,
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        event_time: str | EventTime | Callable[..., object] | None = None,
        size: int = 1000,
    ) -> None:
        if type(size) is not int or size < 1:
            raise UsageError(f"PushSource: size is {size!r:.80}", "Pass the maximum number of buffered rows")
        self.buffer = Buffer(size)
        self.is_whole = not outputs and of is None
        super().__init__(Pushed(self.buffer), outputs=("value",) if self.is_whole else outputs, of=of)
        if event_time is not None:
            self._set_event_time(event_time)

    def _set_event_time(self, event_time: Any) -> None:
        self.event_time = partial(_time_of, event_time) if self.is_whole and not callable(event_time) else event_time

    @override
    def _element_of(self, row: Tuple) -> Any:
        return row[0] if self.is_whole else super()._element_of(row)

    def put(self, row: Any) -> Room:
        """Pass `row` to the job, blocking while more than `size` rows are unread. In a coroutine, `await` it.

        Raises UsageError if called after `end`, or after waiting 30 s with no job running.
        """
        return self.buffer.put(row)

    @property
    @override
    def _pushed_rows(self) -> Buffer:
        return self.buffer

    def end(self) -> None:
        """Signal the end of the input. The job then drains, and its last windows close."""
        self.buffer.has_ended = True
        self.buffer.wake_job(at_once=True)

    def close(self) -> None:
        """End the input, like `end`. The runtime also calls this on a task's copy, to release it when the task ends."""
        super().close() if vars(self).get("is_open") else self.end()

    def open(self, context: TopologyContext) -> None:
        self.is_open = True
        super().open(context)

    def source_context(self, task: TopologyContext, without: Collection[str] = ()) -> SourceContext:
        context = super().source_context(task, without)
        decoder: Decoder = AsTheyAre(Fields(("value",))) if self.is_whole else context.decoder
        return replace(context, decoder=decoder)


def _time_of(how: str | EventTime, values: Sequence[Any], stream: str) -> object:
    how, row = EventTime(how) if isinstance(how, str) else how, values[0]
    return how.seconds(row[how.field] if isinstance(row, dict) else getattr(row, how.field))


class Buffer:
    """The `rows` that are not safe yet. Rows are numbered: the first is `safe`, and the job has read up to `read`.

    All copies of the spout in this process share it.
    """

    def __init__(self, size: int) -> None:
        self.size = size
        self.name = secrets.token_hex(8)
        self.rows: list[Any] = []
        self.safe = self.read = self.unawaited = 0
        self.has_ended = False
        self.changed = threading.Condition()
        self.job = ""
        self.job_thread: int | None = None
        self.wake: Callable[[bool], None] | None = None
        BUFFERS[self.name] = self

    def __reduce__(self) -> tuple[object, ...]:
        return _buffer_named, (self.name,)

    @property
    def end(self) -> int:
        return self.safe + len(self.rows)

    def wake_job(self, at_once: bool) -> None:
        if (wake := self.wake) is not None:
            wake(at_once)

    def put(self, row: Any) -> Room:
        with self.changed:
            if self.has_ended:
                raise UsageError("put() was called on a PushSource that has ended")
            self.rows.append(row)
            self.unawaited += 1
            room = Room(self, self.end)
            self.wake_job(at_once=2 * (self.end - self.read) >= self.size)
            # A loop must not be blocked, unless its code does not await, as in the cell of a notebook.
            if asyncio._get_running_loop() is None or self.unawaited > self.size + 1:
                while room.is_lacking():
                    self.changed.wait(LOOK_S)
        return room


def _buffer_named(name: str) -> Buffer:
    if (buffer := BUFFERS.get(name)) is None:
        raise UsageError(ONLY_HERE, USE_WEBHOOK)
    return buffer


class Room:
    """What `put` returns. To await it is to wait until the job has come near enough to its row."""

    def __init__(self, buffer: Buffer, end: int) -> None:
        self.buffer = buffer
        self.end = end
        self.unread_s = 0.0

    def is_lacking(self) -> bool:
        """Called every LOOK_S. The job's own thread, as under a virtual clock, would wait for itself."""
        buffer = self.buffer
        if self.end - buffer.read <= buffer.size or buffer.job_thread == threading.get_ident():
            return False
        self.unread_s = 0.0 if buffer.job else self.unread_s + LOOK_S
        if self.unread_s > UNREAD_S:
            raise UsageError("no job is reading this PushSource, and it is full", "Submit the topology first")
        return True

    def __await__(self) -> Generator[Any]:
        self.buffer.unawaited = 0
        while self.is_lacking():
            yield from asyncio.sleep(LOOK_S).__await__()

    def _ipython_display_(self) -> None:
        """A notebook shows nothing for `put`."""


class Pushed(BuiltInSource):
    ends = True
    delivery_guarantee = "each row counts exactly once, unless the program crashes before the next checkpoint"
    _division = ONE_PARTITION

    def __init__(self, buffer: Buffer) -> None:
        self.buffer = buffer

    def reads_from(self) -> dict[str, str]:
        return {"system": "this program"}

    def open(self, partition: str, position: Any) -> Reader:
        buffer, job = self.buffer, self.context.task.topology
        if buffer.job not in ("", job):
            raise UsageError(f"the topology {buffer.job} reads this PushSource", "Give each topology its own")
        with buffer.changed:
            # A position from an earlier run of the program says nothing about these rows.
            buffer.read = max(buffer.safe, position[1] if position and position[0] == buffer.name else 0)
            buffer.job, buffer.job_thread = job, threading.get_ident()
            buffer.wake = self.context.wake
        return PushReader(buffer, self.context.decoder)


class PushReader(Reader):
    def __init__(self, buffer: Buffer, decoder: Decoder) -> None:
        self.buffer = buffer
        self.decoder = decoder
        self.position = (buffer.name, buffer.read)

    def read(self, limit: int) -> Block:
        buffer = self.buffer
        with buffer.changed:
            first = buffer.read
            rows = buffer.rows[first - buffer.safe : first - buffer.safe + limit]
            buffer.read += len(rows)
            self.position, self.ended = (buffer.name, buffer.read), buffer.has_ended and buffer.read == buffer.end
            if rows:
                buffer.changed.notify_all()
        return Block(rows, self.decoder.decode, lambda index: f"row {first + index}")

    def wakeup(self) -> Wakeup:
        return Wakeup()

    def lag(self) -> int:
        return self.buffer.end - self.buffer.read

    def commit(self, position: Any) -> None:
        buffer = self.buffer
        with buffer.changed:
            if position[0] == buffer.name and position[1] > buffer.safe:
                del buffer.rows[: position[1] - buffer.safe]
                buffer.safe = position[1]

    def close(self) -> None:
        self.buffer.job, self.buffer.job_thread, self.buffer.wake = "", None, None
