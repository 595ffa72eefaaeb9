"""Maintains a Nimbus's place in the queue of candidates in ZooKeeper, on its own thread."""

from __future__ import annotations

import contextlib
import secrets
import threading
from collections.abc import Callable, Sequence

from kazoo import exceptions as zk

from rainband.errors import ClusterUnavailable, RainbandError
from rainband.nimbus.store.election import (
    CandidateFormats,
    ElectionStatus,
    LeaderLease,
    identity_from,
    places_of,
    queue_of,
)
from rainband.nimbus.store.zookeeper.connection import CLOSE_S, LOST, ZooKeeperConnection, unavailable

NODE = "election"
CALL_S = 2.5
RENEWALS = 5
LOOK_S = 2.0
RETRY_S = 0.2


class ZooKeeperElection:
    """The thread may wait for ZooKeeper. `standing` never does, but returns what the thread has found.

    `prepare(until)` creates the root at the first start, and checks that it is ours.
    """

    def __init__(self, connection: ZooKeeperConnection, prepare: Callable[[float], object]) -> None:
        self._connection = connection
        self._prepare = prepare
        self._prepared = False
        self._clock = connection.clock
        self._bell = threading.Event()
        self._identity = identity_from(secrets.token_hex(16))
        self._left: set[str] = set()
        self._address = ""
        self._wake: Callable[[], None] = lambda: None
        self._addresses: dict[str, str] = {}
        self._lock = threading.Lock()
        self._lease = LeaderLease()
        self.formats = CandidateFormats()
        self._shown = ElectionStatus(False, trouble=unavailable("not connected yet").message)
        self._fatal: RainbandError | None = None
        self._resigned = False
        self._closing = False
        self._thread: threading.Thread | None = None

    def begin(self, address: str, wake: Callable[[], None]) -> None:
        self._address, self._wake = address, wake
        self._thread = threading.Thread(target=self._run, name="election", daemon=True)
        self._thread.start()

    def standing(self, now: float) -> ElectionStatus:
        if self._fatal is not None:
            raise self._fatal
        with self._lock:
            shown = self._shown
            if not shown.leads or (self._lease.held(now) and not self._resigned):
                return shown
        return ElectionStatus(False, trouble=unavailable("this leader's lease has expired").message)

    def lost(self) -> None:
        """End the lease, because the session has ended. Called on a thread that must not wait."""
        self._lease.end()
        self._bell.set()

    def resign(self) -> None:
        with self._lock:
            self._resigned = True
            self._lease.end()
        self._bell.set()

    def close(self) -> None:
        with self._lock:
            self._closing = True
            self._lease.end()
        self._bell.set()
        if self._thread is not None:
            self._thread.join(CLOSE_S)

    def _run(self) -> None:
        while not self._closing:
            self._bell.clear()
            rest_s = self.turn()
            if rest_s is None:
                return
            self._bell.wait(rest_s)
        self._leave()

    def turn(self) -> float | None:
        """Check the election once. Returns the seconds to wait before the next check, or None if this Nimbus can never
        lead.
        """
        shown = self._round()
        if shown is None:
            return None
        self._show(shown)
        return RETRY_S if shown.trouble else min(LOOK_S, (self._connection.session_s or 1.0) / RENEWALS)

    def _round(self) -> ElectionStatus | None:
        """Check the election once. Returns None if this Nimbus can never lead."""
        until = self._clock.now() + CALL_S
        try:
            with self._connection.guarded():
                try:
                    return self._look(until)
                except zk.NoNodeError:
                    self._prepare(until)
                    return self._look(until)
        except ClusterUnavailable as error:
            return ElectionStatus(False, trouble=error.message)
        except RainbandError as error:
            self._fatal = error
            self._wake()
            return None

    def _show(self, shown: ElectionStatus) -> None:
        with self._lock:
            if shown.trouble and self._shown.leads and self._lease.held(self._clock.now()):
                return  # a leader leads until its lease ends, even if the connection is down
            changed = shown != self._shown
            self._shown = shown
        if changed:
            self._wake()

    def _look(self, until: float) -> ElectionStatus:
        """Keep exactly one place in the queue, find the first candidate, and renew the lease if that is us."""
        if not self._prepared:
            self._prepare(until)
            self._prepared = True
        with self._lock:
            resigned, self._resigned = self._resigned, False
            if resigned:
                # Without a connection, this round only times out, and no election is under way meanwhile.
                trouble = "" if self._connection.is_connected else unavailable("ZooKeeper is not connected").message
                self._shown = ElectionStatus(False, trouble=trouble)
                self._left.add(self._identity)
                self._identity = identity_from(secrets.token_hex(16))
        if self._left:  # repeat until none of our old places can block the others
            self._delete([c.node for c in queue_of(self._nodes(until)) if c.identity in self._left], until)
            self._left.clear()
        nodes = self._nodes(until)
        own, more = places_of(self._identity, queue_of(nodes))
        self._delete([candidate.node for candidate in more], until)
        if own is None:
            self._connection.create(
                NODE, f"{self._identity}-", data=self._address.encode(), until=until, candidate=True
            )
            nodes = self._nodes(until)
        return self._judge(nodes, until)

    def _nodes(self, until: float) -> list[str]:
        return self._connection.children(NODE, until=until, watch=self._rung)

    def _rung(self, event: object) -> None:
        self._bell.set()

    def _delete(self, nodes: Sequence[str], until: float) -> None:
        for node in nodes:
            with contextlib.suppress(zk.NoNodeError):
                self._connection.wait(self._connection.delete(NODE, node), until)

    def _judge(self, nodes: Sequence[str], until: float) -> ElectionStatus:
        candidates = queue_of(nodes)
        known, found = self._addresses, [candidate.node for candidate in candidates]
        self._addresses = {node: known[node] if node in known else self._address_of(node, until) for node in found}
        queue = [candidate for candidate in candidates if self._addresses[candidate.node]]
        self.formats.see({candidate: self._addresses[candidate.node] for candidate in queue}, self._clock.now())
        members = tuple(filter(None, self._addresses.values()))
        if not queue or queue[0].identity != self._identity:
            return ElectionStatus(False, members[0] if members else "", members)
        # Renew by a write. Only a write proves that our session is alive, because it needs a quorum. A server that is
        # cut off from the others still answers reads for a while.
        sent = self._clock.now()
        self._connection.set(NODE, queue[0].node, data=self._address.encode(), until=until)
        with self._lock:
            if self._resigned or self._closing:
                return ElectionStatus(False, "", members)
            self._lease.session_s = self._connection.session_s
            self._lease.renewed(sent)
        return ElectionStatus(True, self._address, members)

    def _address_of(self, node: str, until: float) -> str:
        """The address of a candidate, or '' if it has just left, or if the node has no session and so is a copy."""
        try:
            data, held = self._connection.get_held(NODE, node, until=until)
        except zk.NoNodeError:
            return ""
        return data.decode(errors="replace") if held else ""

    def _leave(self) -> None:
        """Leave the queue at once if ZooKeeper answers. Otherwise the end of the session removes us."""
        with contextlib.suppress(*LOST, zk.KazooException):
            until = self._clock.now() + CLOSE_S
            own = {self._identity, *self._left}
            self._delete([c.node for c in queue_of(self._nodes(until)) if c.identity in own], until)
