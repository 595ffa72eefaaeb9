"""The links of a worker. While two worker processes are alive, no message between them is lost or repeated.

Each process has an *incarnation*, a random number chosen when it starts. It has one `Link` for each slot address with
which it communicates, for both directions (link.py: numbers, receipts, repeats). A broken connection costs time, but
never a message. A link ends only when the peer is reported dead, or when another process (a new incarnation) answers at
its address. The roots of everything without a receipt are then returned as *lost*, and the link starts again, empty.

Identifying the peer. HELLO contains its sender's address. A process counts as present at an address only after it has
answered with our own incarnation. So a hello that arrives after its sender's death can never displace the successor:

    A hello(to 0) ->  B: this may be A, so B asks   hello(to A) ->  A: B answered me, so B is there
                      B: A is there                 <- hello or any frame (to B)

An incarnation that was replaced, dropped or reported dead is fenced: its frames are counted and dropped from then on.
Its process may still be alive, for example if its slot was taken away and given back before it was notified. We then
answer its hello with a notice of its own death. It exits, and a new process, which is not fenced, replaces it.

No clock, socket or random numbers are used here: `now` is monotonic seconds, and frames are passed as values.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Protocol

from rainband.errors import WireError
from rainband.messaging.links import frames
from rainband.messaging.links.frames import BATCH, HELLO, PEER_DIED, Buffer, Header
from rainband.messaging.links.link import BUFFER_BYTES, MESSAGE_BYTES_MAX, Link
from rainband.messaging.links.peer import NEVER, PeerEvent

LINKS_MAX: Final = 4096
FENCED_MAX: Final = 16384
FENCED_CALLERS_MAX: Final = 64


class PeerReplaced:
    """Another process now answers at `address`. `lost_roots` are those that the old one never confirmed, oldest first.
    """

    def __init__(self, address: str, old_incarnation: int, new_incarnation: int, lost_roots: list[object]) -> None:
        self.address = address
        self.old_incarnation = old_incarnation
        self.new_incarnation = new_incarnation
        self.lost_roots = lost_roots


class PeerLost:
    """The process `incarnation` at `address` died at `died_at` or earlier. `lost_roots` as in PeerReplaced."""

    def __init__(self, address: str, incarnation: int, lost_roots: list[object], died_at: float) -> None:
        self.died_at = died_at
        self.address = address
        self.incarnation = incarnation
        self.lost_roots = lost_roots


class FencedByPeer:
    """A peer has fenced this process, which cannot be undone. Exit, so that the supervisor can restart it."""


# A message is (kind, address of the sender's slot, payload).
LinkEvent = tuple[int, str, bytes] | PeerReplaced | PeerLost | FencedByPeer


class FrameSink(Protocol):
    """Takes the frames to send. A Network is one."""

    def send(self, address: str, frame: bytes) -> bool:
        """Take a frame. Returns False if the network cannot take it now. Then offer it again later."""


class Links:
    """All links of one worker process, created on demand and found by address or by the peer's incarnation.

    While `accepts_tuples` is False, batches are dropped without a receipt. Their senders keep them and send them again,
    perhaps to another process that runs the tasks by then.
    """

    def __init__(
        self,
        my_address: str,
        incarnation: int,
        topology_hash: int,
        buffer_bytes: int = BUFFER_BYTES,
        message_bytes_max: int = MESSAGE_BYTES_MAX,
    ) -> None:
        """`incarnation` and `topology_hash` are 63-bit numbers. `incarnation` is random and not 0."""
        assert 0 < incarnation <= frames.ID_MAX
        assert 0 <= topology_hash <= frames.ID_MAX
        self.my_address = my_address
        self.incarnation = incarnation
        self.topology = topology_hash
        self.buffer_bytes = buffer_bytes
        self.message_bytes_max = message_bytes_max
        self.by_address: dict[str, Link] = {}
        self.by_incarnation: dict[int, Link] = {}
        self.callers: dict[int, Link] = {}  # processes that said hello but have not answered ours yet
        self.fenced: dict[int, None] = {}  # a dict, because it is ordered, and the oldest are forgotten first
        self.fenced_callers: list[tuple[str, int]] = []
        self.dirty: list[Link] = []  # links with something to send
        self.next_at = NEVER
        self.born_at = NEVER  # when this process took or sent its first tuple
        self.accepts_tuples = True
        self.malformed = 0
        self.complaint = ""
        self.foreign = 0  # frames of other topologies or generations
        self.refused = 0  # frames of fenced processes, and impossible hellos
        self.unknown = 0  # frames of processes that never said hello
        self.stale = 0  # frames for a process that lived here before

    # -- what the worker calls ------------------------------------------------------------------------------

    def link(self, address: str) -> Link:
        """The link to the worker slot `host:port`. The first call creates it and says hello."""
        link = self.by_address.get(address)
        if link is None or not link.remote.wanted:
            if link is None:
                link = self._make(address)
            link.look_for_peer()
        return link

    def receive(self, frame: Buffer, now: float) -> list[LinkEvent]:
        """Process a frame from the network. Returns the resulting events, in order. A bad frame is only counted."""
        try:
            header = frames.parse(frame)
        except WireError as error:
            return self.reject(error)
        # A slot's port is used again for other topologies, and their workers may still be sending.
        if header.topology != self.topology:
            self.foreign += 1
            return []
        try:
            # This comes before the check for fenced senders, because a fenced process may report that it has fenced us.
            if header.kind == PEER_DIED:
                return self._peer_died(header, frame, now)
            if header.sender in self.fenced or header.sender == self.incarnation:
                self.refused += 1
                if header.kind == HELLO and header.sender != self.incarnation:
                    # It is alive although it was given up. Only a hello contains its address, so only that is answered.
                    self._tell_fenced_later(header.sender, frame)
                return []
            if header.kind == HELLO:
                return self._hello(header, frame)
        except WireError as error:
            return self.reject(error)
        return self._ordinary(header, frame, now)

    def reject(self, error: WireError) -> list[LinkEvent]:
        """Count a frame or message that cannot be decoded, and keep the reason for the log."""
        self.malformed += 1
        self.complaint = str(error)
        return []

    def flush(self, now: float, network: FrameSink) -> None:
        """Offer every frame that may be sent. Frames that the network does not take now wait for a later flush."""
        if self.fenced_callers:
            self._tell_fenced(network)
        if not self.dirty:
            return
        # Copy the list, because a link that the network refuses marks itself again.
        links = self.dirty[:]
        self.dirty.clear()
        for link in links:
            link.dirty = False
            if now < link.retry.at:
                # The network refused its last frame, and would do so again.
                link.mark_dirty()
            else:
                self._flush(link, now, network)
            link.sender.queue.copy_views()
            self.next_at = min(self.next_at, link.deadline())

    def tick(self, now: float) -> float:
        """Schedule receipts, probes and hellos that are due for the next flush. Returns the next deadline, or inf."""
        if now < self.next_at:
            return self.next_at
        at = NEVER
        # Iterate over a copy, because `_give_up` may remove the link.
        for link in list(self.by_address.values()):
            if now >= link.deadline():
                if link.tick(now):
                    self._give_up(link)
            at = min(at, link.deadline())
        self.next_at = at
        return at

    def drop(self, address: str) -> list[object]:
        """Remove the link to an address without a worker, and fence its process. Returns the lost roots."""
        link = self.by_address.get(address)
        if link is None:
            return []
        lost = self._end(link)
        # If the address is used again, a new link finds out who is there.
        self._remove(link)
        return lost

    def peer_died(self, address: str, incarnation: int, died_at: float = NEVER) -> list[object] | None:
        """Handle the death of the process `incarnation` at `address`. Returns the roots lost with it, even if it never
        answered.

        Returns None if nothing was lost. That is the case if the death was reported before, because all messages queued
        since then are for the successor. It is also the case if the process died before `born_at`, when this process
        took or sent its first tuple.
        """
        if incarnation in self.fenced:
            return None
        # Frames that it sent before its death may still arrive, after its tuples have been replayed.
        self._fence(incarnation)
        link = self.by_address.get(address)
        if link is None or link.peer not in (incarnation, 0) or (link.peer == 0 and died_at < self.born_at):
            return None
        return self._end(link)

    def links(self) -> Sequence[Link]:
        return list(self.by_address.values())

    def counters(self) -> dict[str, int]:
        """How many frames were dropped or repeated, by reason, over all links."""
        counters = [link.counters for link in self.by_address.values()]
        return {
            "frames_malformed": self.malformed,
            "frames_foreign": self.foreign,
            "frames_refused": self.refused,
            "frames_unknown": self.unknown,
            "frames_stale": self.stale,
            "frames_duplicate": sum(link.duplicates for link in counters),
            "frames_repeated": sum(link.frames_repeated for link in counters),
            "frames_gap": sum(link.gaps for link in counters),
            "frames_broken": sum(link.broken for link in counters),
        }

    # -- inside ---------------------------------------------------------------------------------------------

    def _make(self, address: str) -> Link:
        link = Link(
            address, self.my_address, self.incarnation, self.topology,
            self.buffer_bytes, self.message_bytes_max, self.dirty,
        )
        self.by_address[address] = link
        return link

    def _remove(self, link: Link) -> None:
        del self.by_address[link.address]
        if link.dirty:
            self.dirty.remove(link)
        # If the caller still uses this link, it must not get into our queue again.
        link.dirty_links = []

    def _give_up(self, link: Link) -> None:
        """Forget a process that said hello but does not answer, and also its link if it is not needed."""
        self._forget_caller(link)
        if link.peer == 0 and not link.remote.wanted:
            self._remove(link)

    def _flush(self, link: Link, now: float, network: FrameSink) -> None:
        frame = link.next_frame()
        while frame is not None:
            if not network.send(link.address, frame):
                link.refused(now)
                link.mark_dirty()
                return
            link.taken(now)
            frame = link.next_frame()

    def _ordinary(self, header: Header, frame: Buffer, now: float) -> list[LinkEvent]:
        events: list[LinkEvent] = []
        link = self.by_incarnation.get(header.sender)
        if link is None:
            # It is not our peer yet. If it addresses us with our own number, that answers our hello, in any frame.
            link = self.callers.get(header.sender)
            if link is None or header.receiver != self.incarnation:
                self.unknown += 1
                return events
            self._adopt(link, header.sender, events)
        elif header.receiver != self.incarnation:
            self.stale += 1
            # The frame is for a previous process at this address, so introduce ourselves to its sender.
            link.say_hello()
            return events
        address = link.address
        if header.kind == BATCH and not self.accepts_tuples:
            # Its receipt is still valid, because it is about the frames that we have sent.
            link.take_receipt(header.receipt, now)
            return events
        for kind, payload in link.receive(header, frame, now):
            events.append((kind, address, payload))
        self.next_at = min(self.next_at, link.deadline())
        return events

    def _hello(self, header: Header, frame: Buffer) -> list[LinkEvent]:
        events: list[LinkEvent] = []
        sender = header.sender
        address, answer = frames.read_hello(frame)
        link = self.by_address.get(address)
        known = self.by_incarnation.get(sender)
        if address == self.my_address or (known is not None and known is not link):
            # It claims our own address, or has moved to another one. Neither is possible, so ignore it.
            self.refused += 1
            return events
        if link is None:
            # Otherwise a stranger could fill the memory with invented addresses.
            if len(self.by_address) >= LINKS_MAX:
                self.refused += 1
                return events
            link = self._make(address)
        meant = header.receiver == self.incarnation
        if sender == link.peer:
            if meant:
                self._forget_caller(link)
        elif meant:
            self._adopt(link, sender, events)
        else:
            self._forget_caller(link)
            # This hello does not answer ours, so its sender may already be dead. Ask it to answer.
            link.remote.happens(PeerEvent.CALLED, sender)
            self.callers[sender] = link
            answer = True
        if answer or not meant:
            link.say_hello()
        return events

    def _tell_fenced_later(self, incarnation: int, frame: Buffer) -> None:
        """Let the next flush notify a fenced process, which has said hello, that it is fenced."""
        address, _ = frames.read_hello(frame)
        if address != self.my_address and len(self.fenced_callers) < FENCED_CALLERS_MAX:
            self.fenced_callers.append((address, incarnation))

    def _tell_fenced(self, network: FrameSink) -> None:
        """Notify fenced processes. If the network refuses a notice now, the process gets it after its next hello."""
        for address, incarnation in self.fenced_callers:
            network.send(address, frames.peer_died(self.topology, self.incarnation, address, incarnation, incarnation))
        self.fenced_callers.clear()

    def _peer_died(self, header: Header, frame: Buffer, now: float) -> list[LinkEvent]:
        address, incarnation = frames.read_peer_died(frame)
        if incarnation == self.incarnation:
            self.refused += 1
            return [FencedByPeer()] if header.receiver == incarnation and address == self.my_address else []
        died_at = now - header.seq / 1000
        lost = self.peer_died(address, incarnation, died_at)
        return [PeerLost(address, incarnation, lost, died_at)] if lost is not None else []

    def _adopt(self, link: Link, sender: int, events: list[LinkEvent]) -> None:
        old = link.peer
        self._forget_caller(link)
        if old:
            self.by_incarnation.pop(old, None)
            self._fence(old)
        lost = link.adopt(sender)
        self.by_incarnation[sender] = link
        if old:
            events.append(PeerReplaced(link.address, old, sender, lost))

    def _end(self, link: Link) -> list[object]:
        self._forget_caller(link)
        if link.peer:
            self.by_incarnation.pop(link.peer, None)
            self._fence(link.peer)
        lost = link.reset()
        self.next_at = min(self.next_at, link.deadline())
        return lost

    def _forget_caller(self, link: Link) -> None:
        if link.remote.caller:
            self.callers.pop(link.remote.caller, None)
            link.remote.happens(PeerEvent.CALLER_SILENT)

    def _fence(self, incarnation: int) -> None:
        self.callers.pop(incarnation, None)
        self.fenced[incarnation] = None
        # The oldest one is the least likely to have frames in transit.
        if len(self.fenced) > FENCED_MAX:
            del self.fenced[next(iter(self.fenced))]
