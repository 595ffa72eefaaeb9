"""The input files. Most hold the events of a shop, in some format or with some defect."""

from __future__ import annotations

import csv
import gzip
from collections.abc import Callable
from datetime import UTC, datetime
from functools import lru_cache
from pathlib import Path
from random import Random
from typing import Any

import fastavro
import msgspec
import pyarrow as pa
from pyarrow import parquet

Row = dict[str, Any]

START_S = 1_767_225_600
EVENTS_PER_S = 50
DISORDER_S = 2
USERS = 5000
ITEMS = 100
KIND_WEIGHTS = {"view": 14, "click": 4, "cart": 1, "buy": 1}
AVRO_TYPES = {int: "long", float: "double", str: "string"}


@lru_cache(maxsize=8)
def make_events(count: int, first: int = 0) -> list[Row]:
    """Events with distinct times, slightly out of order. Users and items with low numbers are the busiest."""
    random = Random(count)
    kinds = random.choices(list(KIND_WEIGHTS), list(KIND_WEIGHTS.values()), k=count)
    events: list[Row] = [
        {
            "id": number,
            "user": f"user{int(USERS * random.random() ** 3)}",
            "item": f"item{int(ITEMS * random.random() ** 2)}",
            "kind": kind,
            "cents": random.randrange(1, 20_000),
            "at": START_S + number / EVENTS_PER_S,
        }
        for number, kind in enumerate(kinds, first)
    ]
    events.sort(key=lambda event: event["at"] + random.uniform(0, DISORDER_S))
    return events


def make_timestamped(count: int) -> list[Row]:
    return [event | {"at": datetime.fromtimestamp(event["at"], UTC)} for event in make_events(count)]


def make_repeats(count: int) -> list[Row]:
    """Every tenth event comes twice."""
    events = []
    for event in make_events(count):
        events.append(event)
        if event["id"] % 10 == 0:
            events.append(event)
    return events[:count]


def make_dirty(count: int) -> list[Row]:
    """One event in 100 has text instead of a number."""
    return [event | {"cents": "plenty"} if event["id"] % 100 == 50 else event for event in make_events(count)]


def make_wide(count: int) -> list[Row]:
    """Events with 100 fields of four types."""
    events = []
    for event in make_events(count):
        number = event["id"]
        values = (number, f"label {number % 1000}", number / 4, number % 2 == 0)
        events.append(event | {f"field_{place}": values[place % 4] for place in range(100 - len(event))})
    return events


def make_texts(count: int) -> list[Row]:
    """Texts of 10 kB, with a few characters that JSON escapes or that are not ASCII."""
    random = Random(count)
    vocabulary = [f"term{number}" for number in range(3000)] + ["café", '"yes"', "end\n"]
    bodies = [" ".join(random.choices(vocabulary, k=1150)) for _ in range(50)]
    return [{"id": number, "text": f"{number} {random.choice(bodies)}"} for number in range(count)]


def make_payments(count: int) -> list[Row]:
    """Each payment follows an event by less than 20 s. One in five has an id that no event has."""
    payments = []
    for event in make_events(count):
        number = event["id"] if event["id"] % 5 else count + event["id"]
        payments.append({"id": number, "at": event["at"] + event["cents"] % 20})
    return sorted(payments, key=lambda payment: payment["at"])


def make_prices(count: int) -> list[Row]:
    """One item changes its price each second. All have a price before the first event."""
    seconds = range(-ITEMS, count // EVENTS_PER_S)
    return [
        {"item": f"item{second % ITEMS}", "price": ITEMS + second, "at": START_S + second + 0.005} for second in seconds
    ]


def make_users(count: int) -> list[Row]:
    return [{"user": f"user{number}", "country": f"country{number % 40}"} for number in range(USERS)]


def append_json(path: Path, rows: list[Row]) -> None:
    with path.open("ab") as file:
        file.write(msgspec.json.Encoder().encode_lines(rows))


def write_broken_json(path: Path, rows: list[Row]) -> None:
    """Every other bad row is cut short, so that it is not even JSON."""
    with path.open("wb") as file:
        for row in rows:
            line = msgspec.json.encode(row)
            file.write((line[:40] if row["id"] % 200 == 150 else line) + b"\n")


def write_gzip(path: Path, rows: list[Row]) -> None:
    path.write_bytes(gzip.compress(msgspec.json.Encoder().encode_lines(rows), compresslevel=6))


def write_csv(path: Path, rows: list[Row]) -> None:
    with path.open("w", newline="") as file:
        writer = csv.writer(file, lineterminator="\n")
        writer.writerow(rows[0])
        writer.writerows(row.values() for row in rows)


def write_parquet(path: Path, rows: list[Row]) -> None:
    parquet.write_table(pa.Table.from_pylist(rows), path)


def write_avro(path: Path, rows: list[Row]) -> None:
    fields = [{"name": name, "type": AVRO_TYPES[type(value)]} for name, value in rows[0].items()]
    with path.open("wb") as file:
        fastavro.writer(file, {"name": "Event", "type": "record", "fields": fields}, rows)


FILES: dict[str, tuple[Callable[[int], list[Row]], Callable[[Path, list[Row]], None]]] = {
    "events.jsonl": (make_events, append_json),
    "events.jsonl.gz": (make_events, write_gzip),
    "events.csv": (make_events, write_csv),
    "events.parquet": (make_events, write_parquet),
    "events.avro": (make_events, write_avro),
    "timestamped.jsonl": (make_timestamped, append_json),
    "repeats.jsonl": (make_repeats, append_json),
    "dirty.jsonl": (make_dirty, write_broken_json),
    "dirty.csv": (make_dirty, write_csv),
    "wide.jsonl": (make_wide, append_json),
    "texts.jsonl": (make_texts, append_json),
    "payments.jsonl": (make_payments, append_json),
    "prices.jsonl": (make_prices, append_json),
    "users.csv": (make_users, write_csv),
}


def provide_file(name: str, count: int, cache: Path) -> Path:
    """Return the file for `count` events, which is written on first use."""
    path = cache / f"{count}-{name}"
    if not path.exists():
        make, write = FILES[name]
        write(path, make(count))
    return path
