"""Decides when outboxes are sent: at once if the worker has nothing else to do, or else in frames of a good size."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rainband.messaging.links.frames import DATA
from rainband.messaging.links.pool import Links
from rainband.worker.flow.inbound import Inbound
from rainband.worker.flow.outbound import Outbound
from rainband.worker.flow.outbox import Outbox
from rainband.worker.flow.run_queue import RunQueue

if TYPE_CHECKING:
    from rainband.worker.trees.tracker import TreeTracker


class Flusher:
    """Moves the outboxes, of which there is one per peer, into the links, once per pass."""

    def __init__(
        self,
        run_queue: RunQueue,
        tracker: TreeTracker,
        links: Links,
        outboxes: dict[str, Outbox],
        inbound: Inbound,
        outbound: Outbound,
    ) -> None:
        self.run_queue = run_queue
        self.tracker = tracker
        self.links = links
        self.outboxes = outboxes
        self.inbound = inbound
        self.outbound = outbound

    def flush(self, busy: bool) -> None:
        """Send the tuples, then the reports about trees that are completed by that, all in this pass.

        A `busy` worker delays small batches for a few passes, because frames with few tuples cost more per tuple.
        """
        run_queue = self.run_queue
        # A receipt makes room in a link without causing an event, so we have to look.
        if run_queue.overflowing:
            for target in list(run_queue.overflowing.values()):
                outbox = target.outbox
                if outbox is not None and outbox.link_is_full:
                    self.resume(outbox)
        # Do this before listing the outboxes below, so that outboxes with nothing but grants are sent too.
        if run_queue.grants:
            self.flush_grants()
        peers = len(self.outboxes)
        for outbox in run_queue.outboxes[:]:
            outbox.is_held = busy and outbox.waits_for_more(peers)
            if outbox.batches and not outbox.is_held and outbox.address in self.outboxes:
                link = self.links.link(outbox.address)
                self.outbound.send_tuples(outbox, link)
                outbox.link_is_full = link.full
        # Sending a tuple releases its tree here. That may complete this worker's part of the tree, whose report goes
        # into the same outboxes.
        self.tracker.process_trees()
        outboxes = run_queue.outboxes
        run_queue.outboxes = []
        for outbox in outboxes:
            if outbox.is_held:
                run_queue.outboxes.append(outbox)
                continue
            outbox.dirty = False
            outbox.passes_held = 0
            if outbox.address in self.outboxes:
                self.outbound.send_reports(outbox, self.links.link(outbox.address))
                if outbox.batches:
                    outbox.mark()

    def has_only_acks(self) -> bool:
        """Whether something is waiting to be sent, but no tuple, failure or credit."""
        run_queue = self.run_queue
        if not run_queue.outboxes or run_queue.overflowing or run_queue.grants:
            return False
        self.tracker.process_trees()  # as `flush` would
        return not any(outbox.batches or outbox.grants or outbox.fails for outbox in run_queue.outboxes)

    def send_barrier(self, barrier: bytes) -> set[str]:
        """Send a checkpoint's barrier to all other workers, and return their addresses."""
        # Everything emitted so far must be in front of the barrier, including tuples that wait for credit or a fuller
        # frame. So their receivers save them, because a host cannot read the files of another.
        self.run_queue.partials.flush()
        while True:  # a tuple that cannot be sent leaves a dead letter to send
            for target in list(self.run_queue.overflowing.values()):
                target.drain_overflow(beyond_credit=True)
            unsent = [outbox for outbox in self.outboxes.values() if outbox.batches]
            if not unsent:
                break
            for outbox in unsent:
                self.outbound.send_tuples(outbox, self.links.link(outbox.address))
        for address in self.outboxes:
            self.links.link(address).send(DATA, barrier)
        return set(self.outboxes)

    def send_now(self, address: str) -> None:
        """Move everything in an outbox into its link, without waiting for a fuller frame."""
        outbox, link = self.outboxes[address], self.links.link(address)
        self.outbound.send_tuples(outbox, link)
        self.outbound.send_reports(outbox, link)

    def send_behind_tuples(self, address: str, message: bytes) -> None:
        """Send a message that must not overtake the tuples in the outbox."""
        outbox, link = self.outboxes[address], self.links.link(address)
        if outbox.batches:
            self.outbound.send_tuples(outbox, link)
        link.send(DATA, message)

    def send_soon(self, address: str, kind: int, message: bytes) -> None:
        """Send a message with the next frame of tuples or acks if one is waiting, and otherwise at once.

        Messages that go to all peers at regular times would otherwise outnumber the frames with tuples.
        """
        outbox = self.outboxes.get(address)
        if outbox is not None and outbox.dirty:
            outbox.notes.append((kind, message))
        else:
            self.links.link(address).send(kind, message)

    def flush_grants(self) -> None:
        """Put grants into the outboxes. Grants for senders that are not in our assignment yet have to wait."""
        waiting = []
        for credit in self.run_queue.grants:
            outbox = self.outboxes.get(credit.sender)
            if outbox is not None:
                outbox.grants.append(credit.task)
                outbox.grants.append(int(credit.granted))
                outbox.mark()
            elif self.inbound.sender_credits.get(credit.sender, {}).get(credit.task) is credit:
                waiting.append(credit)
        self.run_queue.grants = waiting

    def resume(self, outbox: Outbox) -> None:
        """Resume sending tuples to a worker whose link was full, if it has room now."""
        outbox.link_is_full = self.links.link(outbox.address).full
        if not outbox.link_is_full:
            for target in list(self.run_queue.overflowing.values()):
                if target.outbox is outbox:
                    target.drain_overflow()
