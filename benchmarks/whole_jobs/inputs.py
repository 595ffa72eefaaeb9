"""The input of each job, and the check of what an engine has written."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Any
from uuid import UUID

import msgspec

START = datetime(2026, 1, 1, tzinfo=UTC)


def make_row(job: str, number: int, random: Random) -> dict[str, Any]:
    bits = random.getrandbits
    row = {"number": number, "customer": f"customer {bits(14)}", "item": f"item {bits(10)}"}
    if job == "csv":
        return row | {"cents": bits(17), "weight": bits(16) / 8, "paid": bits(1) == 1}
    made = START + timedelta(milliseconds=bits(34))
    return row | {"reference": UUID(int=bits(128)), "amount": Decimal(bits(20)).scaleb(-2), "made": made}


def read_output(folder: Path) -> list[Any]:
    if not (folder / "orders.db").exists():
        decoder = msgspec.json.Decoder()
        return [row for path in folder.glob("*.jsonl") for row in decoder.decode_lines(path.read_bytes())]
    with closing(sqlite3.connect(folder / "orders.db")) as database:
        database.row_factory = sqlite3.Row
        return database.execute("SELECT * FROM orders").fetchall()


class Input:
    """A JSON Lines file of `count` rows in `folder`, and the columns that the job must make of it."""

    def __init__(self, job: str, count: int, folder: Path) -> None:
        random = Random(count)
        rows = [make_row(job, number, random) for number in range(count)]
        self.job = job
        self.path = folder / f"{job}-{count}.jsonl"
        self.path.write_bytes(msgspec.json.Encoder().encode_lines(rows))
        self.expected = {name: [row[name] for row in rows if row["number"] % 50] for name in rows[0]}
        self.expected["item"] = [item.upper() for item in self.expected["item"]]

    def is_copied_to(self, folder: Path) -> bool:
        rows = sorted(read_output(folder), key=lambda row: row["number"])
        for name, expected in self.expected.items():
            values = [msgspec.convert(row[name], type(expected[0])) for row in rows]
            if name == "made":  # SQLite has no zones
                values = [moment if moment.tzinfo else moment.replace(tzinfo=UTC) for moment in values]
            if values != expected:
                return False
        return True
