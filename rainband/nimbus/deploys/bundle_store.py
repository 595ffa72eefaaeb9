"""Stores the code bundles, and deletes those that no topology has used for a while."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Set

from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.store.blobs import Blobs, check_range, read_bundle
from rainband.records.checkpoints import Selection
from rainband.records.requests import Done, Download, Piece, Upload
from rainband.runtime.checkpoints.key_group_assignments import selected

CLEAN_S = 60.0
SEND_TURN_S = 10.0
SHARES_KEPT = 16


class UnreferencedBundles:
    """Records since when each bundle is unused. It is overdue after `expiry_s` seconds."""

    def __init__(self, expiry_s: float) -> None:
        self.expiry_s = expiry_s
        self._since: dict[str, float] = {}

    def touch(self, digest: str, now: float) -> None:
        """Restart the time of a bundle that is about to be used."""
        if digest in self._since:
            self._since[digest] = now

    def overdue(self, there: Set[str], named: Set[str], now: float) -> list[str]:
        """The bundles in `there` that can be deleted, because they are not in `named`, the bundles in use."""
        self._since = {digest: self._since.get(digest, now) for digest in there - named}
        return [digest for digest, since in self._since.items() if now > since + self.expiry_s]


class BundleStore:
    """Blobs that expire `expiry_s` seconds after their last use: between upload and submit, or after a kill."""

    def __init__(self, blobs: Blobs, expiry_s: float, now: float, is_required: bool = True) -> None:
        self.is_required = is_required  # False for in-process workers, which have the code
        self._blobs = blobs
        self._expiry_s = expiry_s
        self._cleaned_at = now
        self._unnamed = UnreferencedBundles(expiry_s)
        self._shares: list[tuple[str, Selection, bytes]] = []  # those that are being downloaded
        self._state: dict[str, set[str]] = {}  # by topology name, the blobs that have had its state

    def has(self, digest: str) -> bool:
        return self._blobs.has(digest)

    def take(self, piece: Upload, now: float) -> Done:
        """Store one piece. Raises StoreError like `Blobs.add_piece`."""
        self._blobs.add_piece(piece.digest, piece.offset, piece.data, piece.done, now)
        return Done()

    def give(self, request: Download, now: float) -> Piece:
        """Read one piece. Raises StoreError if the bundle is not here. This restarts the time of an unused bundle."""
        if request.selection is None:
            data, size = self._blobs.read(request.digest, request.offset, request.length)
        else:
            check_range(request.offset, request.length)
            share = self._share(request.digest, request.selection)
            data, size = share[request.offset : request.offset + request.length], len(share)
            if request.offset + request.length < size:
                self._shares = [*self._shares[1 - SHARES_KEPT :], (request.digest, request.selection, share)]
        self._unnamed.touch(request.digest, now)
        return Piece(data, size)

    def _share(self, digest: str, selection: Selection) -> bytes:
        for at, (known, selected_by, _) in enumerate(self._shares):
            if (known, selected_by) == (digest, selection):
                return self._shares.pop(at)[2]
        return selected(read_bundle(self._blobs, digest), selection)

    def to_ask_for(
        self, supervisor: str, entries: Collection[TopologyEntry], is_alive: Callable[[str], bool], now: float
    ) -> tuple[str, ...]:
        """The missing bundles to request from this supervisor. All supervisors that run the topology take turns."""
        if not self.is_required:
            return ()
        found = set()
        missing = {digest for digest in {entry.plan.bundle for entry in entries} if not self.has(digest)}
        for entry in entries:
            if entry.plan.bundle in missing:
                alive = sorted(filter(is_alive, entry.supervisors))
                if alive and alive[int(now / SEND_TURN_S) % len(alive)] == supervisor:
                    found.add(entry.plan.bundle)
        return tuple(sorted(found))

    def note_state(self, name: str, digests: Iterable[str]) -> None:
        """Remember that these blobs have state of the topology `name`, even if nothing refers to them later."""
        self._state.setdefault(name, set()).update(digests)

    def delete_state(self, name: str, named: Set[str]) -> None:
        """Delete its blobs at once, except those in use. Other unused blobs may be uploads that await their submit."""
        for digest in self._state.get(name, set()) - named:
            self._blobs.delete(digest)
            self._state[name].remove(digest)

    def deadline(self) -> float:
        """When the next `clean` is due."""
        return self._cleaned_at + min(CLEAN_S, self._expiry_s)

    def clean(self, named: Set[str], now: float) -> None:
        """Delete bundles that were unused for the expiry time, and uploads that were abandoned."""
        if now < self.deadline():
            return
        self._cleaned_at = now
        for digest in self._unnamed.overdue(self._blobs.digests(), named, now):
            self._blobs.delete(digest)
        there = self._blobs.digests()
        self._state = {name: digests & there for name, digests in self._state.items() if not digests.isdisjoint(there)}
        self._blobs.expire(now - self._expiry_s)
