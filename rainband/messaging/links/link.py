"""One link: both directions between this process and the one at a peer's slot address.

Each part has its own file or class: the process at the address (link_peer), sending (link_sender), receiving
(link_receiver), and the timers for probes and retries. This class joins them, and decides which frame is sent next.

    link.send(DATA, payload)            # queued. The link is now dirty, so the next flush processes it
    frame = link.next_frame()           # the frame to offer to the network, here a BATCH
    link.taken(now)                     # the network has taken it. After link.refused(now), it is offered again
    link.receive(header, answer, now)   # a frame from the peer. Its receipt releases the frames kept for a resend

Bounds. At most `buffer_bytes` of tuples may await their receipt. The others stay queued, and callers must check
`Link.full` before they add more. Acks, credit and control messages ignore that bound and are sent first. They are few,
because the number of pending tuples limits them, and tuples on the other side may be waiting for them. Every frame has
a receipt. If there is nothing to send, the receipt is sent alone after RECEIPT_FRAMES, RECEIPT_BYTES or RECEIPT_S. If
the last frames get no receipt, a probe requests it, because the receiver cannot notice that the last frames are
missing.

No clock, socket or random numbers are used here: `now` is monotonic seconds, and frames are passed as values.
"""

from __future__ import annotations

from typing import Final

from rainband.messaging.links import frames
from rainband.messaging.links.frames import BATCH, FRAME_BYTES_MAX, HELLO, PROBE, RECEIPT, RESEND, Buffer, Header
from rainband.messaging.links.peer import NEVER, PeerAtAddress, PeerEvent
from rainband.messaging.links.receiver import LinkReceiver
from rainband.messaging.links.sender import LinkCounters, LinkSender

BUFFER_BYTES: Final = 16 * 1024 * 1024
MESSAGE_BYTES_MAX: Final = 1024 * 1024 * 1024
PROBE_S: Final = 0.2
PROBE_S_MAX: Final = 2.0
PROBES_BEFORE_HELLO: Final = 2
RETRY_S: Final = 0.005
RETRY_S_MAX: Final = 0.1


class ProbeTimer:
    """When to request a receipt: PROBE_S after the first frame without one, then at growing intervals."""

    def __init__(self) -> None:
        self.due = False
        self.at = NEVER
        self.wait = PROBE_S
        self.count = 0

    def frame_sent(self, now: float) -> None:
        if self.at == NEVER:
            self.at = now + self.wait

    def receipted(self, now: float, more: bool) -> None:
        """Record a receipt. `more` says whether other frames still wait for theirs."""
        self.due = False
        self.at = now + PROBE_S if more else NEVER
        self.wait = PROBE_S
        self.count = 0

    def fire(self, now: float) -> None:
        self.due = True
        self.wait = min(self.wait * 2.0, PROBE_S_MAX)
        self.at = now + self.wait
        self.count += 1


class RetryTimer:
    """When to offer a refused frame again. While `at` is not 0, the network has taken no frame since `since`."""

    def __init__(self) -> None:
        self.at = 0.0
        self.wait = RETRY_S
        self.since = 0.0

    def taken(self) -> None:
        self.at = 0.0
        self.wait = RETRY_S

    def refused(self, now: float) -> None:
        if self.at == 0.0:
            self.since = now
        self.at = now + self.wait
        self.wait = min(self.wait * 2.0, RETRY_S_MAX)


class Link:
    """Both directions between this process and the one at `address`. `peer` is its incarnation, or 0 if unknown."""

    def __init__(
        self,
        address: str,
        my_address: str,
        incarnation: int,
        topology: int,
        buffer_bytes: int = BUFFER_BYTES,
        message_bytes_max: int = MESSAGE_BYTES_MAX,
        dirty_links: list[Link] | None = None,
    ) -> None:
        self.address = address
        self.my_address = my_address
        self.incarnation = incarnation
        self.topology = topology
        self.dirty_links: list[Link] = [] if dirty_links is None else dirty_links
        self.dirty = False
        self.offered = 0  # the kind of frame that `next_frame` returned last
        self.counters = LinkCounters()
        self.remote = PeerAtAddress()
        # A smaller buffer could not hold even one frame.
        self.sender = LinkSender(max(buffer_bytes, FRAME_BYTES_MAX), self.counters)
        self.receiver = LinkReceiver(message_bytes_max, self.counters)
        self.probe = ProbeTimer()
        self.retry = RetryTimer()

    # -- what the worker calls ------------------------------------------------------------------------------

    def send(self, kind: int, payload: Buffer, roots: object = None) -> None:
        """Queue a message of `kind`, such as DATA. If the peer dies first, `roots` is returned."""
        self.sender.queue.add(kind, payload, roots)
        if not self.dirty:
            self.mark_dirty()

    def send_pieces(self, kind: int, pieces: list[Buffer], roots: object) -> None:
        """Like `send` of the joined pieces, none of which is empty. Views must stay unchanged until the next flush."""
        if sum([len(piece) for piece in pieces]) <= frames.FRAME_BYTES_MAX:
            pieces = [b"".join(pieces)]
        for piece in pieces[:-1]:  # it needs several frames anyway, so spare the copy
            self.sender.queue.add(kind, piece, None, True)
        self.send(kind, pieces[-1], roots)

    @property
    def peer(self) -> int:
        return self.remote.incarnation

    @property
    def full(self) -> bool:
        """Whether `buffer_bytes` are queued or without receipt. Then do not produce more tuples for this peer."""
        return self.waiting_bytes >= self.sender.buffer_bytes

    @property
    def waiting_bytes(self) -> int:
        """How many bytes are queued or await their receipt."""
        return self.sender.queue.bytes + self.sender.outstanding_bytes

    @property
    def idle(self) -> bool:
        """Whether no message is queued and the peer has confirmed everything."""
        return not self.sender.queue.messages and not self.sender.retained

    def mark_dirty(self) -> None:
        """Let the next flush process this link."""
        if not self.dirty:
            self.dirty = True
            self.dirty_links.append(self)

    # -- the peer --------------------------------------------------------------------------------------------

    def look_for_peer(self) -> None:
        """Say hello until the peer answers, first after HELLO_S, then at intervals that double up to HELLO_S_MAX."""
        if not self.remote.wanted:
            self.remote.wanted = True
            if self.peer == 0:
                self.say_hello()

    def say_hello(self) -> None:
        """Say hello with the next flush."""
        self.remote.hello_due = True
        self.mark_dirty()

    def reset(self) -> list[object]:
        """Handle the death of the peer, and look for its successor if we need one. Returns the roots of everything
        without a receipt.
        """
        lost = self._start_over()
        self.remote.happens(PeerEvent.ENDED)
        if self.remote.wanted:
            self.say_hello()
        return lost

    def adopt(self, peer: int) -> list[object]:
        """Make `peer`, which has answered us, the peer. Returns the roots lost with the process that it replaces."""
        # Without a previous peer nothing is lost, because the queued messages are sent to the first process there.
        lost = self._start_over() if self.peer else []
        self.retry = RetryTimer()
        self.remote.happens(PeerEvent.ANSWERED, peer)
        self.mark_dirty()
        return lost

    def _start_over(self) -> list[object]:
        """Reset all numbers and partial messages, because the next process at the address counts from 1 again."""
        lost = self.sender.lost_roots()
        self.sender = LinkSender(self.sender.buffer_bytes, self.counters)
        self.receiver = LinkReceiver(self.receiver.message_bytes_max, self.counters)
        self.probe = ProbeTimer()
        self.retry = RetryTimer()
        return lost

    # -- sending --------------------------------------------------------------------------------------------

    def next_frame(self) -> bytes | None:
        """The frame to offer to the network now, or None. Call `taken` or `refused` before the next call."""
        sender = self.sender
        if self.remote.hello_due:
            self.offered = HELLO
            receiver, asks = self.remote.hello()
            return self._frame(HELLO, 0, receiver, [frames.hello_body(self.my_address, asks)])
        if self.peer == 0:
            return None
        # This must come before our own frames. Until the peer knows which frame is missing, we drop all that it sends.
        if self.receiver.resend_due:
            self.offered = RESEND
            return self._frame(RESEND, self.receiver.received + 1, self.peer, [])
        # Build a new frame only when all others have been sent, so that more messages can share it.
        if sender.cursor == sender.next_seq and sender.queue.messages:
            self._make_batch()
        if sender.cursor < sender.next_seq:
            self.offered = BATCH
            return sender.retained[sender.cursor]
        if self.probe.due:
            self.offered = PROBE
            return self._frame(PROBE, sender.next_seq - 1, self.peer, [])
        # This comes last, because every frame above contains the receipt anyway.
        if self.receiver.receipt_due:
            self.offered = RECEIPT
            return self._frame(RECEIPT, 0, self.peer, [])
        return None

    def _frame(self, kind: int, seq: int, receiver: int, body: list[object]) -> bytes:
        return frames.build(kind, self.topology, self.incarnation, receiver, seq, self.receiver.received, body)

    def _make_batch(self) -> None:
        """Build the next numbered frame from the queued messages that may be sent."""
        body: list[object] = []
        roots: list[object] = []
        self.sender.fill(body, roots)
        if body:
            frame = self._frame(BATCH, self.sender.next_seq, self.peer, body)
            self.sender.retain(frame, roots, self.receiver.received)

    def taken(self, now: float) -> None:
        """Record that the network has taken the frame that `next_frame` returned."""
        self.retry.taken()
        kind = self.offered
        receipt = self.receiver.received
        if kind == BATCH:
            # A repeated frame contains an old receipt, so the latest one may still be due.
            receipt = self.sender.sent()
            self.probe.frame_sent(now)
        elif kind == HELLO:
            # The hello may have reached a process that is not our peer, so it does not count as a receipt.
            self.remote.greeted(now)
            return
        elif kind == RESEND:
            self.receiver.resend_due = False
        elif kind == PROBE:
            self.probe.due = False
        if receipt == self.receiver.received:
            self.receiver.receipted()

    def refused(self, now: float) -> None:
        """Record that the network did not take that frame. It is offered again after `retry.at`."""
        self.retry.refused(now)

    # -- receiving ------------------------------------------------------------------------------------------

    def receive(self, header: Header, frame: Buffer, now: float) -> list[tuple[int, bytes]]:
        """Process one frame from `peer`. Returns the messages (kind, payload) that it completes, in order."""
        self.counters.frames_received += 1
        # Process the receipt first. It is valid even if the frame itself is a duplicate or comes after a gap.
        self.take_receipt(header.receipt, now)
        messages: list[tuple[int, bytes]] = []
        if header.kind == BATCH:
            messages = self.receiver.take(header.seq, frame, now)
        elif header.kind == PROBE:
            self.receiver.probed(header.seq, now)
        elif header.kind == RESEND and self.sender.repeat_from(header.seq, now):
            self.mark_dirty()
        if self.receiver.receipt_due or self.receiver.resend_due:
            self.mark_dirty()
        return messages

    def take_receipt(self, receipt: int, now: float) -> None:
        """Release all frames up to `receipt`, which the peer has received."""
        if self.sender.take_receipt(receipt):
            self.probe.receipted(now, bool(self.sender.retained))
            if self.sender.queue.messages:
                self.mark_dirty()

    # -- time -----------------------------------------------------------------------------------------------

    def deadline(self) -> float:
        """When this link next needs a tick or a flush. NEVER if only an event can wake it."""
        at = min(self.remote.hello_at, self.receiver.receipt_at, self.probe.at)
        return min(at, self.retry.at) if self.dirty and self.retry.at else at

    def tick(self, now: float) -> bool:
        """Prepare everything that is due for the next flush. Returns True if a caller that does not answer should be
        dropped.
        """
        unanswered = False
        if now >= self.receiver.receipt_at:
            self.receiver.receipt_at = NEVER
            self.receiver.receipt_due = True
            self.mark_dirty()
        if now >= self.remote.hello_at:
            unanswered = self.remote.repeat_hello()
            self.mark_dirty()
        if now >= self.probe.at:
            self.probe.fire(now)
            if self.probe.count > PROBES_BEFORE_HELLO:
                # Receipts may be missing because the process was replaced, so find out which process is there now.
                self.remote.happens(PeerEvent.SILENT)
                self.remote.hello_due = True
            self.mark_dirty()
        return unanswered
