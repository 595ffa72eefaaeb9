"""Writes rows as CSV. The module `csv` cannot quote a cell for a delimiter other than its own, so it is not used."""

from __future__ import annotations

import re
from collections.abc import Iterable
from datetime import date, datetime
from decimal import Decimal
from typing import Any
from uuid import UUID

import msgspec

from rainband.formats.json.writing import json_column, text_of
from rainband.formats.kinds import Csv
from rainband.formats.plain import Columns, plain
from rainband.messaging.codec.columns import types_of
from rainband.topology.event_times import parse_time

FORMULA = re.compile(r"(?!-\d+([.,]\d+)?\Z)(\s*[-=+@]|[\t\r])")  # a negative number is none
# With every usual delimiter, because readers guess which one a file has.
NEEDS_QUOTES = re.compile(r'[",;|\t\r\n\ufeff]|\A\s|\s\Z|\A\Z')
ODD_EDGE = re.compile(r"\0[\s\0=+@-]")  # of a text among others, with NUL around each


class CsvWriter:
    """Makes records without line ends. None is an empty cell, and empty text is a pair of quotes."""

    def __init__(self, format: Csv) -> None:
        self.format = format
        self.delimiter = format.delimiter or (";" if format.decimal == "," else ",")

    def header(self, names: Iterable[str]) -> str:
        return self.delimiter.join(map(self._text, names))

    def records(self, columns: Columns) -> list[str]:
        records = list(map(self.delimiter.join, zip(*map(self._cells, columns.values()), strict=True)))
        if not records or self.delimiter * (len(columns) - 1) in records:
            raise ValueError("all its values are None, and CSV readers skip empty rows")
        return records

    def _cells(self, values: list[Any]) -> Iterable[str]:
        kinds = types_of(values)
        if kinds <= {int, float} and self.format.decimal != "," and None not in values:
            return map(repr, values)
        if kinds == {bool}:
            return map({value: self._cell(value) for value in (True, False, None)}.__getitem__, values)
        if kinds <= {int, float, Decimal} and self.format.decimal != "," and self.delimiter in ",;|\t":
            return ["" if value is None else str(value) for value in values]
        if kinds <= {str, UUID, date} or (kinds == {datetime} and not self.format.time_format):
            values = msgspec.to_builtins(json_column("", values, None))
            if self._need_no_escapes([text for text in values if text is not None]):
                return [text or "" for text in values]
        return map(self._cell, values)

    def _need_no_escapes(self, texts: list[str]) -> bool:
        joined = "\0".join(["", *texts, ""])
        if any(mark in joined for mark in (self.delimiter, *'",;|\t\r\n\ufeff')):
            return False
        return not ODD_EDGE.search(joined) and not ODD_EDGE.search(joined[::-1])

    def _cell(self, value: Any) -> str:
        if type(value) is str:
            return self._text(value)
        value = plain(value)
        if value is None:
            return ""
        if type(value) in (int, float, Decimal):
            number = str(value).replace(".", self.format.decimal or ".")
            return f'"{number}"' if self.delimiter in number else number
        if type(value) is datetime and (pattern := self.format.time_format):
            text = value.strftime(pattern)
            if parse_time(text, pattern) != value:
                raise ValueError(f"time_format {pattern!r} would drop part of {value}")
            return self._text(text)
        return self._text(text_of(value))

    def _text(self, text: str) -> str:
        if self.format.escape_formulas and FORMULA.match(text):
            text = "'" + text
        return '"' + text.replace('"', '""') + '"' if self.delimiter in text or NEEDS_QUOTES.search(text) else text
