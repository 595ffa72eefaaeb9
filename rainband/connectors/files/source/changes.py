"""The source under `FileSpout(changes=True)`, which compares each listing with the files that it has emitted.

There is one partition, whose position is the list of those files. So what changes while the topology is down is found
in the same way as any other change.

An at-least-once sink may write a change that a crash then erases from that list. If the file changes back meanwhile, no
listing would show a difference. So for such a sink, a path is first *announced* in the position, and its change is
emitted only after a checkpoint. After a restart, announced paths are *in doubt*, and are emitted whatever they contain.
"""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from datetime import UTC, datetime
from hashlib import sha256
from math import inf
from typing import Any, NamedTuple

from rainband import Wakeup
from rainband.connectors.files.source.decompression import PIECE, Content
from rainband.connectors.files.source.listing import Entry, Files, LocalFiles, is_within
from rainband.connectors.files.source.moving import patterns_matching
from rainband.connectors.files.source.source import FOLLOW_S, LISTED_PER_S, REMOTE_FOLLOW_S, SETTLE_S
from rainband.connectors.files.source.text import BLOCK_BYTES
from rainband.core.pattern_index import PatternIndex
from rainband.formats.fields import Decoded
from rainband.sources.built_in import BuiltInSource
from rainband.sources.contract import Block, Damaged, Reader, SourceContext
from rainband.sources.deletions import DELETE
from rainband.sources.partitions import ListingPace
from rainband.topology.traits.divisions import ONE_PARTITION

PARTITION = "//changes"  # which is no file's name
CHANGE_FIELDS = ("path", "op")
NO_CHECKPOINT = (
    "it resumes without a checkpoint. After a crash, it misses the deletion of a file that was created just before, "
    "and is gone now. To prevent that, write the results with a sink"
)

KnownFile = tuple[bytes, bytes, bytes]
"""The path, a digest of how it was listed, and one of the content that was emitted, or b"" if none was."""


class Change(NamedTuple):
    content: bytes | Damaged | None
    path: str
    op: str


class FileChanges(BuiltInSource):
    """`find` gives the files. Rows have the decoder's fields, and then those of CHANGE_FIELDS that it lacks."""

    _division = ONE_PARTITION

    def __init__(
        self, find: Callable[[SourceContext], Files], follow: bool, remote: bool, settle_s: float | None
    ) -> None:
        self.find = find
        self.ends = not follow
        self.blocking = remote
        self.settle_s = settle_s
        self.is_bounded = self.announces = False

    def stop_at_end(self) -> None:
        self.ends = self.is_bounded = True

    def start(self, context: SourceContext) -> None:
        super().start(context)
        if context.feed is not None and not self.is_bounded:  # a bounded run never commits
            self.announces = context.feed.results_written() == "at once"

    def resume(self, positions: Mapping[str, Any]) -> None:
        if PARTITION in positions and self.is_own(PARTITION) and not self.context.task.plan.has_state:
            self.context.task.report_notice(NO_CHECKPOINT)

    def partitions(self) -> list[str]:
        return [PARTITION]

    def open(self, partition: str, position: Any) -> Reader:
        return ChangeReader(self, position)

    def row(self, change: Change) -> Decoded:
        if isinstance(change.content, Damaged):
            return change.content
        decoder, own = self.context.decoder, {"path": change.path, "op": change.op}
        row: Decoded
        if change.op == DELETE:  # a model might reject the missing content
            row = tuple(map(own.get, decoder.fields.names))
        else:
            (row,) = decoder.mappings([{one.key: own.get(one.name, change.content) for one in decoder.fields.read}])
        added = [value for name, value in own.items() if name not in decoder.fields.names]
        return row + tuple(added) if isinstance(row, tuple) else row

    def block(self, changes: Sequence[Change]) -> Block:
        return Block(
            changes,
            lambda records: list(map(self.row, records)),
            lambda index: changes[index].path,
            raw=lambda index: content if isinstance(content := changes[index].content, bytes) else None,
            state=lambda index: changes[index][1:],
        )

    def decode_again(self, raw: Any, state: Any) -> Decoded:
        change = Change(raw, *state)
        if raw is None and change.op != DELETE:
            return ValueError("its dead letter does not contain the file, which is read again when it changes")
        return self.row(change)


class ChangeReader(Reader):
    """Its position is a counter, whether the first listing is still being read, the known files and announced paths."""

    def __init__(self, source: FileChanges, position: Any) -> None:
        self.source = source
        self.files = source.find(source.context)
        is_local = isinstance(self.files, LocalFiles)
        self.patterns = PatternIndex(map(os.path.normpath, self.files.patterns) if is_local else self.files.patterns)
        self.position = position
        revision, is_snapshot, known, announced = (0, True, (), ()) if position is None else position
        self.revision: int = revision
        self.is_snapshot: bool = is_snapshot
        self.known: dict[str, KnownFile] = {os.fsdecode(file[0]): tuple(file) for file in known}
        self.in_doubt: set[str] = set(map(os.fsdecode, announced))
        for path in self.in_doubt:
            name, _, emitted = self._file(path)
            self.known[path] = name, b"", emitted  # which matches no listing
        self.announced: set[str] = set()
        self.announced_in = self.committed = 0  # revisions
        self.snapshot: set[str] = set()  # the paths of the first listing that have not been read
        self.changed_since: dict[Entry, float] = {}
        self.due: deque[tuple[str, Entry | None]] = deque()  # without an entry, the path was not listed
        self.list_at = -inf
        self.listing_pace = ListingPace()
        self.bytes_read = 0  # in this call of `read`

    def read(self, limit: int) -> Block | tuple[()]:
        if not self.due and self.source.context.now() >= self.list_at:
            self._list()
        changes: list[Change] = []
        self.bytes_read = 0
        self.awaits_commit = bool(self.due) and self.committed < self.announced_in
        while self.due and not self.awaits_commit and len(changes) < limit and self.bytes_read < BLOCK_BYTES:
            path, entry = self.due.popleft()
            try:
                change = self._deletion(path) if entry is None else self._new_content(entry)
            except OSError as error:  # the other files continue, and the next listing finds this one again
                self.outage_reason = f"cannot read {path}: {error}"
                if self.source.blocking:
                    break  # each further request may have to time out
            else:
                changes += [change] if change is not None else []
        self.is_snapshot = bool(self.snapshot)
        if self.position is None or tuple(self.position[:2]) != (self.revision, self.is_snapshot):
            announced = tuple(map(os.fsencode, self.announced | self.in_doubt))
            self.position = self.revision, self.is_snapshot, tuple(self.known.values()), announced
        self.has_unread = bool(self.due)
        self.ended = self.source.ends and not (self.due or self.changed_since or self.outage_reason)
        return self.source.block(changes) if changes else ()

    def commit(self, position: Any) -> None:
        self.committed = position[0]

    def lag(self) -> int:
        return max(len(self.due), len(self.changed_since))

    def wakeup(self) -> Wakeup | None:
        if self.awaits_commit:
            return Wakeup()
        return None if self.due else Wakeup(at=self.list_at)

    def _file(self, path: str) -> KnownFile:
        return self.known.get(path) or (os.fsencode(path), b"", b"")

    def _list(self) -> None:
        context = self.source.context
        clock = context.now if context.feed is None else context.feed._read_clock
        began_at = clock()
        listed, now = self.files.by_path(), context.now()
        unlisted = self.files.unlisted
        is_first = self.list_at == -inf
        if is_first and self.source.ends and not listed:
            self.source.context.task.report_notice("no file matches the spout's path on this worker")
        if is_first and self.is_snapshot:
            self.snapshot = {path for path in listed if not any(self._file(path)[1:])}
        self.snapshot &= listed.keys()
        interval_s = max(REMOTE_FOLLOW_S if self.source.blocking else FOLLOW_S, len(listed) / LISTED_PER_S)
        self.list_at = self.listing_pace.next_at(began_at, clock(), interval_s)
        changed = [one for path, one in listed.items() if self._file(path)[1] != _stamp(one)]
        self.changed_since = {entry: self.changed_since.get(entry, now) for entry in changed}
        self.due.extend([(path, None) for path in self.known if path not in listed and not is_within(path, unlisted)])
        self.due.extend([(entry.path, entry) for entry in changed if self._has_settled(entry, now)])
        if self.source.announces:
            self._announce({entry.path for entry in changed} | (self.known.keys() - listed.keys()))
        self.outage_reason = "; ".join(map(str, list(unlisted.values())[:3]))

    def _announce(self, paths: set[str]) -> None:
        if not paths <= self.announced:
            self.announced_in = self.revision = self.revision + 1
        self.announced = paths

    def _has_settled(self, entry: Entry, now: float) -> bool:
        if self.source.ends or self.files.are_whole:
            return True
        listed_s = now - self.changed_since[entry]
        if self.source.settle_s is not None:
            return listed_s >= self.source.settle_s
        age_s = datetime.now(UTC).timestamp() - entry.changed_at if entry.changed_at else 0.0
        return max(listed_s, age_s) > SETTLE_S

    def _deletion(self, path: str) -> Change | None:
        """Listings skip some folders that cannot be read, so look for the file itself. Raises OSError."""
        if not all(self.files.is_deleted(path, pattern) for pattern in patterns_matching(self.patterns, path)):
            return None
        self.revision += 1
        _, _, emitted = self.known.pop(path)
        self.announced.discard(path)
        was_in_doubt = self._resolve_doubt(path)
        return Change(None, path, DELETE) if emitted or was_in_doubt else None

    def _new_content(self, entry: Entry) -> Change | None:
        """None if the file was only touched, or has changed again since it was listed. Raises OSError."""
        path = entry.path
        name, _, emitted = self._file(path)
        content: bytes | Damaged
        try:
            content = self._content(entry)
            digest = sha256(content).digest()[:16]
        except Damaged as error:
            content, digest = error, emitted
        except FileNotFoundError:
            return None
        if self.files.is_growing(entry):
            return None
        new = "snapshot" if path in self.snapshot else "insert"
        self.revision += 1
        self.known[path] = name, _stamp(entry), digest
        self.snapshot.discard(path)
        self.announced.discard(path)
        del self.changed_since[entry]
        if isinstance(content, bytes) and not self._resolve_doubt(path) and digest == emitted:
            return None
        return Change(content, path, "update" if emitted else new)

    def _resolve_doubt(self, path: str) -> bool:
        """Returns whether the path was in doubt."""
        was_in_doubt = path in self.in_doubt
        self.in_doubt.discard(path)
        return was_in_doubt

    def _content(self, entry: Entry) -> bytes:
        bytes_max = self.source.context.task.config["topology.max.value.bytes"]
        whole = bytearray()
        with closing(Content(self.files.open(entry), entry.path, is_text=False)) as content:
            while piece := content.read(PIECE):
                whole += piece
                self.bytes_read += len(piece)
                if len(whole) > bytes_max:
                    raise Damaged(f"it is larger than topology.max.value.bytes ({bytes_max:,})")
        return bytes(whole)


def _stamp(entry: Entry) -> bytes:
    return sha256(repr((entry.size, entry.changed_at, entry.version)).encode()).digest()[:8]
