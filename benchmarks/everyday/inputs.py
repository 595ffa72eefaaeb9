"""The files that the jobs read, and the rows that their tables must have in the end."""

from __future__ import annotations

import itertools
import os
import random
import sqlite3
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path

from benchmarks.peers.corpus import corpus

WORDS_PER_FILE = 100_000
ORDERS_PER_FILE = 50_000
USERS = 10_000
FIRST_MS = 1_700_000_000_000
DISORDER_MS = 2000
CLOSER = "closer"  # this user's only order comes an hour after all others, so that their windows close


@dataclass
class Input:
    """`rows` are words or orders. `totals` are by key, and for windows by key and start."""

    folder: Path
    rows: int = 0
    totals: Counter[tuple[object, ...]] = field(default_factory=Counter)

    def add_file(self, suffix: str, lines: list[str]) -> None:
        number = len(os.listdir(self.folder))
        path = self.folder / f"{number:03}.{suffix}"
        path.write_text("".join([f"{line}\n" for line in lines]))
        os.utime(path, (number, number))  # Pathway reads files in the order of their times

    def is_in(self, database: Path) -> bool:
        """Whether the table `totals` has exactly the right rows. Its last column is `value`."""
        try:
            with closing(sqlite3.connect(database, timeout=60)) as connection:
                names = [row[1] for row in connection.execute("PRAGMA table_info(totals)")]
                key = ", ".join([name for name in ("key", "user", "start") if name in names])
                rows = connection.execute(f"SELECT {key}, value FROM totals").fetchall()
        except sqlite3.OperationalError:  # there is no table yet
            return False
        is_text = any(path.suffix == ".txt" for path in self.folder.iterdir())
        return {row[:-1]: row[-1] for row in rows if is_text or row[0] != CLOSER} == self.totals


def plain_lines() -> Iterator[str]:
    """Lines that every engine splits into the same words."""
    lines = [" ".join(line.split()) for line in corpus().lines if line.isascii()]
    return itertools.cycle([line for line in lines if line and line.isprintable()])


def write_text(given: Input, files: int) -> None:
    source = plain_lines()
    for number in range(1, files + 1):
        lines = []
        while given.rows < number * WORDS_PER_FILE:
            lines.append(next(source))
            words = lines[-1].split()
            given.totals.update(zip(words))
            given.rows += len(words)
        given.add_file("txt", lines)


def write_orders(given: Input, files: int, by_minute: bool) -> None:
    """One order each millisecond, a little out of order. Their users follow Zipf's law."""
    dice = random.Random(0)
    weights = list(itertools.accumulate([1 / rank for rank in range(1, USERS + 1)]))

    def line(user: str, cents: int, ms: int) -> str:
        return f'{{"user":"{user}","page":"/item/{cents % 1000}","cents":{cents},"ms":{ms}}}'

    for _ in range(files):
        lines = []
        for rank in dice.choices(range(USERS), cum_weights=weights, k=ORDERS_PER_FILE):
            user, cents, ms = (
                f"user-{rank}",
                dice.randrange(1, 10_000),
                FIRST_MS + given.rows - dice.randrange(DISORDER_MS),
            )
            lines.append(line(user, cents, ms))
            given.totals[(user, ms // 60_000 * 60) if by_minute else (user,)] += cents
            given.rows += 1
        given.add_file("jsonl", lines)
    given.add_file("jsonl", [line(CLOSER, 1, FIRST_MS + given.rows + 3_600_000)])


def written(job: str, folder: Path, files: int) -> Input:
    folder.mkdir()
    given = Input(folder)
    if job == "words":
        write_text(given, files)
    else:
        write_orders(given, files, job == "window")
    return given
