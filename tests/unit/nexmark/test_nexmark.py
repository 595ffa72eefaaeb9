"""Each query gives what DuckDB makes of the same events."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import duckdb
import pytest

from benchmarks.nexmark.events import Auction, Bid, Person, event
from benchmarks.nexmark.queries import EURO, topology
from rainband import complete_topology

COUNT, SEED, LATE, SPREAD = 2500, 3, 0.1, 100.0

SQL = {
    0: "SELECT * FROM bids",
    1: f"SELECT auction, bidder, price * {EURO}::DOUBLE, channel, date_time FROM bids",
    2: "SELECT auction, price FROM bids WHERE auction % 123 = 0",
    3: """SELECT name, city, state, auctions.id FROM auctions JOIN persons ON seller = persons.id
          WHERE category = 10 AND state IN ('OR', 'ID', 'CA')""",
    5: """WITH starts AS (SELECT auction, unnest(generate_series(cast(floor(date_time / 2) * 2 - 8 AS BIGINT),
                                  cast(floor(date_time / 2) * 2 AS BIGINT), 2)) AS start FROM bids),
               counts AS (SELECT start, auction, count(*) AS bids FROM starts GROUP BY ALL)
          SELECT start + 10.0, auction, bids FROM counts
          QUALIFY bids = max(bids) OVER (PARTITION BY start)""",
    7: "SELECT floor(date_time / 10) * 10 + 10, max(price) FROM bids GROUP BY 1",
    8: """SELECT DISTINCT persons.id, name, floor(persons.date_time / 10) * 10 FROM persons JOIN auctions
          ON seller = persons.id AND floor(auctions.date_time / 10) = floor(persons.date_time / 10)""",
    11: """WITH marked AS (SELECT bidder, date_time, coalesce(date_time - lag(date_time) OVER w >= 10, true) AS first
                           FROM bids
                           WINDOW w AS (PARTITION BY bidder ORDER BY date_time)),
                numbered AS (SELECT bidder, date_time, sum(first::INT) OVER (PARTITION BY bidder ORDER BY date_time
                             ROWS UNBOUNDED PRECEDING) AS session FROM marked)
           SELECT bidder, count(*), min(date_time), max(date_time) + 10 FROM numbered GROUP BY bidder, session""",
    12: "SELECT bidder, count(*) FROM bids GROUP BY bidder",
    18: """SELECT bidder, auction, price, date_time FROM bids
           QUALIFY row_number() OVER (PARTITION BY bidder, auction ORDER BY date_time DESC, rowid DESC) = 1""",
}


@pytest.fixture(scope="module")
def database() -> Iterator[Any]:
    made = [event(number, SEED, per_second=SPREAD, late_share=LATE) for number in range(COUNT)]
    with duckdb.connect() as connection:
        connection.execute("CREATE TABLE persons (id BIGINT, name TEXT, city TEXT, state TEXT, date_time DOUBLE)")
        connection.execute(
            "CREATE TABLE auctions"
            " (id BIGINT, seller BIGINT, category INT, initial_bid BIGINT, expires DOUBLE, date_time DOUBLE)"
        )
        connection.execute(
            "CREATE TABLE bids (auction BIGINT, bidder BIGINT, price BIGINT, channel TEXT, date_time DOUBLE)"
        )
        for kind, table in ((Person, "persons"), (Auction, "auctions"), (Bid, "bids")):
            rows = [list(row) for row in made if isinstance(row, kind)]
            connection.executemany(f"INSERT INTO {table} VALUES ({', '.join('?' * len(rows[0]))})", rows)
        yield connection


def rounded(rows: Any) -> list[tuple[Any, ...]]:
    return sorted(
        [tuple([round(value, 6) if isinstance(value, float) else value for value in row]) for row in rows], key=repr
    )


@pytest.mark.slow
@pytest.mark.parametrize("query", SQL)
def test_results_are_those_of_duckdb(database: Any, query: int) -> None:
    made = topology(query, COUNT, seed=SEED, late_share=LATE, per_second=SPREAD, tasks=4, **{"topology.workers": 3})
    found = complete_topology(made).emitted("result")
    expected = database.execute(SQL[query]).fetchall()
    if query == 12:  # its windows are of real time: only the sums are the same
        sums: dict[int, int] = {}
        for bidder, bids in found:
            sums[bidder] = sums.get(bidder, 0) + bids
        found = list(sums.items())
    if query == 18:  # each change is told: the last one counts
        found = list({row[:2]: row for row in found}.values())
    assert rounded(found) == rounded(expected)
    assert expected
