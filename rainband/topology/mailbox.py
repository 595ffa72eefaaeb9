"""`Mailbox`: how threads and callbacks of other libraries reach a task, whose own code runs on the worker's loop."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from rainband.errors import EmitRefused

if TYPE_CHECKING:
    from rainband.topology.context import TopologyContext
    from rainband.topology.tuples import Tuple

T = TypeVar("T")
Mail = tuple[Callable[..., object], tuple[Any, ...], bool]
"""A function, its arguments, and whether it is a new row, for which a spout needs room."""


class Recipient(Protocol):
    """The worker's side of a mailbox."""

    context: TopologyContext
    instance: Any

    def wake(self) -> None: ...

    def room(self) -> int: ...

    def count_unread(self, change: int) -> None: ...


class Mailbox:
    """A thread-safe queue through which other threads emit, ack and fail. `TopologyContext.mailbox` returns it.

    Any thread may submit work at any time, and the task runs it in order. Other threads block while the mailbox is
    full, which applies backpressure to them. Once the task has ended, the mailbox is `closed` and they get EmitRefused.
    Errors raised by the work are recorded as the task's errors.
    """

    def __init__(self, recipient: Recipient, size: int) -> None:
        self.closed = False
        self._recipient = recipient
        self._size = size
        self._mail: deque[Mail] = deque()
        self._changed = threading.Condition()
        self._loop = threading.get_ident()
        self._has_woken = False
        self._is_sealed = False  # its spout is about to move, so new rows must wait outside

    @property
    def context(self) -> TopologyContext:
        """The task's current context. In a stateful topology, a spout outlives its first context."""
        return self._recipient.context

    def emit(self, values: Sequence[object] | Mapping[str, object], **options: Any) -> None:
        """Emit `values` on behalf of the component. `options` are those of its `emit`.

        A spout's row waits here while the spout is paused or has too many pending tuples. Before a deploy or a
        rebalance, the waiting rows are emitted, and this call blocks.
        """
        self._put((self._emit, (values, options), True))

    def ack(self, tup: Tuple) -> None:
        """Ack the tuple on behalf of the bolt."""
        self.call(self._recipient.instance.ack, tup)

    def fail(self, tup: Tuple) -> None:
        """Fail the tuple on behalf of the bolt."""
        self.call(self._recipient.instance.fail, tup)

    def finish(self) -> None:
        """Call the spout's `finish`, to signal that it will emit no new rows."""
        self.call(lambda: self._recipient.instance.finish())

    def call(self, function: Callable[..., object], *arguments: Any, needs_room: bool = False) -> None:
        """Have the task run `function(*arguments)`, which may emit and ack. With `needs_room`, it waits like a row."""
        self._put((function, arguments, needs_room))

    def ask(self, function: Callable[..., T], *arguments: Any, needs_room: bool = False) -> T | None:
        """Have the task run `function(*arguments)`, and wait for the result, which is None after an error.

        `needs_room` works as in `call`. Only other threads can use this, because a task cannot wait for itself.
        """
        if threading.get_ident() == self._loop:
            raise EmitRefused("a task cannot wait for its own mailbox", "Use call() in callbacks")
        results: list[T | None] = []

        def answer() -> None:
            try:
                results.append(function(*arguments))
            finally:
                results.append(None)

        self._put((answer, (), needs_room))
        self._wait_until(lambda: bool(results))
        return results[0]

    def room(self) -> int:
        """Return how many more rows may be pending, or 0 while paused or throttled. For a spout's callbacks."""
        return self._recipient.room()

    def count_unread(self, change: int) -> None:
        """Add `change` to the number of tuples that the bolt has handed off and its receiver has not read yet.

        Call it in the bolt's callbacks. The bolt receives no input while `max_in_flight` tuples are unread, and the
        topology is not drained while any are.
        """
        self._recipient.count_unread(change)

    def _emit(self, values: Sequence[object], options: dict[str, Any]) -> None:
        instance = self._recipient.instance
        try:
            instance.emit(values, **options)
        except Exception:
            # The sender does not hear of the error, and would ack them.
            anchors = options.get("anchors", ())
            for tup in anchors if isinstance(anchors, (list, tuple, set)) else [anchors]:
                instance.fail(tup)
            raise

    def _put(self, mail: Mail) -> None:
        is_row = mail[2]
        must_wait = len(self._mail) >= self._size or self.closed or (is_row and self._is_sealed)
        if must_wait and threading.get_ident() != self._loop:
            self._wait_until(lambda: len(self._mail) <= self._size // 2 and not (is_row and self._is_sealed))
        self._mail.append(mail)
        if not self._has_woken:
            self._has_woken = True
            self._recipient.wake()

    def _wait_until(self, is_true: Callable[[], bool]) -> None:
        with self._changed:
            self._changed.wait_for(lambda: self.closed or is_true())
        if self.closed:
            raise EmitRefused(f"the task of '{self.context.component}' has ended", "Stop its threads when it closes")

    def _seal(self, is_sealed: bool) -> None:
        self._is_sealed = is_sealed
        self._notify()

    def _notify(self) -> None:
        with self._changed:
            self._changed.notify_all()
