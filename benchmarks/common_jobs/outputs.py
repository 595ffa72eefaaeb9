"""Where the jobs write. Each output can be read back as rows."""

from __future__ import annotations

import csv
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

import msgspec

from benchmarks.common_jobs.inputs import Row


@dataclass(frozen=True)
class Output:
    """`take` returns the rows of a run, given its folder and the URL from `serve`. It leaves a server empty."""

    take: Callable[[Path, str], list[Row]]
    serve: Callable[[], AbstractContextManager[str]] | None = None


def take_json(folder: Path, url: str) -> list[Row]:
    decoder = msgspec.json.Decoder()
    return [row for path in folder.glob("out/*.jsonl") for row in decoder.decode_lines(path.read_bytes())]


def take_csv(folder: Path, url: str) -> list[Row]:
    return [row for path in folder.glob("out/*.csv") for row in csv.DictReader(path.read_text().splitlines())]


def take_printed(folder: Path, url: str) -> list[Row]:
    """The rows, without the summary that `rainband local` prints after them."""
    lines = (folder / "stdout").read_bytes().splitlines()
    return [msgspec.json.decode(line) for line in lines if line.startswith(b"{")]


def take_sqlite(folder: Path, url: str) -> list[Row]:
    with closing(sqlite3.connect(folder / "out.db")) as database:
        return [{"key": key, "value": value} for key, value in database.execute("SELECT key, value FROM totals")]


def take_postgres(folder: Path, url: str) -> list[Row]:
    import psycopg
    from psycopg.rows import dict_row

    with psycopg.connect(url, row_factory=dict_row) as database:
        rows = database.execute("SELECT * FROM events").fetchall()
        database.execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public")
    return rows


def take_redis(folder: Path, url: str) -> list[Row]:
    import redis

    with redis.Redis.from_url(url, decode_responses=True) as client:
        keys = set(client.scan_iter("events:*", count=10_000))
        pipeline = client.pipeline(transaction=False)
        for key in keys:
            pipeline.hgetall(key)
        rows: list[Row] = pipeline.execute()
        if keys:
            client.delete(*keys)
    return rows


@contextmanager
def serve_postgres() -> Iterator[str]:
    from servers.postgres import Postgres

    with closing(Postgres()) as server:
        server.start()
        yield server.url


@contextmanager
def serve_redis() -> Iterator[str]:
    from servers.brokers import Redis

    with closing(Redis()) as server:
        server.start()
        yield server.url


JSON = Output(take_json)
CSV = Output(take_csv)
PRINTED = Output(take_printed)
SQLITE = Output(take_sqlite)
POSTGRES = Output(take_postgres, serve_postgres)
REDIS = Output(take_redis, serve_redis)
