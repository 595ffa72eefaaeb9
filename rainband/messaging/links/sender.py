"""The sending half of a link: the queued messages, the frames that were sent, and how many the peer has received.

    messages --add--> queues by kind --fill--> numbered frames, retained --take_receipt--> forgotten

    first_seq          cursor            next_seq
        | sent, no receipt | to be sent (again) | not made yet

A frame is kept, byte for byte, until the peer's receipt covers it. If the peer misses one, `cursor` returns to it, and
all frames from there on are sent again, because a receiver does not keep frames that are out of order.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from rainband.messaging.links import frames
from rainband.messaging.links.frames import DATA, FRAME_BYTES_MAX, HEADER_BYTES, MESSAGE_KINDS, RECORD_BYTES, Buffer

CHUNK_BYTES_MIN: Final = 4096
UNKNOWN: Final = -1


class LinkCounters:
    """Frames of one link since it was created, for all processes that have been at its address."""

    def __init__(self) -> None:
        self.frames_sent = 0
        self.frames_received = 0
        self.frames_repeated = 0
        self.duplicates = 0
        self.gaps = 0
        self.broken = 0


class MessageQueue:
    """Messages that wait for room in a frame, by kind. Acks, credit and control messages are sent before tuples."""

    def __init__(self) -> None:
        self.by_kind: list[deque[tuple[Buffer, object, bool]]] = [deque() for _ in range(MESSAGE_KINDS + 1)]
        self.offsets: list[int] = [0] * (MESSAGE_KINDS + 1)
        self.messages = 0
        self.bytes = 0
        self.has_views = False

    def add(self, kind: int, payload: Buffer, roots: object, more: bool = False) -> None:
        """With `more`, the next payload of this kind continues the message."""
        self.by_kind[kind].append((payload, roots, more))
        self.messages += 1
        self.bytes += len(payload)
        if isinstance(payload, memoryview):
            self.has_views = True

    def copy_views(self) -> None:
        """Copy the arrays that could not be sent at once, because their owner may reuse them."""
        if self.has_views:
            self.has_views = False
            self.by_kind[DATA] = deque([(bytes(payload), roots, more) for payload, roots, more in self.by_kind[DATA]])

    def roots(self) -> list[object]:
        """The roots of all queued messages."""
        return [roots for queue in self.by_kind for _, roots, _ in queue if roots is not None]

    def fill(self, body: list[object], roots: list[object], tuples_may_leave: bool) -> None:
        """Move as much as fits into one frame to `body`, and the roots of completed messages to `roots`."""
        room = FRAME_BYTES_MAX - HEADER_BYTES
        # BACKLOG asks about the tuples queued before it, so it must arrive after them.
        for kind in range(frames.ACKS, MESSAGE_KINDS + 1):
            if not self.by_kind[kind]:
                continue
            if kind == DATA and not tuples_may_leave:
                break
            room = self._fill(kind, body, roots, room)
            # The next kind must not overtake the rest of this one.
            if self.by_kind[kind]:
                break

    def _fill(self, kind: int, body: list[object], roots: list[object], room: int) -> int:
        """Move messages of one kind into `body`, splitting those larger than a frame. Returns the room left."""
        queue = self.by_kind[kind]
        while queue:
            payload, root, more = queue[0]
            offset = self.offsets[kind]
            left = len(payload) - offset
            space = room - RECORD_BYTES
            if left <= space:
                body.append(frames.record(kind, left, more))
                body.append(memoryview(payload)[offset:] if offset else payload)
                queue.popleft()
                self.offsets[kind] = 0
                self.messages -= 1
                if root is not None:
                    roots.append(root)
            # A message that fits into one frame waits for the next one, because splitting it would cost a copy.
            elif space >= CHUNK_BYTES_MIN and len(payload) > FRAME_BYTES_MAX - HEADER_BYTES - RECORD_BYTES:
                left = space
                body.append(frames.record(kind, space, True))
                body.append(memoryview(payload)[offset : offset + space])
                self.offsets[kind] = offset + space
            else:
                break
            self.bytes -= left
            room -= RECORD_BYTES + left
        return room


class LinkSender:
    """Numbers the frames to one peer process, starting at 1, and keeps them until they are confirmed.

    For diagnostics, `asked` is how often the peer has requested the frame `first_seq`, first at `asked_at`.
    """

    def __init__(self, buffer_bytes: int, counters: LinkCounters) -> None:
        self.buffer_bytes = buffer_bytes
        self.counters = counters
        self.queue = MessageQueue()
        self.retained: dict[int, bytes] = {}
        self.retained_roots: dict[int, list[object]] = {}
        self.outstanding_bytes = 0
        self.first_seq = 1
        self.cursor = 1
        self.next_seq = 1
        self.last_receipt = 0
        self.asked = 0
        self.asked_at = 0.0

    def lost_roots(self) -> list[object]:
        """The roots of everything that was not confirmed, oldest first."""
        lost: list[object] = []
        for roots in self.retained_roots.values():
            lost.extend(roots)
        lost.extend(self.queue.roots())
        return lost

    def fill(self, body: list[object], roots: list[object]) -> None:
        """Build the next frame from the queue. Tuples wait while `buffer_bytes` are in transit."""
        # If nothing is in transit, a frame may always be sent. Otherwise a small buffer would block the link forever.
        full = bool(self.retained) and self.outstanding_bytes + FRAME_BYTES_MAX > self.buffer_bytes
        self.queue.fill(body, roots, not full)

    def retain(self, frame: bytes, roots: list[object], receipt: int) -> None:
        """Keep the frame `next_seq`, which contains `receipt`, until the peer has it."""
        seq = self.next_seq
        self.retained[seq] = frame
        if roots:
            self.retained_roots[seq] = roots
        self.outstanding_bytes += len(frame)
        self.next_seq = seq + 1
        self.last_receipt = receipt

    def sent(self) -> int:
        """Record that the network has taken the frame at `cursor`. Returns the receipt in it, or UNKNOWN."""
        seq = self.cursor
        self.cursor = seq + 1
        self.counters.frames_sent += 1
        return self.last_receipt

    def take_receipt(self, receipt: int) -> bool:
        """Release all frames up to `receipt`, which the peer has received. Returns whether that is new."""
        if receipt < self.first_seq:
            return False
        if receipt >= self.next_seq:
            # This is a receipt for a frame that was never sent. Accepting it would drop frames that may be lost.
            self.counters.broken += 1
            return False
        for seq in range(self.first_seq, receipt + 1):
            self.outstanding_bytes -= len(self.retained.pop(seq))
            if self.retained_roots:
                self.retained_roots.pop(seq, None)
        self.first_seq = receipt + 1
        self.cursor = max(self.cursor, self.first_seq)
        self.asked = 0
        return True

    def repeat_from(self, seq: int, now: float) -> bool:
        """Send the frame `seq` and all later ones again. Returns False if it is already confirmed or was never sent."""
        if not self.first_seq <= seq < self.cursor:
            return False
        if self.asked == 0:
            self.asked_at = now
        self.asked += 1
        self.counters.frames_repeated += self.cursor - seq
        self.cursor = seq
        # Repeated frames contain the receipts from when they were built, so the peer may not know the latest one.
        self.last_receipt = UNKNOWN
        return True
