"""Names the folders of `FileSink`'s partitions as Hive does, such as `zone=Queens`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import lru_cache
from urllib.parse import quote

from rainband import Tuple
from rainband.connectors.files.sink.written_files import NO_VALUE
from rainband.formats import text_of
from rainband.formats.plain import plain

NAME_BYTES_MAX = 255
Naming = Callable[[str, str], str]
"""Returns the folder for a field and the text of its value."""


def find_partition(tup: Tuple, fields: Sequence[str], naming: Naming) -> str:
    """Return the folders of a row, each with its slash. Raises ValueError."""
    texts = [NO_VALUE if (value := plain(tup[field])) is None else text_of(value) for field in fields]
    return "".join(map(naming, fields, texts))


@lru_cache(maxsize=4096)
def name_folder(field: str, text: str) -> str:
    """Slashes are escaped, and it is never "..", so no value can leave the folder. Spark refuses an empty value."""
    return check_length(field, f"{_escape(field)}={_escape(text) or NO_VALUE}")


def _escape(text: str) -> str:
    """Spark and Hive take each escape for one character, so only ASCII can be escaped."""
    return "".join([quote(character, safe="") if character.isascii() else character for character in text])


def check_length(field: str, name: str) -> str:
    if len(name.encode()) > NAME_BYTES_MAX:
        raise ValueError(f"the value of '{field}' is too long for a folder name")
    return name + "/"
