"""Finds the delimiter and the header in the beginning of a CSV file, which may have a title above them."""

from __future__ import annotations

import csv
import re
from collections import Counter
from typing import NamedTuple

from rainband.formats.csv.reading import CELL_MAX, cells_of
from rainband.formats.fields import Fields, attempt
from rainband.formats.kinds import Csv
from rainband.formats.splitting import CsvSplitter

DELIMITERS = "\t;|,"  # if two fit equally well, the commas are probably in the values
RECORDS_MAX = 200
LONG_CELL = 1 << 15
DECLARED = re.compile(rb'"?sep=(.)"?\r?\n')  # for Excel
VALUE = re.compile(r"[+-]?\d[\d\s.,:/TZ+-]*")


class Header(NamedTuple):
    """`records` is the number of records before the first row, the header included."""

    delimiter: str
    records: int


def find_header(head: bytes, format: Csv, fields: Fields | None) -> Header:
    """The best reading of `head`: that which has most of the `fields`, and then most rows of equal width."""
    csv.field_size_limit(CELL_MAX)
    declared = DECLARED.match(head)
    marks = format.delimiter or (declared[1].decode("latin-1") if declared else DELIMITERS)
    if not format.header and len(marks) > 1 and fields is not None and len(fields.read) == 1:
        marks = ","
    for mark in marks if len(head) > LONG_CELL else "":
        head = _without_cell_lines(head, mark)
    best, found = (-1, -1), Header(marks[-1], 0)
    for mark in _possible_marks(head, marks):
        table = _table(head, mark)
        if declared:
            table[0] = []
        at, matches = _header_in(table, fields) if format.header else (0, 0)
        width = len(table[at]) if at < len(table) else 0
        if not format.header and fields is not None:
            width = len(fields.read)
        fitting = sum([len(cells) == width for cells in table[at:]]) if width > 1 else 0
        if (matches, fitting) > best and (fitting or mark == marks[-1]):
            best, found = (matches, fitting), Header(mark, at + 1 if format.header else int(bool(declared)))
    return found


def _possible_marks(head: bytes, marks: str) -> list[str]:
    """A delimiter that `head` lacks gives a single column, which only the last one may."""
    return [mark for mark in marks[:-1] if mark.encode() in head] + [marks[-1]]


def _without_cell_lines(head: bytes, mark: str) -> bytes:
    """Reduce long quoted cells to one line, because with another delimiter their lines would pass for rows."""
    whole = CsvSplitter(mark).split(head, RECORDS_MAX, False)
    if 0 < len(whole.records) < RECORDS_MAX and len(head) - whole.size > LONG_CELL:  # its end is not in `head`
        head = head[: head.find(b"\n", whole.size) + 1 or None]
        if head.count(b'"', whole.size) % 2:
            head += b'"'
    for record in whole.records:
        if len(record) > LONG_CELL and b"\n" in record:
            head = head.replace(record, b" ".join(record.splitlines()), 1)
    return head


def _table(head: bytes, mark: str) -> list[list[str]]:
    """The cells of the first records. Those that are empty or broken have none."""
    records = CsvSplitter(mark).split(head, RECORDS_MAX, True).records
    texts = [record.decode(errors="replace") for record in records]
    parsed = [attempt(lambda text: cells_of(text, mark, True), text) for text in texts]
    return [cells if isinstance(cells, list) and "".join(cells).strip() else [] for cells in parsed]


def _header_in(table: list[list[str]], fields: Fields | None) -> tuple[int, int]:
    """Where the header is, and how many of the fields it has."""
    rows = [at for at, cells in enumerate(table) if cells]
    if not rows:
        return len(table), 0
    if fields is not None:
        best = (0, 0)
        for at in rows:
            matches = sum(map(bool, fields.places_in([cell.strip() for cell in table[at]])))
            best = max(best, (matches, -at))
            if matches == len(fields.read):
                break
        if best[0]:
            return -best[1], best[0]
    widths = Counter([len(table[at]) for at in rows])
    usual = max(widths, key=lambda width: (widths[width] * min(width, 3), width))
    at = next((at for at in rows if not _is_title(table, at, usual)), rows[0])
    return (at if not all(VALUE.fullmatch(cell) for cell in table[at]) else rows[0]), 0


def _is_title(table: list[list[str]], at: int, usual: int) -> bool:
    cells = table[at]
    filled = sum([bool(cell.strip()) for cell in cells])
    if usual > 1 and filled == 1 and cells[0].strip():
        return True
    if cells[0].startswith("#") and len(cells) != usual:
        return True
    # Otherwise it takes a better header below it: one that has more names, or stands behind an empty row.
    for below, other in enumerate(table[at + 1 : at + 10], at + 1):
        if len(other) == usual and all(cell.strip() and not VALUE.fullmatch(cell) for cell in other):
            values_follow = any(VALUE.fullmatch(cell) for row in table[below + 1 : below + 2] for cell in row)
            is_apart = not table[below - 1]
            return filled * 2 < usual or (is_apart and bool(cells[0]) and (values_follow or filled < usual))
        if len(other) == usual and sum(map(bool, other)) > 2:
            break
    return False
