"""The receiving half of a link. It returns each message once and in order, and decides what to send back.

    frame 1, 2        accepted. A receipt is due within RECEIPT_S
    frame 2 again     dropped. A receipt is due at once, because the last one must have been lost
    frame 5           dropped, because 3 is missing. We request everything from 3 on, at most once per RESEND_S
"""

from __future__ import annotations

from typing import Final

from rainband.errors import WireError
from rainband.messaging.links import frames
from rainband.messaging.links.frames import MESSAGE_KINDS, Buffer
from rainband.messaging.links.sender import LinkCounters

RECEIPT_FRAMES: Final = 32
RECEIPT_BYTES: Final = 256 * 1024
RECEIPT_S: Final = 0.05
RESEND_S: Final = 0.05
NEVER: Final = float("inf")


class LinkReceiver:
    """Processes the frames of one peer process. `received` is the last frame before the first gap.

    `receipt_due` and `resend_due` say which unnumbered frame the next flush should send.
    """

    def __init__(self, message_bytes_max: int, counters: LinkCounters) -> None:
        self.message_bytes_max = message_bytes_max
        self.counters = counters
        self.received = 0
        self.receipt_due = False
        self.receipt_at = NEVER
        self.owed_frames = 0
        self.owed_bytes = 0
        self.resend_due = False
        self.ask_at = 0.0
        self.partial: list[list[memoryview]] = [[] for _ in range(MESSAGE_KINDS + 1)]
        self.partial_bytes: list[int] = [0] * (MESSAGE_KINDS + 1)

    def take(self, seq: int, frame: Buffer, now: float) -> list[tuple[int, bytes]]:
        """Process the BATCH `seq`. Returns the messages (kind, payload) that it completes, in order."""
        if seq <= self.received:
            self.counters.duplicates += 1
            self.receipt_due = True
            return []
        if seq > self.received + 1:
            self.counters.gaps += 1
            # Every frame after a gap arrives here, but one request is enough for all of them.
            if now >= self.ask_at:
                self.ask(now)
            return []
        self.received = seq
        self.owed_frames += 1
        self.owed_bytes += len(frame)
        if self.receipt_at == NEVER:
            self.receipt_at = now + RECEIPT_S
        if self.owed_frames >= RECEIPT_FRAMES or self.owed_bytes >= RECEIPT_BYTES:
            self.receipt_due = True
        return self._messages(frame)

    def probed(self, last_seq: int, now: float) -> None:
        """Handle a probe of the peer, which has sent frames up to `last_seq` and is waiting for a receipt."""
        if last_seq > self.received:
            self.ask(now)
        self.receipt_due = True

    def ask(self, now: float) -> None:
        """Request the missing frames again."""
        self.resend_due = True
        self.ask_at = now + RESEND_S

    def receipted(self) -> None:
        """Record that our latest receipt was sent, so that none is due until more frames arrive."""
        self.receipt_due = False
        self.receipt_at = NEVER
        self.owed_frames = 0
        self.owed_bytes = 0

    def _messages(self, frame: Buffer) -> list[tuple[int, bytes]]:
        try:
            found = frames.records(frame)
        except WireError:
            # Confirm it anyway. Otherwise the peer would send the same bytes again without end.
            self.counters.broken += 1
            return []
        messages: list[tuple[int, bytes]] = []
        for kind, more, payload in found:
            if more or self.partial_bytes[kind]:
                whole = self._assemble(kind, more, payload)
                if whole is not None:
                    messages.append((kind, whole))
            else:
                messages.append((kind, payload.tobytes()))
        return messages

    def _assemble(self, kind: int, more: bool, payload: memoryview) -> bytes | None:
        """Add a piece. Returns the message after its last piece, or drops it if it exceeds `message_bytes_max`."""
        pieces = self.partial[kind]
        size = self.partial_bytes[kind] + len(payload)
        if size > self.message_bytes_max:
            # Free the pieces now, but keep counting their bytes, so that the rest of the message is dropped too.
            pieces.clear()
        else:
            pieces.append(payload)
        self.partial_bytes[kind] = size
        if more:
            return None
        self.partial[kind] = []
        self.partial_bytes[kind] = 0
        if size > self.message_bytes_max:
            self.counters.broken += 1
            return None
        return b"".join(pieces)
