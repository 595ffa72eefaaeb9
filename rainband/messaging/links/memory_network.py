"""The network between workers in one process, for LocalCluster and tests. It can delay and lose frames on request."""

from __future__ import annotations

import heapq
import select
import weakref
from collections import deque
from collections.abc import Callable, Sequence

from rainband.messaging.links.network import RECEIVE_LIMIT
from rainband.messaging.zeromq.sockets import WakeUp, poll_ms

# (source, target, frame) -> the delay in seconds of each copy that arrives; an empty sequence loses the frame.
Fate = Callable[[str, str, bytes], Sequence[float]]


class MemoryHub:
    """Replaces the network between the workers of one process. `fate` decides what happens to each frame.

    Without `fate` every frame arrives at once. Delayed frames arrive when `advance` reaches their time.
    """

    def __init__(self, fate: Fate | None = None, now: float = 0.0) -> None:
        self.fate = fate
        self.now = now
        self._queues: dict[str, deque[bytes]] = {}
        self._delayed: list[tuple[float, int, str, bytes]] = []
        self._serial = 0
        self._is_woken = False
        self._is_waiting = False
        self._bell: WakeUp | None = None  # made by the first `wait`, which a virtual clock never calls
        self._poll = select.poll()
        self._registered: list[int] = []

    def network(self, address: str) -> MemoryNetwork:
        """The network of a new process at `address`, which replaces an earlier process there."""
        self._queues[address] = deque()
        return MemoryNetwork(self, address, self._queues[address])

    def send(self, source: str, target: str, frame: bytes) -> bool:
        """Send a frame. Returns False if there is no process at `target`."""
        queue = self._queues.get(target)
        if queue is None:
            return False
        if self.fate is None:
            queue.append(frame)
        else:
            for delay_s in self.fate(source, target, frame):
                if delay_s <= 0.0:
                    queue.append(frame)
                else:
                    self._serial += 1
                    heapq.heappush(self._delayed, (self.now + delay_s, self._serial, target, frame))
        self.wake()
        return True

    def advance(self, now: float) -> float:
        """Deliver all frames that are due at `now`. Returns when the next one is due, or inf."""
        self.now = now
        while self._delayed and self._delayed[0][0] <= now:
            _, _, target, frame = heapq.heappop(self._delayed)
            queue = self._queues.get(target)
            if queue is not None:
                queue.append(frame)
        return self._delayed[0][0] if self._delayed else float("inf")

    def remove(self, address: str, queue: deque[bytes]) -> None:
        """Remove the process that owns `queue` from `address`."""
        if self._queues.get(address) is queue:
            del self._queues[address]

    @property
    def idle(self) -> bool:
        """Whether no frame is in transit or waiting to be received."""
        return not self._delayed and not any(self._queues.values())

    def wake(self) -> None:
        if not self._is_woken:
            self._is_woken = True
            # `wait` sets `_is_waiting` before it reads `_is_woken`, so it either skips its poll or gets this ring.
            if self._is_waiting and self._bell is not None:
                self._bell.ring()

    def wait(self, timeout_s: float, descriptors: Sequence[int] = ()) -> None:
        """Return when a frame has been sent to any process, when `wake` is called, when one of `descriptors` is
        readable, or after `timeout_s`.
        """
        if self._bell is None:
            self._bell = WakeUp()
            # Not earlier, because the threads of sources may ring it as long as they exist.
            weakref.finalize(self, self._bell.close).atexit = False
        bell = self._bell.descriptor
        if (wanted := [bell, *descriptors]) != self._registered:
            self._poll, self._registered = select.poll(), wanted
            for descriptor in wanted:
                self._poll.register(descriptor, select.POLLIN)
        self._is_waiting = True
        if not self._is_woken:
            for descriptor, _ in self._poll.poll(poll_ms(timeout_s)):
                if descriptor == bell:
                    self._bell.clear()
        self._is_waiting = self._is_woken = False


class MemoryNetwork:
    """The connection of one process to a MemoryHub."""

    def __init__(self, hub: MemoryHub, address: str, queue: deque[bytes]) -> None:
        self.address = address
        self._hub = hub
        self._queue = queue
        self._closed = False

    def send(self, address: str, frame: bytes) -> bool:
        return not self._closed and self._hub.send(self.address, address, frame)

    def receive(self, limit: int = RECEIVE_LIMIT) -> list[bytes]:
        queue = self._queue
        return [queue.popleft() for _ in range(min(limit, len(queue)))] if queue else []

    def wait(self, timeout_s: float) -> None:
        if not self._queue:
            self._hub.wait(timeout_s)

    def wake(self) -> None:
        self._hub.wake()

    def close(self) -> None:
        if not self._closed:
            self._closed = True
            self._hub.remove(self.address, self._queue)
            self._queue.clear()
