"""Measures for how long each peer has left messages unconfirmed. It may be frozen, in a long call, or cut off. Pure."""

from __future__ import annotations

from rainband.messaging.links.pool import Links

LOOK_S = 0.2
STALLED_S = 1.0
UNREACHED_S = 10.0


class LinkSilence:
    """`stalled` has the addresses of the peers that were connected, and have confirmed nothing for STALLED_S.

    `unreached` has those that have confirmed nothing for UNREACHED_S, even if they never answered.
    """

    def __init__(self, links: Links) -> None:
        self._links = links
        self._look_at = float("-inf")
        self._since: dict[tuple[str, int, int], float] = {}  # by address, process and oldest unconfirmed frame
        self.stalled: frozenset[str] = frozenset()
        self.unreached: tuple[str, ...] = ()

    def look(self, now: float) -> None:
        if now < self._look_at:
            return
        self._look_at = now + LOOK_S
        waiting = [(link.address, link.peer, link.sender.first_seq) for link in self._links.links() if not link.idle]
        self._since = {key: self._since.get(key, now) for key in waiting}
        ages = [(address, peer, now - since) for (address, peer, _), since in self._since.items()]
        self.stalled = frozenset([address for address, peer, age_s in ages if peer and age_s >= STALLED_S])
        self.unreached = tuple(sorted([address for address, _, age_s in ages if age_s >= UNREACHED_S]))
