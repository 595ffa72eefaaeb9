"""Queries 3, 4, 18 and 19 of Nexmark beside Flink SQL with mini-batches, in CPU microseconds per row that is read.

Both engines add up the result instead of writing it, and the sums must be DuckDB's. A figure is a long input less a
short one, in a process that has run the short one before.
"""

from __future__ import annotations

import json
import statistics
import sys
import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import duckdb
import pyarrow as pa

from benchmarks.beside_flink import END_S
from benchmarks.harness import Cluster, cpu_of, wait_until
from benchmarks.nexmark import events
from benchmarks.nexmark.in_sql import LastRow
from benchmarks.peers import pyflink_peer
from benchmarks.peers.corpus import cache_dir
from benchmarks.peers.processes import Group, cpu_seconds
from benchmarks.peers.venvs import python_with
from benchmarks.results import WrongCount
from rainband.build import optimisation
from rainband.sql import Query

EVENTS = 100_000  # then the same events come again, with other ids and later times
SHORT = 1
REPEATS = {3: 251, 4: 21, 18: 21, 19: 21}  # query 3 reads no bids, which are most events
JOB = Path(pyflink_peer.__file__).with_name("flink_statements.py")
TABLES = {
    "persons": "id BIGINT, name STRING, city STRING, state STRING, millis BIGINT",
    "auctions": "id BIGINT, seller BIGINT, category BIGINT, initial_bid BIGINT, expires BIGINT, millis BIGINT",
    "bids": "auction BIGINT, bidder BIGINT, price BIGINT, channel STRING, millis BIGINT",
}
SHIFTED = {
    "persons": "id + ids, name, city, state",
    "auctions": "id + ids, seller + ids, category, initial_bid, (expires * 1000)::BIGINT + later",
    "bids": "auction + ids, bidder + ids, price, channel",
}
# In SQL that all three engines understand. The orders leave no ties that would change a sum.
QUERIES = {
    3: """SELECT count(*), sum(auction), sum(char_length(name) + char_length(city) + char_length(state)) FROM (
        SELECT name, city, state, a.id AS auction FROM auctions AS a JOIN persons AS p ON seller = p.id
        WHERE category = 10 AND state IN ('OR', 'ID', 'CA'))""",
    4: """SELECT count(*), sum(auctions), sum(CAST(floor(mean) AS BIGINT) * category) FROM (
        SELECT category, count(*) AS auctions, avg(CAST(highest AS DOUBLE)) AS mean FROM (
            SELECT max(price) AS highest, category FROM auctions AS a JOIN bids AS b ON id = auction
            WHERE b.millis BETWEEN a.millis AND expires GROUP BY id, category)
        GROUP BY category)""",
    18: """SELECT count(*), sum(auction + bidder + millis), count(price) + count(channel) FROM (
        SELECT *, row_number() OVER (PARTITION BY bidder, auction ORDER BY millis DESC) AS place FROM bids)
        WHERE place <= 1""",
    19: """SELECT count(*), sum(auction + price * place), count(bidder) + count(channel) + count(millis) FROM (
        SELECT *, row_number() OVER (PARTITION BY auction ORDER BY price DESC) AS place FROM bids)
        WHERE place <= 10""",
}
Sums = list[int]


def tables_of(query: int) -> list[str]:
    return [name for name in TABLES if f" {name}" in QUERIES[query].replace("AS auctions", "")]


def file_of(name: str, repeats: int) -> Path:
    """A CSV file. A shorter one is the beginning of a longer one."""
    path = cache_dir("nexmark") / f"{name}-{repeats}.csv"
    if not path.exists():
        kind = dict(zip(TABLES, (events.Person, events.Auction, events.Bid), strict=True))[name]
        made = [(number, events.event(number)) for number in range(EVENTS)]
        rows = pa.Table.from_pylist([{"n": n, **one._asdict()} for n, one in made if isinstance(one, kind)])
        shifts = f"SELECT range * {EVENTS} AS ids, range * {EVENTS // 10} AS later FROM range({repeats})"
        query = f"SELECT {SHIFTED[name]}, (date_time * 1000)::BIGINT + later FROM rows, ({shifts}) ORDER BY ids, n"
        duckdb.connect().register("rows", rows).execute(f"COPY ({query}) TO '{path}.part' (FORMAT csv, HEADER false)")
        Path(f"{path}.part").replace(path)
    return path


def truth(query: int, repeats: int) -> tuple[int, Sums]:
    """How many rows the query reads, and its result."""
    database, rows = duckdb.connect(), 0
    for name in tables_of(query):
        database.execute(f"CREATE TABLE {name} ({TABLES[name]})")
        rows += database.execute(f"COPY {name} FROM '{file_of(name, repeats)}' (HEADER false)").fetchall()[0][0]
    return rows, list(database.execute(QUERIES[query]).fetchall()[0])


def script(query: int, folder: Path) -> str:
    where = f"connector = 'file', header = false, follow = true, path = '{folder}"
    tables = [f"CREATE TABLE {name} ({TABLES[name]}) WITH ({where}/{name}.csv');" for name in tables_of(query)]
    return "".join(tables) + QUERIES[query]


def append(query: int, folder: Path, repeats: int) -> None:
    for name in tables_of(query):
        with (folder / f"{name}.csv").open("ab") as file:
            file.write(file_of(name, repeats).read_bytes()[file.tell() :])


def in_rainband(cluster: Cluster, query: int, expected: dict[int, Sums]) -> float:
    """The CPU seconds for what the long input has beyond the short one. The files are endless for the query."""
    folder, marks = cluster.fresh_directory(), []
    append(query, folder, SHORT)
    last = folder / "last"
    with cluster.running(Query(script(query, folder)).topology(f"q{query}", show=LastRow(str(last))), {}) as running:
        pid = running.statistics().workers[0].pid
        for repeats, sums in expected.items():
            append(query, folder, repeats)
            right = json.dumps([*sums, "insert"])
            wait_until(lambda: last.exists() and last.read_text() == right, END_S, f"no {right}")  # noqa: B023
            marks.append(cpu_of([pid])[pid])
    return marks[1] - marks[0]


@contextmanager
def flink() -> Iterator[Callable[[int, int, Sums], float]]:
    """A function that runs a query over some repeats, checks its sums, and returns its CPU seconds."""
    python = python_with("apache-flink", pyflink_peer.VERSION)
    with tempfile.TemporaryDirectory(prefix="flink-") as root:
        env = {"PATH": f"{python.parent}:/usr/local/bin:/usr/bin:/bin"}
        group = Group([str(python), str(JOB)], Path(root, "log"), cwd=Path(root), env=env, talk=True)

        def run(query: int, repeats: int, sums: Sums) -> float:
            where = "'connector' = 'filesystem', 'format' = 'csv', 'path' = 'file://{}'"
            statements = [
                f"CREATE TABLE {name} ({TABLES[name]}) WITH ({where.format(file_of(name, repeats))})"
                for name in tables_of(query)
            ]
            (questions, answers), before = group.pipes(), cpu_seconds(group.members())
            questions.write(json.dumps([*statements, QUERIES[query]]).encode() + b"\n")
            questions.flush()
            if json.loads(answer := answers.readline() or b"null") != sums:
                raise WrongCount(f"Flink's query {query} gave {answer!r}, not {sums}: {group.log.read_text()[-900:]}")
            return cpu_seconds(group.members()) - before

        try:
            yield run
        finally:
            group.stop(grace_s=1.0)


def compare(rounds: int) -> dict[str, object]:
    """Medians of interleaved rounds."""
    found: dict[str, list[float]] = defaultdict(list)
    with Cluster(slots=1) as cluster, flink() as in_flink:
        for query, long in [pair for _ in range(rounds) for pair in REPEATS.items()]:
            (few, first), (many, final) = truth(query, SHORT), truth(query, long)
            ours = in_rainband(cluster, query, {SHORT: first, long: final})
            in_flink(query, SHORT, first)
            theirs = in_flink(query, long, final) - in_flink(query, SHORT, first)
            per_row = 1e6 / (many - few)
            for figure, value in {
                "us": ours * per_row,
                "Flink us": theirs * per_row,
                "of Flink": ours / theirs,
            }.items():
                found[f"query {query}: {figure}"].append(value)
                print(f"query {query}: {figure}: {value:.2f}", file=sys.stderr)
    return {"build": optimisation(), **{name: round(statistics.median(values), 2) for name, values in found.items()}}
