"""Finds the records of a CSV file that pyarrow reads as the source does.

`mark_plain` only chooses who reads a record. pyarrow's result is still checked, so a wrong choice costs only time.
"""

from __future__ import annotations

import re
from codecs import BOM_UTF8
from collections.abc import Sequence
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

CELL = r'(?:[^{0}"\n][^{0}\n]*|"(?:[^"]|"")+")?'  # for a delimiter. In quotes, it is not empty


def mark_plain(records: Sequence[bytes], columns: Sequence[str], delimiter: str, schema: Any) -> Any:
    """Return a NumPy flag for each record: whether it is one line with a plain cell for each of the `columns`."""
    mark = re.escape(delimiter)
    kinds = dict(zip(schema.names, schema.types, strict=True))
    cells = [_describe_cell(kinds.get(name), mark) for name in columns]
    matches = pc.match_substring_regex(pa.array(records, pa.binary()), f"^{mark.join(cells)}$")
    return matches.to_numpy(zero_copy_only=False)


def _describe_cell(kind: Any, mark: str) -> str:
    """Return the pattern of a plain cell of this Arrow type, which is None for a column that is not read."""
    if kind is None or pa.types.is_string(kind):
        return rf'(?:[^{mark}"\r\n]*|"[^"\r\n]+")'
    if pa.types.is_boolean(kind):
        value = "(?:true|false|True|False|TRUE|FALSE|0|1)"
    elif pa.types.is_integer(kind):
        value = r"-?\d{1,18}"
    elif pa.types.is_temporal(kind):
        value = r"(?:\d{4}-\d\d-|\d\d:\d\d)[-+.:\d TZ]*"
    else:
        value = r"-?\d+(?:\.\d+)?(?:[eE][-+]?\d+)?"
    return f'(?:{value}|"{value}")?'


def check_cells(data: bytes, delimiter: str) -> None:
    """Raises ValueError if pyarrow would cut `data` into other cells than the source does.

    It reads `"Big" Bob` as `Big Bob`, cannot tell an empty text from a missing value, and drops a byte order mark.
    """
    if data.startswith(BOM_UTF8):
        raise ValueError("it begins with a byte order mark")
    if b'"' not in data:
        return
    mark = re.escape(delimiter)
    cell = CELL.format(mark)
    if not pc.match_substring_regex(pa.scalar(data, pa.large_binary()), rf"^{cell}(?:[{mark}\n]{cell})*$").as_py():
        raise ValueError("a quoted cell is empty, or goes on after its closing quote")


def check_integers(data: bytes, columns: Sequence[str], delimiter: str, schema: Any) -> None:
    """Raises ValueError if an integer column may have a cell such as `0x10`, which pyarrow reads as 16."""
    integers = {field.name for field in schema if pa.types.is_integer(field.type)}
    if not integers or not any(letter in data and b"0" + letter in data for letter in (b"x", b"X")):
        return
    mark = re.escape(delimiter)
    record = mark.join([rf"[^{mark}\nxX]*" if name in integers else CELL.format(mark) for name in columns])
    pattern = rf"^(?:(?:{record})?(?:\n|$))*$"
    if not pc.match_substring_regex(pa.scalar(data, pa.large_binary()), pattern).as_py():
        raise ValueError("a number may be hexadecimal")
