"""Tracks the messages that a task holds, and decides which to receive, renew, delete and release. Pure."""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Collection, Iterable, Sequence
from itertools import chain, takewhile
from typing import Any

from rainband.sources.leased.queue import Message

HELD_BYTES_MAX = 32 << 20
DOUBTFUL_MAX = 50_000


class Lease:
    """A held message. `open_rows` counts its rows that have not been acked, and the group `blocks` waits for it.

    It `is_doubtful` if its receipt may no longer delete it, because of an outage.
    """

    __slots__ = ("blocks", "is_doubtful", "key", "message", "open_rows", "renew_at")

    def __init__(self, message: Message, renew_at: float) -> None:
        self.key = message[:2]  # with the body, because a server that has lost its data may use an id again
        self.message = message
        self.renew_at = renew_at
        self.open_rows = 1
        self.blocks = ""
        self.is_doubtful = False

    @property
    def fingerprint(self) -> tuple[str, int]:
        """Like `key`, without keeping the body alive. The timestamp tells apart equal messages with a reused id."""
        timestamp = (self.message.metadata or {}).get("timestamp")
        return self.message.id, hash((self.message.body, str(timestamp)))


class Ledger:
    """The leases of one task. Each one in `held` is also in `queued`, `unread`, `emitted` or `processed`.

    `emitted` has them by number, and `position` is the next number. If it `serializes_groups`, only one message of a
    group is unread or emitted at a time, and the others are `queued` behind it.

    `doubtful` has the fingerprints of processed messages whose deletion may have failed. If one returns, it is only
    deleted again, because it would otherwise follow the newer messages of its group.
    """

    def __init__(self, in_flight: int, batch_max: int, serializes_groups: bool) -> None:
        self.in_flight = in_flight
        self.batch_max = batch_max
        self.serializes_groups = serializes_groups
        self.position = 0
        self.last_read_from = 0
        self.held: dict[tuple[Any, ...], Lease] = {}
        self.held_bytes = 0
        self.queued: dict[str, deque[Lease]] = {}
        self.unread: deque[Lease] = deque()
        self.emitted: dict[int, Lease] = {}
        self.processed: deque[Lease] = deque()
        self.unwanted: deque[Any] = deque()  # the receipts to release
        self.doubtful: OrderedDict[tuple[str, int], None] = OrderedDict()
        self.extra_room = 0
        self.redelivered = 0

    def room(self) -> int:
        """Return how many messages to receive now. It waits for room for a whole batch, because requests cost money."""
        room = self.in_flight + self.extra_room - len(self.held)
        if self.held_bytes >= HELD_BYTES_MAX or room < min(self.batch_max, (self.in_flight + 1) // 2):
            return 0
        return min(room, self.batch_max)

    def is_pressed(self) -> bool:
        """Whether a checkpoint should start early, so that one half is deleted while the other arrives."""
        return 2 * len(self.emitted) >= self.in_flight or 2 * self.held_bytes >= HELD_BYTES_MAX

    def look_ahead(self) -> None:
        """Make room beyond `in_flight`. Bad records are being held, and only a good one ends that.

        The last read had only bad records, so their groups need not wait for them.
        """
        self.extra_room = len(self.emitted)
        for number in range(self.last_read_from, self.position):
            if (lease := self.emitted.get(number)) is not None and lease.blocks:
                self._unblock_group(lease)

    def add(self, messages: Iterable[Message], renew_at: float) -> None:
        for message in messages:
            lease = Lease(message, renew_at)
            known = self.held.setdefault(lease.key, lease)
            if known is not lease:  # only the newest receipt deletes it
                known.message = message
                known.renew_at = renew_at
                known.is_doubtful = False
                self.redelivered += 1
                continue
            self.held_bytes += len(message.body)
            if self.doubtful and lease.fingerprint in self.doubtful:
                del self.doubtful[lease.fingerprint]
                self.processed.append(lease)
                self.redelivered += 1
                continue
            if self.serializes_groups and message.group:
                lease.blocks = message.group
                if message.group in self.queued:
                    self.queued[message.group].append(lease)
                    continue
                self.queued[message.group] = deque()
            self.unread.append(lease)

    def take(self, limit: int) -> list[Lease]:
        """Mark up to `limit` unread leases as emitted, with the numbers from `position` on."""
        leases = [self.unread.popleft() for _ in range(min(limit, len(self.unread)))]
        self.last_read_from = self.position
        self.emitted.update(enumerate(leases, self.position))
        self.position += len(leases)
        return leases

    def rewind(self, position: int) -> None:
        """Mark the leases from `position` on as unread again."""
        while self.position > position:
            self.position -= 1
            if (lease := self.emitted.pop(self.position, None)) is not None:
                self.unread.appendleft(lease)

    def ack(self, numbers: Iterable[int]) -> None:
        """Count one processed row for each of the `numbers`."""
        finished = []
        for number in filter(self.emitted.__contains__, numbers):
            lease = self.emitted[number]
            lease.open_rows -= 1
            if not lease.open_rows:
                finished.append(number)
        self._finish(finished)

    def commit(self, position: int) -> None:
        """Finish all leases before `position`. That includes dead letters and skipped messages, which get no ack."""
        self._finish(list(takewhile(position.__gt__, self.emitted)))

    def list_unread(self) -> list[Lease]:
        return [*self.unread, *chain.from_iterable(self.queued.values())]

    def give_back_unread(self) -> None:
        unread = self.list_unread()
        self.unread.clear()
        for waiting in self.queued.values():
            waiting.clear()
        busy = {lease.blocks for lease in self.emitted.values()}
        self.queued = {group: waiting for group, waiting in self.queued.items() if group in busy}
        self.unwanted += [lease.message.receipt for lease in unread]
        self._forget(unread)

    def give_back_unfinished(self) -> None:
        self.rewind(min(self.emitted, default=self.position))
        self.give_back_unread()

    def find_due(self, now: float) -> list[Lease]:
        return [lease for lease in self.held.values() if lease.renew_at <= now]

    def settle_deletion(self, leases: Sequence[Lease], receipts: Sequence[Any], failed: Collection[Any]) -> None:
        """Record that the first `leases` of `processed` were deleted with these `receipts`, except for the `failed`."""
        deleted = []
        for lease, receipt in zip(leases, receipts, strict=True):
            self.processed.popleft()
            if receipt in failed or receipt is not lease.message.receipt:
                self.processed.append(lease)
            else:
                deleted.append(lease)
        self.doubtful.update({lease.fingerprint: None for lease in deleted if lease.is_doubtful})
        while len(self.doubtful) > max(DOUBTFUL_MAX, 2 * self.in_flight):
            self.doubtful.popitem(last=False)
        self._forget(deleted)

    def doubt(self, leases: Iterable[Lease]) -> None:
        for lease in leases:
            lease.is_doubtful = True

    def _finish(self, numbers: list[int]) -> None:
        leases = list(map(self.emitted.pop, numbers))
        self.processed += leases
        if leases:
            self.extra_room = 0
        for lease in leases if self.queued else ():
            self._unblock_group(lease)

    def _unblock_group(self, lease: Lease) -> None:
        if waiting := self.queued.get(lease.blocks):
            self.unread.append(waiting.popleft())
        else:
            self.queued.pop(lease.blocks, None)
        lease.blocks = ""

    def _forget(self, leases: Iterable[Lease]) -> None:
        for lease in leases:
            del self.held[lease.key]
            self.held_bytes -= len(lease.message.body)
