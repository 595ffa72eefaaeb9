"""The cluster's state in ZooKeeper, for several Nimbuses.

    <root>/facts            format, cluster id, epoch, number of batches, token of the last one. Its version guards all
    <root>/is-<cluster id>  exists as long as this root belongs to that cluster
    <root>/entries/         one node per key, with ':' instead of '/'
    <root>/large/           pieces of values that are too large for one node, named by the entry that they belong to
    <root>/election/        one ephemeral sequential node per candidate, `<identity>-<number>`

Every batch is one transaction that also sets `facts`, at the version that its writer saw last. So a leader that was
replaced cannot write any more, and none of its queued requests can either. If an answer is lost, `facts` is read again,
and its token shows whether the batch was accepted. If that cannot be found out in time, the writer stops leading.
"""

from __future__ import annotations

import contextlib
import hashlib
import logging
import secrets
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

import msgspec
from kazoo import exceptions as zk

from rainband.core.clock import Clock, SystemClock
from rainband.errors import RainbandError, Refused, StoreError, UsageError
from rainband.nimbus.store.election import ElectionStatus
from rainband.nimbus.store.interface import (
    FIRST_FORMAT,
    FORMAT,
    Change,
    Put,
    StoredState,
    check_changes,
    format_after,
    stale_epoch,
)
from rainband.nimbus.store.zookeeper.connection import LOST, ZooKeeperConnection, ZooKeeperTls, parse, unavailable
from rainband.nimbus.store.zookeeper.election import ZooKeeperElection

log = logging.getLogger("rainband.zookeeper")

CALL_S = 2.5
LOAD_S = 10.0
PIECE_BYTES = 512 * 1024
INLINE_BYTES = 256 * 1024
BATCH_BYTES_MAX = 900 * 1024
CHANGE_BYTES = 200


class ClusterFacts(msgspec.Struct, frozen=True):
    """The node that guards all writes. `token` identifies the last batch."""

    format: int
    cluster_id: str
    epoch: int = 0
    version: int = 0
    token: str = ""


class LargeValue(msgspec.Struct, frozen=True):
    """The location of the pieces of a large value. `digest` is its SHA-256."""

    name: str
    pieces: int
    digest: str

    def names(self) -> list[str]:
        return [f"{self.name}-{number:03d}" for number in range(self.pieces)]


@dataclass(frozen=True, slots=True)
class NodeChange:
    """One node of a batch: its new content, or None to delete it, and the large value that it refers to."""

    key: str
    content: bytes | None
    large: LargeValue | None = None


@dataclass(frozen=True, slots=True)
class StoredEntries:
    """All entries: their values, the errors of unreadable ones, and the large value that each refers to."""

    values: dict[str, bytes]
    unreadable: dict[str, str]
    known: dict[str, LargeValue | None]


class ZooKeeperStore:
    """A `Store` and an `Election` at `url`, with the digest `credentials` ("user:password").

    Connects in the background. All methods except `standing` wait up to a few seconds, and then raise
    ClusterUnavailable "state store unavailable". `identity_file` stores the cluster id across restarts, so that a wiped
    root is refused.
    """

    def __init__(
        self,
        url: str,
        credentials: str,
        *,
        session_s: float = 9.0,
        identity_file: Path | None = None,
        clock: Clock | None = None,
        tls: ZooKeeperTls | None = None,
    ) -> None:
        self._tls = tls
        self._identity_file = identity_file
        self._cluster_id = ""
        self._epoch = 0
        self._guard = -1
        self._last = ClusterFacts(FIRST_FORMAT, "")
        self._known: dict[str, LargeValue | None] = {}
        self._lock = threading.RLock()
        self._clock = clock or SystemClock()
        self._connection, self._campaign = self._connect(url, credentials, session_s)

    def _connect(self, url: str, credentials: str, session_s: float) -> tuple[ZooKeeperConnection, ZooKeeperElection]:
        connection = ZooKeeperConnection(parse(url), credentials, session_s, self._clock, self._session_lost, self._tls)
        return connection, ZooKeeperElection(connection, self._prepare)

    @property
    def cluster_id(self) -> str:
        if not self._cluster_id:
            with self._lock, self._connection.guarded():
                self._facts(self._clock.now() + CALL_S)
        return self._cluster_id

    @property
    def allowed_format(self) -> int:
        return max(self._last.format, self._campaign.formats.common)

    def lead(self, above: int = 0) -> int:
        with self._lock, self._connection.guarded():
            until = self._clock.now() + LOAD_S
            while True:
                facts, self._guard, entries = self._load(until)
                self._known = entries.known
                epoch = max(facts.epoch, above) + 1
                new = msgspec.structs.replace(facts, epoch=epoch, token=secrets.token_hex(16))
                if self._commit(new, [], until):
                    self._epoch = new.epoch
                    if not entries.unreadable:  # otherwise keep all pieces, because an entry may be repaired
                        self._sweep()
                    return new.epoch

    def read_all(self, only: tuple[str, ...] = ()) -> StoredState:
        last = self._last
        with self._connection.guarded():  # without the lock, because a reader must not block the leader
            facts, _, entries = self._load(self._clock.now() + LOAD_S, only)
        if self._epoch and (facts.epoch, facts.version) < (last.epoch, last.version):
            self._abdicate("ZooKeeper's data is older than our last write, so it comes from a copy")
        return StoredState(facts.cluster_id, facts.epoch, facts.version, entries.values, entries.unreadable)

    def write(self, epoch: int, changes: Sequence[Change]) -> None:
        checked = check_changes(changes)
        with self._lock, self._connection.guarded():
            until = self._clock.now() + CALL_S
            if epoch == 0 or epoch != self._epoch:
                if epoch != 0 and self._epoch == 0:
                    raise unavailable("this Nimbus is no longer the leader")
                raise stale_epoch(epoch, self._facts(until)[0].epoch)
            steps = self._plan(checked, until)
            version, needed = self._last.version + 1, format_after(self._last.format, checked)
            new = msgspec.structs.replace(self._last, format=needed, version=version, token=secrets.token_hex(16))
            try:
                taken = self._commit(new, steps, until)
            except BaseException:
                if self._epoch:  # we know that it was not accepted
                    self._drop([name for step in steps if step.large is not None for name in step.large.names()])
                raise
            if not taken:
                newest = self._facts(until)[0].epoch
                self._abdicate(f"stale leader: epoch {epoch} was superseded by epoch {newest}")
                raise stale_epoch(epoch, newest)
            self._replace_known(steps)

    def purge(self) -> None:
        """ZooKeeper purges its own logs and snapshots."""

    def close(self) -> None:
        self._campaign.close()
        self._connection.close()

    # The election.

    def stand(self, address: str, wake: Callable[[], None]) -> None:
        self._campaign.begin(address, wake)

    def standing(self, now: float) -> ElectionStatus:
        return self._campaign.standing(now)

    def resign(self) -> None:
        self._campaign.resign()

    def _session_lost(self) -> None:
        campaign = getattr(self, "_campaign", None)  # kazoo may call this before our constructor has returned
        if campaign is not None:
            campaign.lost()

    def _abdicate(self, reason: str) -> None:
        self._epoch = 0
        self._campaign.resign()
        log.warning("%s; this Nimbus is stepping down", reason)

    # The owner of the root

    def _facts(self, until: float) -> tuple[ClusterFacts, int]:
        """The facts and the version of their node, including all earlier writes. Created at the first start."""
        while True:
            try:
                data, version = self._connection.get_synced("facts", until=until)
                break
            except zk.NoNodeError:
                self._make(until)
            except LOST:
                self._connection.pause(until)
        facts = msgspec.json.decode(data, type=ClusterFacts)
        if facts.format > FORMAT:
            root = self._connection.place.root
            raise StoreError(
                f"{root} in ZooKeeper has format {facts.format}, but this rainband uses format {FORMAT}",
                "Start the newer version of rainband that wrote it, or choose another path",
            )
        self._recognise(facts.cluster_id, until)
        return facts, version

    def _prepare(self, until: float) -> bool:
        """Check that the root is ours, and recreate missing nodes that contained no topology. Returns whether there
        were any.
        """
        facts, version = self._facts(until)
        missing = {f"is-{facts.cluster_id}", "large", "election"} - set(self._connection.children(until=until))
        if missing:
            batch = self._connection.batch()
            batch.check("facts", version=version)
            for name in sorted(missing):
                batch.create(name, data=b"")
            reason = batch.commit(until)
            if reason is not None and not isinstance(reason, (zk.NodeExistsError, zk.BadVersionError)):
                raise reason
            log.warning("recreated in ZooKeeper: %s", ", ".join(map(self._connection.path, sorted(missing))))
        return bool(missing)

    def _make(self, until: float) -> None:
        """Create an empty state, unless we know that there was one."""
        known = self._cluster_id or self._remembered()
        if known:
            raise self._mismatch(
                f"this Nimbus belongs to {known}, but {self._connection.place.root} in ZooKeeper is empty"
            )
        self._connection.make_root(until)
        cluster_id = secrets.token_hex(16)
        batch = self._connection.batch()
        batch.create("facts", data=msgspec.json.encode(ClusterFacts(FIRST_FORMAT, cluster_id)))
        for name in (f"is-{cluster_id}", "entries", "large", "election"):
            batch.create(name, data=b"")
        reason = batch.commit(until)
        if isinstance(reason, zk.NodeExistsError) and "facts" not in self._connection.children(until=until):
            what = (
                f"{self._connection.place.root} in ZooKeeper is not empty, but {self._connection.path('facts')} "
                "does not exist"
            )
            raise StoreError(what, "Restore ZooKeeper's data, or choose another path")
        if reason is not None and not isinstance(reason, zk.NodeExistsError):
            raise reason

    def _recognise(self, cluster_id: str, until: float) -> None:
        if self._cluster_id == cluster_id:
            return
        known = self._cluster_id or self._remembered()
        if known and known != cluster_id:
            root = self._connection.place.root
            raise self._mismatch(f"this Nimbus belongs to {known}, but {root} in ZooKeeper to {cluster_id}")
        self._connection.check_acl(until)
        if self._identity_file is not None and not known:
            try:
                self._identity_file.write_text(cluster_id)
            except OSError as error:
                raise UsageError(f"cannot write {self._identity_file}: {error.strerror}") from None
        self._cluster_id = cluster_id

    def _remembered(self) -> str:
        if self._identity_file is None:
            return ""
        try:
            return self._identity_file.read_text(errors="replace").strip()
        except FileNotFoundError:
            return ""
        except OSError as error:
            raise UsageError(f"cannot read {self._identity_file}: {error.strerror}") from None

    def _mismatch(self, what: str) -> Refused:
        fix = "Restore ZooKeeper's data"
        if self._identity_file is not None:
            fix += f", or stop all workers and remove {self._identity_file} to start with an empty state"
        return Refused(f"cluster id mismatch: {what}", fix)

    # Reading.

    def _load(self, until: float, only: tuple[str, ...] = ()) -> tuple[ClusterFacts, int, StoredEntries]:
        """The facts, their version, and the entries, all from the same moment, without a batch in between.

        This does not change what a leader needs for writing. After reading a newer leader's state, an old leader must
        still fail. With `only`, batches may come in between, because a busy leader never pauses for long enough.
        """
        while True:
            facts, guard = self._facts(until)
            try:
                entries = self._read_entries(until, only)
                again = guard if only else self._facts(until)[1]
            except zk.NoNodeError:
                continue
            except LOST:
                self._connection.pause(until)
                continue
            if again == guard:
                return facts, guard, entries

    def _read_entries(self, until: float, only: tuple[str, ...]) -> StoredEntries:
        names = [name for name in self._names(until) if not only or name.partition(":")[0] in only]
        asked = [(name.replace(":", "/"), self._connection.ask("entries", name, until=until)) for name in names]
        found = StoredEntries({}, {}, {})
        for key, result in asked:
            found.known[key] = None
            try:
                content: bytes = self._connection.wait(result, until)[0]
                large = msgspec.json.decode(content[1:], type=LargeValue) if content[:1] == b"L" else None
                found.known[key] = large
                found.values[key] = content[1:] if large is None else self._read_large(key, large, until)
            except (zk.NoAuthError, msgspec.DecodeError, StoreError) as error:
                found.unreadable[key] = str(error) or "it requires different credentials"
        return found

    def _names(self, until: float) -> list[str]:
        """The names of all entry nodes."""
        try:
            return sorted(self._connection.children("entries", until=until))
        except zk.NoNodeError:
            what = f"{self._connection.path('entries')} in ZooKeeper was deleted, and all topologies with it"
            raise StoreError(what, "Restore ZooKeeper's data") from None

    def _read_large(self, key: str, large: LargeValue, until: float) -> bytes:
        asked = [self._connection.ask("large", name, until=until) for name in large.names()]
        try:
            value = b"".join(self._connection.wait(result, until)[0] for result in asked)
        except zk.NoNodeError:
            raise StoreError(f"pieces of {key} in ZooKeeper are missing") from None
        if hashlib.sha256(value).hexdigest() != large.digest:
            raise StoreError(f"the pieces of {key} in ZooKeeper were changed")
        return value

    # Writing.

    def _plan(self, changes: Sequence[Change], until: float) -> list[NodeChange]:
        """The change of each node. Large values are written first, and stay unused until the batch refers to them."""
        steps = [NodeChange(c.key, b"V" + c.value if isinstance(c, Put) else None) for c in changes]
        sizes = [len(step.content or b"") for step in steps]
        total = sum(sizes) + sum(len(step.key) + CHANGE_BYTES for step in steps)
        for size, index in sorted(zip(sizes, range(len(steps)), strict=True), reverse=True):
            content = steps[index].content
            if content is None or size <= CHANGE_BYTES or (size <= INLINE_BYTES and total <= BATCH_BYTES_MAX):
                break
            steps[index] = self._put_large(steps[index].key, content[1:], until)
            total += len(steps[index].content or b"") - size
        if total > BATCH_BYTES_MAX:
            raise StoreError(f"{len(changes)} changes take {total} bytes, more than {BATCH_BYTES_MAX} in ZooKeeper")
        return steps

    def _put_large(self, key: str, value: bytes, until: float) -> NodeChange:
        pieces = [value[at : at + PIECE_BYTES] for at in range(0, len(value), PIECE_BYTES)]
        large = LargeValue(secrets.token_hex(16), len(pieces), hashlib.sha256(value).hexdigest())
        for name, piece in zip(large.names(), pieces, strict=True):
            self._connection.create("large", name, data=piece, until=until)
        return NodeChange(key, b"L" + msgspec.json.encode(large), large)

    def _commit(self, facts: ClusterFacts, steps: Sequence[NodeChange], until: float) -> bool:
        """Write all changes, guarded by `facts`. Returns False if another batch came first. Stops leading if the result
        stays unknown.
        """
        done: bool | None = None
        while done is None:
            try:
                done = self._try_commit(facts, steps, until)
            except LOST as error:
                done = self._was_committed(facts, until, error)
        if done:
            self._last, self._guard = facts, self._guard + 1
        return done

    def _try_commit(self, facts: ClusterFacts, steps: Sequence[NodeChange], until: float) -> bool | None:
        batch = self._connection.batch()
        batch.check(f"is-{facts.cluster_id}")
        batch.set("facts", data=msgspec.json.encode(facts), version=self._guard)
        for step in steps:
            node = step.key.replace("/", ":")
            if step.content is None:
                if step.key in self._known:
                    batch.delete("entries", node)
            elif step.key in self._known:
                batch.set("entries", node, data=step.content)
            else:
                batch.create("entries", node, data=step.content)
        reason = batch.commit(until)
        if reason is None or isinstance(reason, zk.BadVersionError):
            return reason is None
        if self._look_again(until):
            return None
        raise reason

    def _look_again(self, until: float) -> bool:
        """Whether another client has changed our root, so that the rejected batch may succeed when it is retried.

        No other batch can be the reason, because the guard was right. Raises an error if the root is no longer ours.
        """
        made = self._prepare(until)
        before = self._known
        self._known = {key: before.get(key) for key in (name.replace(":", "/") for name in self._names(until))}
        if odd := self._known.keys() ^ before.keys():
            log.warning("another client created or deleted entries in ZooKeeper: %s", ", ".join(sorted(odd)))
        return made or bool(odd)

    def _was_committed(self, facts: ClusterFacts, until: float, lost: Exception) -> bool | None:
        """Whether a batch without an answer was accepted. None means that it was not, and may be retried."""
        try:
            found, version = self._facts(until)
        except (*LOST, RainbandError) as error:
            self._abdicate("a response from the state store was lost")
            raise (error if isinstance(error, RainbandError) else lost) from None
        if found.token == facts.token:
            return True
        if version > self._guard + 1:  # our batch may have been the first of several
            self._abdicate("a response from the state store was lost, and others have written since")
            raise lost
        return None if version == self._guard else False

    def _replace_known(self, steps: Sequence[NodeChange]) -> None:
        """Update the current entries, and delete pieces that no entry refers to any more."""
        old = [large for step in steps if (large := self._known.pop(step.key, None)) is not None]
        self._known.update({step.key: step.large for step in steps if step.content is not None})
        self._drop([name for large in old for name in large.names()])

    def _drop(self, names: Sequence[str]) -> None:
        """Delete pieces without waiting. The next leader removes any that remain."""
        for name in names:
            self._connection.delete("large", name)

    def _sweep(self) -> None:
        """Delete pieces whose batch was never written."""
        used = {name for large in self._known.values() if large is not None for name in large.names()}
        with contextlib.suppress(*LOST):
            found = self._connection.children("large", until=self._clock.now() + CALL_S)
            self._drop(sorted(set(found) - used))
