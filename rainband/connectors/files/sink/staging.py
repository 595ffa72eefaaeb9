"""Publishes batches as files, at once or after it has collected several in the hidden folder `.staged`.

A staged batch is the file `.WRITER-NUMBER`, and each writer has a ledger, `.WRITER.ledger`. A roll has four steps, and
whoever finds it interrupted repeats it with the same batches, so with the same files:

    note the batches in the ledger -> write the files -> note that they are published -> delete the batches

A task's former process may still run, and put an old ledger back. So each roll also leaves `.WRITER.NUMBER.published`,
and the highest of those counts.
"""

from __future__ import annotations

import re
import unicodedata
from collections import Counter
from collections.abc import Iterable
from contextlib import closing
from typing import NamedTuple

import msgspec

from rainband import Batch
from rainband.connectors.files.sink.folders import Folder, find_same_folder
from rainband.connectors.files.sink.spool import Spool
from rainband.formats import Raw
from rainband.formats.encoding import Layout, join_pieces

STAGED = ".staged"
STAGED_BATCH = re.compile(r"\.(.+-\d+)")
MARK = re.compile(r"\.(.+)\.(\d+)\.published")


class Piece(NamedTuple):
    """Encoded rows for a file in the folder `partition`, which is empty or ends with a slash."""

    partition: str
    layout: Layout
    data: bytes


def publish(folder: Folder, name: str, pieces: Iterable[Piece]) -> list[str]:
    """Write a file per partition and layout, and return the partitions. The same pieces always give the same files."""
    places: dict[str, dict[tuple[Layout, int], list[int]]] = {}
    with closing(Spool()) as spool:
        for number, (partition, layout, data) in enumerate(pieces):
            apart = number if layout.suffix == Raw.suffix else 0  # a raw value is a whole file
            places.setdefault(partition, {}).setdefault((layout, apart), []).append(spool.add(data))
        spellings: dict[str, list[str]] = {}
        file_counts: Counter[str] = Counter()
        for partition, files in places.items():
            # On a disk that ignores case, `US` and `us` are one folder, so their files need different numbers.
            # So are the two ways to encode an accent.
            similar = spellings.setdefault(unicodedata.normalize("NFD", partition.casefold()), [])
            place = find_same_folder(folder, partition, similar)
            similar.append(partition)
            for number, ((layout, _), spooled) in enumerate(files.items(), file_counts[place]):
                with folder.writing(f"{partition}{name}{f'_{number}' if number else ''}{layout.suffix}") as file:
                    join_pieces(layout, spool.read(spooled), len(spooled), file)
            file_counts[place] += len(files)
    return list(places)


def is_of_batch(file: str, name: str) -> bool:
    """Whether `publish` gives such a file name to the pieces of `name`."""
    return file == name or file.startswith((f"{name}.", f"{name}_"))


def staged_in(folder: Folder) -> list[Batch]:
    return [Batch(found[1]) for found in map(STAGED_BATCH.fullmatch, folder.names_in(STAGED)) if found]


class Ledger(msgspec.Struct):
    """The task that has staged a writer's batches, the last one published, and those of an unfinished roll."""

    sink: str
    task_index: int
    published: int = -1
    rolling: list[int] = []


class Stage:
    """The staged batches of task `task_index` of `tasks`. After an error, use a new one, which reads what is there."""

    def __init__(self, folder: Folder, sink: str, task_index: int, tasks: int) -> None:
        self.folder = folder
        self.sink = sink
        self.task_index = task_index
        self.tasks = tasks
        self.writer: str | None = None
        self.ledger = Ledger(sink, task_index)
        self.sizes: dict[int, int] = {}  # of the staged batches of `writer`, by number
        self.written_partitions: set[str] = set()  # for the sink to take

    def adopt(self) -> None:
        """Publish what earlier tasks of this sink have left, divided as the engine divides their unwritten batches."""
        for writer in sorted({batch.writer for batch in staged_in(self.folder)}):
            ledger = self._ledger_of(writer)
            if ledger.sink == self.sink and ledger.task_index % self.tasks == self.task_index:
                self.turn_to(writer)

    def turn_to(self, writer: str) -> None:
        """Continue with the batches of `writer`, after publishing all that is staged for it and for the one before."""
        if writer == self.writer:
            return
        self.roll()
        self.writer = writer
        self.sizes = {batch.number: 0 for batch in staged_in(self.folder) if batch.writer == writer}
        self.roll()

    def has_published(self, batch: Batch) -> bool:
        return batch.number <= self.ledger.published

    def lost_batches(self) -> int:
        """How many batches that were staged here have vanished without being published, also by a successor."""
        staged = {batch.number for batch in staged_in(self.folder) if batch.writer == self.writer}
        published = max([self.ledger.published, *self._marks()])
        return len([number for number in self.sizes if number > published and number not in staged])

    def add(self, batch: Batch, pieces: list[Piece]) -> None:
        if not self.sizes:
            self._save_ledger()
        with self.folder.writing(self._name(batch.number)) as file:
            file.write(msgspec.msgpack.encode(pieces))
        self.sizes[batch.number] = sum([len(piece.data) for piece in pieces])

    def roll(self) -> None:
        """Publish all staged batches. The ledger is read again, because a successor may have published them."""
        if self.writer is None:
            return
        self.ledger = msgspec.structs.replace(self._ledger_of(self.writer), sink=self.sink, task_index=self.task_index)
        marks = self._marks()
        self.ledger.published = max([self.ledger.published, *marks])
        if self.ledger.rolling and self.ledger.rolling[-1] > self.ledger.published:
            self._finish_roll()
        self.ledger.rolling = sorted([number for number in self.sizes if number > self.ledger.published])
        if self.ledger.rolling:
            self._save_ledger()
            self._finish_roll()
        outdated = [self._mark(number) for number in marks if number < self.ledger.published]
        self.folder.remove([*map(self._name, self.sizes), *outdated])
        self.sizes = {}

    def _finish_roll(self) -> None:
        numbers = self.ledger.rolling
        batches = (msgspec.msgpack.decode(self.folder.read(self._name(each)), type=list[Piece]) for each in numbers)
        pieces = (piece for batch in batches for piece in batch)
        self.written_partitions.update(publish(self.folder, f"{self.writer}-{numbers[-1]}", pieces))
        with self.folder.writing(self._mark(numbers[-1])):
            pass
        self.ledger.published, self.ledger.rolling = numbers[-1], []
        self._save_ledger()

    def _name(self, number: int) -> str:
        return f"{STAGED}/.{self.writer}-{number}"

    def _mark(self, number: int) -> str:
        return f"{STAGED}/.{self.writer}.{number}.published"

    def _marks(self) -> list[int]:
        found = map(MARK.fullmatch, self.folder.names_in(STAGED))
        return [int(mark[2]) for mark in found if mark and mark[1] == self.writer]

    def _ledger_of(self, writer: str) -> Ledger:
        try:
            return msgspec.json.decode(self.folder.read(f"{STAGED}/.{writer}.ledger"), type=Ledger)
        except FileNotFoundError:
            return Ledger(self.sink, self.task_index)

    def _save_ledger(self) -> None:
        with self.folder.writing(f"{STAGED}/.{self.writer}.ledger") as file:
            file.write(msgspec.json.encode(self.ledger))
