"""The source under `FileSpout`. Each file is a partition."""

from __future__ import annotations

import codecs
import io
import os
import weakref
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from itertools import takewhile
from math import inf
from typing import Any, override
from zlib import crc32

from rainband import UsageError
from rainband.connectors.files.source.assignment import NOTICE_BYTES_MIN, SpreadAssignment, describe_idle_tasks
from rainband.connectors.files.source.binary_formats import Rewritten, TableRecords
from rainband.connectors.files.source.decompression import HEAD, Content, Download, choose_encoding, compression_of
from rainband.connectors.files.source.downloads import is_append_blob
from rainband.connectors.files.source.exports import counts_repeats, extend_sample, make_refusal
from rainband.connectors.files.source.following import Following
from rainband.connectors.files.source.items import ItemRecords
from rainband.connectors.files.source.lake_folders import LakeCheck
from rainband.connectors.files.source.listing import Entry, Files, LocalFiles, RemoteFiles, is_within
from rainband.connectors.files.source.moving import moved_files
from rainband.connectors.files.source.recoding import find_encodings, recode
from rainband.connectors.files.source.rewrites import Rewrites
from rainband.connectors.files.source.text import (
    BLOCK_BYTES,
    Replaced,
    TextOptions,
    TextRecords,
    make_encoding_error,
    refusal,
)
from rainband.connectors.files.source.tracking import Position, Tracked, Tracker, family_of, path_of
from rainband.connectors.files.source.versions import doubt_about, feeds_shared_value
from rainband.errors.kinds import with_reason
from rainband.formats import Avro, Csv, Format, Json, Lines, Parquet, Raw
from rainband.formats.decoding import Decoder
from rainband.formats.fields import Decoded
from rainband.formats.json.items import splitter_of
from rainband.runtime.compatibility.source_changes import find_each_changes, make_item_mark
from rainband.sources.built_in import BuiltInSource
from rainband.sources.contract import Block, Damaged, PartlyListed, Reader, SourceContext
from rainband.topology.traits.divisions import FOLLOWED, MIXES, ONE_PARTITION
from rainband.topology.traits.source_traits import SourceTraits

FORMATS: dict[str, Format] = {
    **dict.fromkeys(("csv", "tsv", "psv", "tab"), Csv()),
    **dict.fromkeys(("json", "jsonl", "ndjson", "geojson"), Json()),
    **dict.fromkeys(("parquet", "pq"), Parquet()),
    **dict.fromkeys(("txt", "log"), Lines()),
    "avro": Avro(),
}
TABLES = (Parquet, Avro, Raw)
Records = TextRecords | TableRecords
OPEN_MAX, REMOTE_OPEN_MAX = 128, 16
FOLLOW_S, REMOTE_FOLLOW_S = 0.25, 5.0
FIRST_FILE_S = 5.0  # then a notice says that a followed path does not exist
LISTED_PER_S = 1000  # files, so that a full folder does not keep the worker busy
SETTLE_S = 2.0  # a followed file that cannot be read in parts must be unchanged for so long
PATIENCE_S = 60.0  # so long a writer may pause before a followed file counts as damaged, or its last line is reported
SCANNED_ROWS = 10_000
SETTLE_FIX = "pass settle_s= to FileSpout: the seconds after which an unchanged file counts as complete"


def format_of(path: str, given: Format | None, width: int) -> Format | None:
    """The format of a file whose rows have `width` fields. None if its content has to show it."""
    suffixes = [part.partition("?")[0].partition("-")[0] for part in os.path.basename(path).lower().split(".")[:0:-1]]
    named = next((FORMATS[suffix] for suffix in suffixes if suffix in FORMATS), Lines())
    return given or (None if isinstance(named, Lines) and width > 1 else named)


def records_of(content: Content, format: Format | None, decoder: Decoder, options: TextOptions) -> Records:
    if isinstance(format, TABLES):
        return TableRecords(content, format, decoder, options.bytes_max)
    has_documents = getattr(format, "each", "") not in ("", "$")  # a top-level array is streamed
    return (ItemRecords if has_documents else TextRecords)(content, format, decoder, options)


def decode_text_again(context: SourceContext, raw: Any, state: Any, options: TextOptions) -> Decoded:
    """Decode the record of a dead letter as a file of its own, with the header that its file had."""
    if state is None:
        return ValueError("its dead letter does not contain the original record. Correct the file, and read it again")
    (path, header, *undecoded), decoder = state, context.decoder
    if undecoded:
        data = undecoded[0] or raw  # an item is its own bytes
        try:
            text = data.decode(choose_encoding(data, options.encoding), options.errors)
        except UnicodeError:
            return make_encoding_error(options.encoding)
        raw = text if undecoded[0] else text.encode()
    format = format_of(path, decoder.format, len(decoder.fields.read))
    if isinstance(format, TABLES):
        return decoder.objects([raw])[0]
    if isinstance(raw, bytes):  # an item
        return decoder.with_dates_of([raw]).decode([raw])[0]
    text = f"{header}\n{raw}\n" if header is not None and getattr(format, "header", True) else f"{raw}\n"
    content = Content(io.BytesIO(text.encode()), "", True)
    block = TextRecords(content, format, decoder, TextOptions()).take(path, 1, True)
    return block.decode()[0] if block else ValueError("it is not a row in this format")


def with_path(block: Block, path: str) -> Block:
    """The block with `path` as the last value of each row. It has no layout, since other parsers would miss that."""

    def decode(records: Any) -> list[Decoded]:
        return [row + (path,) if isinstance(row, tuple) else row for row in block.decoder(records)]

    return replace(block, decoder=decode, layout=None)


class FileSource(BuiltInSource):
    """`find` gives the files, and `shown` names them for people. `settle_s` is that of FileSpout."""

    sequential = _takes_each = True
    adds_path = False
    rereads = True  # a file that was written anew, even if its rows then count twice
    assignment: SpreadAssignment | None = None
    has_checked_tasks = False
    is_bounded = False
    is_one_file = False
    has_failed = False
    may_grow = False  # in a bounded run of followed files, whose last line may be incomplete
    is_continued = False  # by a later bounded run

    def __init__(
        self,
        find: Callable[[SourceContext], Files],
        shown: str,
        follow: bool,
        remote: bool,
        options: TextOptions,
        settle_s: float | None = None,
    ) -> None:
        self.settle_s = settle_s
        self.listed_at = 0.0
        self.find = find
        self.shown = shown
        self.options = options
        self.encoding = codecs.lookup(options.encoding).name if options.encoding else ""
        self.ends = not follow
        self.blocking = remote
        self.opened: dict[FileReader, None] = {}  # the one that was read longest ago comes first
        self.records_read, self.bytes_read = 1, 100.0  # for the lag, which begins with a guess

    @property
    def is_followed(self) -> bool:
        """Whether its files may grow or move, also between two bounded runs."""
        return not self.ends or (self.may_grow and self.is_continued)

    @property
    def may_rotate(self) -> bool:
        return self.is_followed and not self.blocking

    @override
    def _describe_source(self) -> SourceTraits:
        division = MIXES if self.ends else FOLLOWED
        traits = replace(super()._describe_source(), is_static=self.ends and self.replays)
        return replace(traits, division=ONE_PARTITION if self.is_one_file else division)

    def stop_at_end(self) -> None:
        self.may_grow, self.ends, self.is_bounded, self.opened = not self.ends, True, True, {}

    def start(self, context: SourceContext) -> None:
        super().start(context)
        self.files = self.find(context)
        self.lake_check = LakeCheck(context)
        self.options = replace(self.options, bytes_max=context.task.config["topology.max.value.bytes"])
        self.is_continued = context.task.config["topology.event.keep.open"] is not None  # as --bounded --state sets it
        self.has_versions = feeds_shared_value(context.task)
        self.rewrites = self._make_rewrites()
        self.tracker = Tracker(self.head_of, self.may_rotate, self._fits_recoded, self.rewrites)
        self.following = Following(self.files, self.tracker, context.task, self.is_own) if self.is_followed else None
        # The plan decides, because tasks exchange their positions only at a deploy that changes what it says.
        reads = {} if context.is_alone else context.task.plan.components[context.task.component].reads
        self.assignment = SpreadAssignment() if SpreadAssignment.name in reads.get("assignment", ()) else None
        self.reported_folders: set[str] = set()
        self.first_file_due_at: float | None = None
        self.awaits_first_file = not self.ends and context.task.task_index == 0
        self.versions: set[str] = set()  # the paths that were known before the next listing
        self.unsettled: dict[str, float] = {}  # the versions that are not complete yet, and since when

    def _make_rewrites(self) -> Rewrites | None:
        if self.rereads or self.has_versions or isinstance(self.context.decoder.format, Raw):
            return None
        if not counts_repeats(self.context.task):
            return None
        may_wait = not self.ends and not self.files.are_whole
        # A followed file may be a log, and only its rows tell that from an export.
        return Rewrites(self._scan, self.context.now, SETTLE_S if may_wait else 0.0, compares_rows=self.is_followed)

    def renamed(self, positions: Mapping[str, Any]) -> dict[str, str]:
        return moved_files(positions, self.files, self.head_of, self._fits_recoded)

    def resume(self, positions: Mapping[str, Any]) -> None:
        self.lake_check.note_resumed()
        self.versions.update(map(path_of, positions))
        if self.rewrites and any(Position.from_tuple(position).sample for position in positions.values()):
            self.rewrites.compares_rows = True  # a job from 0.18.0 may rely on that for a daily file
        for name, position in positions.items():
            if self.is_own(name):
                self.tracker.add(name, Position.from_tuple(position))

    def partitions(self) -> list[str]:
        self.renew_after_failure()
        try:
            self._list()
        except Exception:
            self.has_failed = True
            raise
        # A stored partition begins only once a listing shows what has become of its file.
        names = [name for name, file in self.tracker.files.items() if file.entry or file.is_gone]
        if errors := list(self.files.unlisted.values()):
            raise PartlyListed("; ".join(map(str, errors[:3])), names) from errors[0]
        return names

    def _await_first_file(self, has_any: bool) -> None:
        """A mistyped path would otherwise look like an empty folder."""
        if self.first_file_due_at is None:
            self.first_file_due_at = self.listed_at + FIRST_FILE_S
        if has_any or not isinstance(self.files, LocalFiles) or self.files.has_any_root():
            self.awaits_first_file = False
        elif self.listed_at >= self.first_file_due_at:
            self.awaits_first_file = False
            self.context.task.report_notice(f"no file matches {self.shown} yet")

    def _list(self) -> None:
        matching = self.files.matching(followed=self.may_grow or not self.ends)
        self.listed_at = self.context.now()
        self.lake_check.check(self.files, matching)
        if isinstance(self.files, LocalFiles) and self.context.task.task_index == 0:
            for folder in sorted(self.files.skipped.keys() - self.reported_folders):
                self.context.task.report_notice(f"skipping the folder {folder}: {self.files.skipped[folder].strerror}")
            self.reported_folders = set(self.files.skipped)
        if self.awaits_first_file:
            self._await_first_file(bool(matching or self.tracker.used))
        if self.may_grow and not matching:
            self.context.task.report_notice(f"no file matches {self.shown}")
        elif self.ends and not (matching or self.tracker.used or self.files.unlisted):
            error = UsageError(f"no file matches {self.shown} on this worker", "Correct the path, or pass follow=True")
            raise with_reason(error, "no_files_on_worker")
        self.follow_s = max(REMOTE_FOLLOW_S if self.blocking else FOLLOW_S, len(matching) / LISTED_PER_S)
        try:
            self._track(matching)
        except FileNotFoundError:  # a rotation is under way, so look again next time
            if self.ends:
                raise
        if self.has_versions and self.context.task.task_index == 0:
            self._check_versions(matching)
        if not self.has_checked_tasks and self.context.task.task_index == 0:
            self._report_idle_tasks(matching)
        self.tracker.forget_ended()

    def _track(self, matching: list[Entry]) -> None:
        beside: list[Entry] = []
        if self.following is not None:
            matching, beside = self.following.extend(matching, self.listed_at)
        assigned = [entry for entry in matching if self.is_own(entry.path)]
        self._is_read_by_others = bool(matching) and not assigned
        self.tracker.update(assigned, beside, self._find_unlisted(matching))

    def _fits_recoded(self, position: Position, entry: Entry) -> bool:
        if position.encoding == self.encoding or isinstance(self.format_of(entry), TABLES):
            return False
        return next(find_encodings(position, partial(self.content_of, entry), self.encoding), None) is not None

    def _report_idle_tasks(self, matching: list[Entry]) -> None:
        """Report once that some tasks have no file, as soon as there is enough input for that to matter."""
        tasks = 1 if self.context.is_alone else len(self.context.task.tasks())
        if tasks == 1 or self.has_versions or sum(entry.size for entry in matching) < NOTICE_BYTES_MIN:
            return
        self.has_checked_tasks = True
        busy = len({self.task_of(entry.path, tasks) for entry in matching})
        if busy < tasks:
            self.context.task.report_notice(describe_idle_tasks(busy, tasks, self.may_rotate))

    def _find_unlisted(self, matching: list[Entry]) -> set[str]:
        """Return the known partitions that the listing lacks, although they may still exist."""
        files = self.files
        folders = [*(files.skipped if isinstance(files, LocalFiles) else files.unlisted)]
        if not folders and not self.blocking:
            return set()
        listed = {entry.path for entry in matching}
        absent = [file for file in self.tracker.files.values() if file.path not in listed and not file.is_gone]
        if isinstance(files, RemoteFiles) and files.is_s3:  # s3fs reports a forbidden object as missing
            named = {file.path for file in absent if not is_within(file.path, folders)}.intersection(files.patterns)
            folders += [path for path in named if not files.is_deleted(path, path)]
        return {file.name for file in absent if is_within(file.path, folders)}

    def renew_after_failure(self) -> None:
        """Read the secret again, and build a new client, if a listing or a read has failed."""
        if self.has_failed and isinstance(self.files, RemoteFiles):
            self.files.system.clear_instance_cache()
            self.files = self.find(self.context)
            self.has_failed = False

    def _check_versions(self, matching: list[Entry]) -> None:
        task, new = self.context.task, [entry for entry in matching if entry.path not in self.versions]
        times = {entry.path: self.files.changed_at(entry) for entry in new} if len(new) > 1 else {}
        self.versions = {entry.path for entry in matching}
        if not task.plan.components[task.component].dated and (doubt := doubt_about(times, len(task.tasks()))):
            task.report_notice(doubt)

    def has_turn(self, name: str, is_due: bool, is_unsettled: bool) -> bool:
        """Versions keep their order, so each waits a while for those before it that have not settled."""
        if is_unsettled or (is_due and self._is_behind_unsettled(name)):
            self.unsettled.setdefault(name, self.listed_at)
            return False
        self.unsettled.pop(name, None)
        return is_due

    def _is_behind_unsettled(self, name: str) -> bool:
        since = self.listed_at - PATIENCE_S - (self.settle_s or 0.0)
        before = takewhile(name.__ne__, self.tracker.files) if self.unsettled else ()
        return any(self.unsettled.get(other, -inf) > since for other in before)

    def task_of(self, partition: str, tasks: int) -> int:
        # One task must see a followed file under all the names that a rotation may give it.
        path = path_of(partition)
        if self.may_rotate:
            path = family_of(path)
        if self.assignment is None:  # it reads alone
            return super().task_of(path, tasks)
        return self.assignment.task_of(path, tasks)

    def open(self, partition: str, position: Any) -> Reader:
        self.renew_after_failure()
        file = self.tracker.files[partition]
        if position is not None:
            stored = Position.from_tuple(position)
            file.position = stored._replace(inode=file.position.inode, target=file.position.target)
        return FileReader(self, file)

    def decode_again(self, raw: Any, state: Any) -> Decoded:
        row = decode_text_again(self.context, raw, state, self.options)
        return row + (state[0],) if self.adds_path and isinstance(row, tuple) else row

    def format_of(self, entry: Entry) -> Format | None:
        return format_of(entry.link or entry.path, self.context.decoder.format, len(self.context.decoder.fields.read))

    def content_of(self, entry: Entry, encoding: str | None = None) -> Content:
        is_text = not isinstance(self.format_of(entry), TABLES)
        content = Content(self.files.open(entry), entry.path, is_text, self.encoding if encoding is None else encoding)
        # LocalCluster kills a worker without closing its spouts, and the process keeps running.
        weakref.finalize(content, content.file.close).atexit = False
        may_grow = content.download is None and content.file.seekable()  # an open object keeps its size
        if self.is_bounded and is_text and entry.size > 0 and may_grow:
            content.size_max = entry.size
        return content

    def head_of(self, entry: Entry) -> bytes:
        with closing(self.content_of(entry)) as content, suppress(Damaged):
            return content.read(HEAD)
        return b""

    def _scan(self, entry: Entry) -> Iterator[Any]:
        """Yield the records of each block of a file, without converting them."""
        with closing(self.content_of(entry)) as content, suppress(Damaged, Replaced):
            records = records_of(content, self.format_of(entry), self.context.decoder, self.options)
            is_final = self.is_complete(content)
            while block := records.take(entry.path, SCANNED_ROWS, is_final):
                yield block.records

    def is_complete(self, content: Content) -> bool:
        """Whether a file will not grow."""
        if self.ends and not self.may_grow:
            return True
        return not is_append_blob(content.file) if self.files.are_whole else bool(content.compression)

    def keep_open(self, reader: FileReader) -> None:
        self.opened[reader] = self.opened.pop(reader, None)
        if len(self.opened) > (REMOTE_OPEN_MAX if self.blocking else OPEN_MAX):
            next(iter(self.opened)).close()


class FileReader(Reader):
    """Reads one file under whatever name it has. It may be closed at any time, and then opens the file again."""

    def __init__(self, source: FileSource, file: Tracked) -> None:
        self.source = source
        self.file = file
        self.each = splitter.path if (splitter := splitter_of(source.context.decoder.format)) else ""
        if file.position.items:  # a stateless topology may have entered the document after its deploy was checked
            for problem, fix in find_each_changes(source.context.task.component, file.position, self.each):
                raise UsageError(problem, fix)
        self.position: Any = file.position.to_tuple()
        self.records: Records | None = None
        self.inode = 0  # of the open file
        self.is_whole = source.files.are_whole  # until it turns out to be an append blob
        self.bytes_read = self._count_earlier_bytes()
        if file.position.line > 1 and self.bytes_read and source.records_read == 1:  # this beats the first guess
            source.bytes_read = self.bytes_read / (file.position.line - 1)
        entry, known = file.entry, file.position
        is_read = entry is not None and (entry.size, entry.changed_at) == (known.read_size, known.changed_at)
        is_read = is_read and known.encoding in (None, source.encoding)  # its header may have been undecodable
        if entry is not None and known.offset < entry.size and source.may_rotate:
            is_read = is_read and isinstance(source.format_of(entry), TABLES)  # a last line may have been held back
        self.exhausted = entry if is_read and known.read_size >= 0 else None  # there is no more until it changes
        self.unchanged = entry, source.listed_at  # how the file is, and since when it has been listed so
        self.stalled: Entry | None = None  # like this, it ends in mid-record, perhaps because its writer pauses
        self.missed_at = inf  # the time of the listing after which a remote file was not found

    def _count_earlier_bytes(self) -> float:
        """Return how much of the file was read before this task started, as far as its position tells."""
        entry = self.file.entry
        known = self.file.position
        if known.read_size >= 0:
            return float(known.read_size)
        if entry is None or compression_of(entry.path) or isinstance(self.source.format_of(entry), TABLES):
            return 0.0  # its offset does not count the bytes of the file
        return float(known.offset)

    def read(self, limit: int) -> Block | tuple[()]:
        file, entry, block = self.file, self.file.entry, None
        if entry is not None and entry == file.saved_again_as and not file.is_gone:
            raise make_refusal(entry.path)
        if entry != self.unchanged[0]:
            self.unchanged = entry, self.source.listed_at
            if isinstance(self.records, TableRecords):
                self.close()  # what it has read ahead is of the file as it was
        if self.source.listed_at > self.missed_at:  # it may be back, with the same version
            self.exhausted = None
            self.missed_at = inf
        is_readable = self.records is not None if file.is_gone else entry != self.exhausted
        is_due = entry is not None and is_readable and not self._waits(entry)
        if self.source.has_versions:
            is_due = self.source.has_turn(file.name, is_due, is_readable and not is_due and entry != self.stalled)
        if entry is not None and is_due:
            try:
                block = self._take(entry, limit)
            except Exception:
                self.source.has_failed = True
                raise
            self.position = file.position.to_tuple()
        if block is None and file.is_gone:
            block = self._leave()
        elif self.source.ends and entry == self.exhausted:
            self.ended = True
        return block or ()

    def lag(self) -> int:
        entry = self.file.entry
        if entry is None or entry in (self.exhausted, self.stalled):
            return 0
        rows = round(max(0, entry.size - self.bytes_read) * self.source.records_read / self.source.bytes_read)
        if isinstance(self.records, ItemRecords) and self.records.documents:
            rows += sum([len(run.values) for run in self.records.runs]) - self.records.run_at
        # A small file that waits until it has settled must not count as read.
        return max(rows, int(entry.size > 0 and not self.bytes_read), min(1, self.file.position.items))

    def close(self) -> None:
        self.source.opened.pop(self, None)
        if self.position is None:  # the file is gone, and the engine has finished with its partition
            self.source.tracker.ended.append(self.file.name)
        if self.records is not None:
            self.records.content.close()
            self.records = None

    def _is_quiet(self, entry: Entry, usual_s: float) -> bool:
        """Whether the file has been unchanged for `settle_s`, or without that for `usual_s`."""
        source = self.source
        if source.ends or self.is_whole:
            return True
        listed_s = source.listed_at - self.unchanged[1]
        if source.settle_s is not None:  # rows depend on it, so the clock of a file server is not trusted
            return listed_s >= source.settle_s
        age_s = abs(datetime.now(UTC).timestamp() - entry.changed_at) if entry.changed_at else -inf
        return max(listed_s, age_s) > usual_s

    def _waits(self, entry: Entry) -> bool:
        """Whether the file may still be being written, and reading it now would be in vain or too early."""
        if entry == self.stalled:
            return not self.file.is_gone and not self._is_quiet(entry, PATIENCE_S)
        return not self._is_quiet(entry, SETTLE_S) and isinstance(self.source.format_of(entry), TABLES)

    def _take(self, entry: Entry, limit: int) -> Block | None:
        source, file = self.source, self.file
        try:
            records = self._open(entry)
            final = source.is_complete(records.content)
            self.is_whole = source.files.are_whole and final
            block = records.take(entry.path, limit, final)
            if block is None and not final and self._has_last_record(records, entry):
                block = records.take(entry.path, limit, True)
        except Rewritten:
            self.close()
            file.position = Position(inode=entry.identity, changed_at=entry.changed_at, target=entry.target)
            notice = f"{entry.path} has changed since it was emitted, and is emitted again"
            source.context.task.report_notice(f"{notice}. If its writer had only paused, {SETTLE_FIX}")
            return self._take(entry, limit)
        except (Replaced, FileNotFoundError) as error:
            if isinstance(error, Replaced) and source.ends and source.rewrites:  # no other listing will follow
                if source.rewrites.is_saved_again(file.position, entry, source.head_of(entry)):
                    file.saved_again_as = entry
                    raise make_refusal(entry.path) from None
            self._lose(entry, isinstance(error, Replaced))
            return None
        except Damaged as error:
            return self._give_up(entry, error)
        if block is None:
            self._reach_end(records, entry)
            if final or source.ends or source.blocking or isinstance(records, TableRecords):
                self.close()
            return None
        head_size, head_check = self._head(records)
        has_sample = source.rewrites is not None and source.rewrites.compares_rows
        file.position = Position(
            offset=records.offset,
            line=records.line,
            tail_check=records.check,
            head_size=head_size,
            head_check=head_check,
            inode=entry.identity,
            changed_at=entry.changed_at,
            target=file.position.target,
            encoding=source.encoding,
            sample=extend_sample(file.position.sample, block.records) if has_sample else b"",
            download=tuple(records.content.download or ()),
        )
        before, self.bytes_read = self.bytes_read, records.share_read(entry.size or 1) * entry.size
        if before:
            source.records_read += len(block)
            source.bytes_read += max(0.0, self.bytes_read - before)
        if isinstance(records, ItemRecords) and records.taken:
            offset, line, check = records.start
            file.position = file.position._replace(
                offset=offset,
                line=line,
                tail_check=check,
                items=records.taken,
                item_check=records.item_check,
                item_mark=make_item_mark(self.each),
            )
            if records.taken == 1 and not file.position.offset and records.offset > BLOCK_BYTES // 4:
                self.close()  # peeking at each file's first row must not keep every document in memory
        return with_path(block, entry.path) if source.adds_path else block

    def _has_last_record(self, records: Records, entry: Entry) -> bool:
        """Whether a followed file ends with a record that is complete, although it has no line break."""
        if not isinstance(records, TextRecords) or not records.unfinished():
            return False
        settle_s = self.source.settle_s
        if records.is_whole_object() or settle_s is None:
            return records.is_whole_object()
        if self.source.may_grow:  # there is no second listing to compare with
            return datetime.now(UTC).timestamp() - self.source.files.changed_at(entry) >= settle_s
        return self._is_quiet(entry, inf)

    def _reach_end(self, records: Records, entry: Entry) -> None:
        source, tell = self.source, self.source.context.task.report_notice
        if not source.ends and records.unfinished():
            if self._is_quiet(entry, PATIENCE_S):
                notice = f"the last row of {entry.path} is held back, because it has no line break or an open quote"
                tell(f"{notice}. If such files are complete, {SETTLE_FIX}")
                self.exhausted = entry  # but not in its position, since the row is lost if the file is removed
            self.stalled = entry
            return
        if source.may_grow:
            if records.unfinished():
                notice = f"the last row of {entry.path} is skipped, because it has no line break or an open quote"
                tell(f"{notice}. If such files are complete, {SETTLE_FIX}")
        elif source.ends and source.files.is_growing(entry):
            notice = f"{entry.path} was still being written, so its end may be missing or truncated"
            tell(f"{notice}. Read it when it is complete, or pass follow=True")
        self._exhaust(entry)

    def _head(self, records: Records) -> tuple[int, int]:
        head, known = records.content.head, self.file.position
        return (len(head), crc32(head)) if len(head) > known.head_size else (known.head_size, known.head_check)

    def _open(self, entry: Entry) -> Records:
        source = self.source
        if self.inode != entry.inode:
            self.close()
        if self.records is None:
            self._recode(entry)
            position = self.file.position
            content, format, decoder = source.content_of(entry), source.format_of(entry), source.context.decoder
            self.records = records_of(content, format, decoder, source.options)
            self._continue_download(content, entry)
            if isinstance(format, TABLES):
                content.head = source.head_of(entry)
            self.records.offset, self.records.line, self.records.check = position[:3]
            if isinstance(self.records, ItemRecords):
                self.records.taken, self.records.item_check = position.items, position.item_check
            self.inode = entry.inode
            if source.is_followed and entry.inode and os.fstat(content.file.fileno()).st_ino != entry.inode:
                raise FileNotFoundError(entry.path)  # it was rotated after it was listed
        source.keep_open(self)
        return self.records

    def _continue_download(self, content: Content, entry: Entry) -> None:
        """Raise Replaced if an object was left halfway, and its new version does not begin with all that was read."""
        position, format = self.file.position, self.source.format_of(entry)
        if content.download is None or not position.download or isinstance(format, Raw):
            return
        before = Download(*position.download)
        if before.version != content.download.version and position.read_size < 0 and not is_append_blob(content.file):
            if isinstance(format, TABLES):
                raise Replaced
            with closing(self.source.content_of(entry)) as again:
                if not again.begins_with(before):
                    raise Replaced
        content.download = before._replace(version=content.download.version)

    def _recode(self, entry: Entry) -> None:
        source, position = self.source, self.file.position
        is_text = not isinstance(source.format_of(entry), TABLES)
        if is_text and position.head_size and position.encoding != source.encoding:
            recoded = recode(position, partial(source.content_of, entry), source.encoding)
            self.file.position = recoded._replace(download=())

    def _exhaust(self, entry: Entry) -> None:
        self.exhausted = entry
        position = self.file.position._replace(read_size=entry.size, changed_at=entry.changed_at)
        self.file.position = position if position.head_size else position._replace(encoding=self.source.encoding)

    def _lose(self, entry: Entry, was_replaced: bool) -> None:
        """The content is not where it was. If files are followed, the next listing looks for it."""
        self.close()
        if self.source.may_grow and not was_replaced:  # a later run looks for it among the rotated files
            self.exhausted = entry
            notice = f"{entry.path} was moved or removed during this run, which does not read the rest of it"
            self.source.context.task.report_notice(notice)
        elif not self.source.ends:
            self.exhausted, self.file.not_in = entry, entry if was_replaced else None
            if self.source.blocking and not was_replaced:
                self.missed_at = self.source.listed_at
        elif was_replaced:
            problem = f"{entry.path} was changed after it was partly read, and is read again"
            # Where rows would count twice, it was refused. But state must not add up two versions of an object.
            mixes_versions = bool(self.file.position.download) and self.source.rewrites is not None
            self.source.context.report_gap(problem, holds=mixes_versions)
            self.file.position = Position()
        else:
            self.file.is_gone = True

    def _give_up(self, entry: Entry, error: Damaged) -> Block | None:
        raw = self.records.unfinished() if self.records else ""
        self.close()
        if not self._is_quiet(entry, PATIENCE_S):
            self.stalled = entry  # it may still be being copied or compressed
            return None
        self._exhaust(entry)
        return refusal(raw, f"{entry.path} line {self.file.position.line}", error)

    def _leave(self) -> Block | None:
        """End a file that is gone, and say what is lost with it."""
        file, position = self.file, self.file.position
        raw = self.records.unfinished() if self.records else ""
        had_more = file.entry.size > max(position.read_size, 0) if file.entry else position.read_size < 0
        had_more = had_more and not (raw and file.entry == self.stalled)  # the dead letter below has all of it
        may_have_grown = file.entry is None and file.was_replaced and position.head_size > 0  # during a stop
        if had_more or (may_have_grown and self.source.is_followed and not file.is_earlier_version):
            how = "replaced or truncated" if file.was_replaced else "removed"
            problem = f"{file.path} was {how}: its data from line {position.line} on is lost"
            self.source.context.report_gap(problem, holds=had_more or not self.source.ends)
        self.close()
        self.ended, self.position = True, None
        self.source.tracker.files.pop(file.name, None)
        error = ValueError("the file was removed before this line was complete")
        return refusal(raw, f"{file.path} line {position.line}", error) if raw else None
