"""Runs SQL in rainband, and the same query over the same rows in plain DuckDB."""

import gc
import json
import re
import warnings
from collections import Counter
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from functools import cache
from pathlib import Path
from typing import NamedTuple

import duckdb

from rainband import LocalCluster, Sink
from rainband.sql import Query

BEGIN = datetime(2024, 3, 1, tzinfo=UTC)
COLUMNS = "id BIGINT, k TEXT, v BIGINT, tags TEXT[], t TIMESTAMPTZ"
WINDOWS = """
    SET GLOBAL TimeZone = 'UTC';
    CREATE MACRO hop(source, moment, step, size) AS TABLE
        SELECT * EXCLUDE (back), time_bucket(step, moment, to_timestamp(0)) - back * step AS window_start,
            window_start + size AS window_end
        FROM query_table(source), range((epoch(size) / epoch(step))::BIGINT) AS steps(back);
    CREATE MACRO tumble(source, moment, size) AS TABLE FROM hop(source, moment, size, size);"""
WRITTEN = {}


class Collect(Sink):
    def write(self, tups, batch):
        WRITTEN[str(batch)] = [tuple(tup.values) for tup in tups]


class Outcome(NamedTuple):
    rows: list
    late: list
    dead: list
    statistics: object


def moment(seconds):
    return BEGIN + timedelta(seconds=seconds)


def random_rows(dice, count):
    """Rows with NULLs, pauses, and up to 3 s of disorder."""
    rows, now = [], 0
    for number in range(count):
        now += dice.choice([0, 0.25, 1, 1, 2, 9])
        key, value = dice.choice(["a", "b", "c", None]), dice.choice([None, *range(-2, 8)])
        tags = dice.choice([None, [], ["x"], ["x", "y"]])
        rows.append({"id": number, "k": key, "v": value, "tags": tags, "t": moment(now - dice.choice([0, 0, 0.5, 3]))})
    return rows


def append(path, rows):
    with open(path, "a") as file:
        file.writelines([json.dumps(row, default=str) + "\n" for row in rows])


def table(folder, name, rows, *, delay_s=3, columns=COLUMNS, **options):
    """Write the rows to a file, and return its CREATE TABLE."""
    path = Path(folder, f"{name}.jsonl")
    append(path, rows)
    watermark = "" if delay_s is None else f", WATERMARK FOR t AS t - INTERVAL {delay_s} SECOND"
    more = "".join([f", {option} = {value!r}" for option, value in options.items()])
    return f"CREATE TABLE {name} ({columns}{watermark}) WITH (connector = 'file', path = '{path}'{more});\n"


@cache
def open_duckdb():
    """Opening a database costs more than most queries, so they share one, and create only temporary tables."""
    return duckdb.connect(config={"threads": 1}).execute(WINDOWS)


def in_duckdb(folder, query, columns=None):
    with open_duckdb().cursor() as database:
        for path in Path(folder).glob("*.jsonl"):
            database.execute(f"CREATE TEMP TABLE {path.stem} ({(columns or {}).get(path.stem, COLUMNS)})")
            if path.stat().st_size:
                database.execute(f"COPY {path.stem} FROM '{path}' (FORMAT json)")
        query = re.sub(r"\b(TUMBLE|HOP)\((\w+)", r"\1('\2'", query)
        return database.execute(query).fetchall()


def topology_of(text, *, parallelism=1, workers=1, functions=()):
    topology = Query(text, functions=functions).topology(show=Collect(), parallelism=parallelism)
    return topology.with_config({"topology.workers": workers})


def written():
    return [row for rows in WRITTEN.values() for row in rows]


def outcome(running):
    late, dead = running.dead_letters(late=True).letters, running.dead_letters().letters
    return Outcome(written(), [letter.values for letter in late], list(dead), running.statistics())


@contextmanager
def cluster_to_kill_in(seed=0):
    """A worker that is killed inside this process leaves its connections open."""
    WRITTEN.clear()
    with warnings.catch_warnings(action="ignore", category=ResourceWarning):
        with LocalCluster(virtual_clock=True, seed=seed) as cluster:
            yield cluster
        gc.collect()


def run(text, **how):
    WRITTEN.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(topology_of(text, **how))
        running.wait_until(lambda statistics: statistics.drained, 30)
        return outcome(running)


def bag(rows):
    """Rows in any order. Types count, and the last digits of floats do not."""
    return Counter([repr([round(value, 9) if isinstance(value, float) else value for value in row]) for row in rows])
