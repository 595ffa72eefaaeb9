"""Joins the long lists that the files of a worker have in pieces. See state/disk/long_lists.py."""

from __future__ import annotations

import pickle
from collections.abc import Container, Iterable, Iterator
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Any

from rainband.errors import StoreError
from rainband.runtime.checkpoints.files import SalvagedRows, SavedRows
from rainband.runtime.checkpoints.pieces import DamagedFile
from rainband.runtime.checkpoints.salvage import Salvage
from rainband.state.disk.long_lists import is_pieced
from rainband.state.keys import PIECES
from rainband.state.pickles import dumps

RowPlace = tuple[int, str, object]
"""A task, one of its tables, and a key."""


class IncompleteList(list[Any]):
    """The items of a list of which some pieces were not read. Readers skip the key groups of other workers."""


class Shelf:
    """The latest version of some rows. They wait in a file, because together they may not fit in memory."""

    def __init__(self, file: IO[bytes]) -> None:
        self.file = file
        self.salvage = Salvage()
        self.places: dict[RowPlace, Any] = {}  # a position in the file, or the row itself if it has gaps

    def take_rows(self, task: int, name: str, rows: list[Any]) -> list[Any]:
        """Shelve the pieces, or the lists that have pieces, and return the other rows."""
        is_piece = name.startswith(PIECES)
        error_in = rows.error_in if isinstance(rows, SalvagedRows) else lambda value: None
        if isinstance(rows, SalvagedRows):
            self.salvage.spoilt.update(rows.salvage.spoilt)
        others = []
        for row in rows:
            if error_in(row[0]):
                others.append(row)  # the row will be left out, and its key may not even be hashable
                continue
            place = (task, name, row[0][1:] if is_piece else row[0])
            if len(row) == 1 or not (is_piece or is_pieced(row[1])):
                self.places.pop(place, None)
                others.append(row)
            elif error_in(row):
                self.places[place] = row
            else:
                self.places[place] = self.file.tell()
                self.file.write(dumps(row))
        return others

    def get(self, place: RowPlace) -> Any:
        position = self.places.get(place)
        if type(position) is not int:
            return position
        self.file.seek(position)
        return pickle.load(self.file)

    def whole_lists(self) -> Iterator[SavedRows]:
        for task, name, key in self.places:
            if not name.startswith(PIECES):
                key, (_, numbers, starts, first, tail), *changed_at = self.get((task, name, key))
                pieces = [self.get((task, PIECES + name, (key, number))) for number in numbers]
                items = [item for piece in pieces if piece is not None for item in piece[1]]
                if len(items) == starts[-1] - starts[0]:
                    items = items[first - starts[0] :] + tail
                else:
                    items = IncompleteList(items + tail)
                rows = [(key, items, *changed_at)]
                yield task, name, SalvagedRows(rows, self.salvage) if self.salvage.spoilt else rows


def join_lists(records: Iterable[SavedRows], directory: Path | None) -> Iterator[SavedRows]:
    """Yield the records with whole lists in place of pieces. These lists come last, one at a time.

    Meanwhile they wait in a temporary file in `directory`. Raises StoreError.
    """
    try:
        with TemporaryFile(dir=directory) as file:
            shelf = Shelf(file)
            for task, name, rows in records:
                if name.startswith(PIECES):
                    shelf.take_rows(task, name, rows)
                    continue
                if not name.startswith("<"):  # it is a state attribute
                    rows[:] = shelf.take_rows(task, name, rows)
                yield task, name, rows
            yield from shelf.whole_lists()
    except OSError as error:
        problem = f"cannot join long lists in {directory or 'the temporary directory'}: {error}"
        raise StoreError(problem, "Make room there for a copy of these lists") from error


def only_complete(records: Iterable[SavedRows], tasks: Container[int]) -> Iterator[SavedRows]:
    """Yield the records. Raises DamagedFile if one of the `tasks` would get an incomplete list."""
    for task, name, rows in records:
        if task in tasks and not name.startswith("<"):
            for row in rows:
                if len(row) > 1 and type(row[1]) is IncompleteList:
                    raise DamagedFile(f"the state files lack a piece of the list '{name}' for the key {row[0]!r:.80}")
        yield task, name, rows
