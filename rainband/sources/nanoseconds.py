"""Notices when a source's times have nanoseconds, which a `datetime` field cannot hold."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import datetime

from rainband.sources.contract import Block

SAMPLED_BLOCKS = 20
SAMPLED_ROWS = 5  # of each block
WITH_NANOSECONDS = re.compile(r":(\d\d)[.,](\d{6})0{0,2}[1-9]")


class NanosecondCheck:
    """Compares the first records of a task with the rows that were decoded from them."""

    def __init__(self, notify: Callable[[str], None]) -> None:
        self.notify = notify
        self.blocks_left = SAMPLED_BLOCKS

    def look_at(self, block: Block, rows: Sequence[object], names: Sequence[str]) -> None:
        self.blocks_left -= 1
        with suppress(Exception):  # a user's records need not support indexing or repr
            for index, row in enumerate(rows[:SAMPLED_ROWS]):
                if isinstance(row, tuple) and datetime in map(type, row):
                    record = block.records[index] if block.raw is None else block.raw(index)
                    if field := _shortened_field(repr(record), row, names):
                        self.blocks_left = 0
                        self.notify(
                            f"the times in the field '{field}' lose their nanoseconds, because a datetime holds only "
                            f"microseconds. To keep them, leave out of=, or read '{field}' as text"
                        )
                        return


def _shortened_field(record: str, row: Sequence[object], names: Sequence[str]) -> str:
    for second, microsecond in WITH_NANOSECONDS.findall(record):
        for name, value in zip(names, row, strict=False):
            # Some parsers cut the digits off, and others round them.
            if type(value) is datetime and value.second == int(second):
                if value.microsecond - int(microsecond) in (0, 1):
                    return name
    return ""
