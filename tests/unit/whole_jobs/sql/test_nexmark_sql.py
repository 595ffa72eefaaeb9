"""The queries of Nexmark in SQL give what DuckDB gives."""

from collections import Counter

import pytest

from benchmarks.nexmark import events
from benchmarks.nexmark.in_sql import QUERIES
from kit.changes import logged
from kit.connectors import QUICK, until
from kit.queries import WRITTEN, bag, cluster_to_kill_in, in_duckdb, moment, run, table, topology_of, written
from rainband import LocalCluster
from rainband.sql import Query

COLUMNS = {
    "persons": "id BIGINT, name TEXT, city TEXT, state TEXT, t TIMESTAMPTZ",
    "auctions": "id BIGINT, seller BIGINT, category BIGINT, expires DOUBLE, date_time DOUBLE, t TIMESTAMPTZ",
    "bids": "auction BIGINT, bidder BIGINT, price BIGINT, channel TEXT, date_time DOUBLE, t TIMESTAMPTZ",
    "side": "key BIGINT, value TEXT",
}
WITHOUT_TIME_BOUND = (3, 4, 6, 9, 15, 16, 18, 19, 20)
SESSIONS = """SELECT bidder, count(*), min(t), max(t) + INTERVAL 10 SECOND FROM (
    SELECT *, count_if(pause >= INTERVAL 10 SECOND) OVER (PARTITION BY bidder ORDER BY t) AS number
    FROM (SELECT *, t - lag(t, 1, t) OVER (PARTITION BY bidder ORDER BY t) AS pause FROM bids))
    GROUP BY bidder, number"""


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    folder = tmp_path_factory.mktemp("nexmark")
    made = [events.event(number, per_second=40, late_share=0.1) for number in range(2000, 4200)]
    script = table(folder, "side", [{"key": 1, "value": "one"}], columns=COLUMNS["side"], delay_s=None)
    for name, kind in {"persons": events.Person, "auctions": events.Auction, "bids": events.Bid}.items():
        rows = [{**event._asdict(), "t": moment(event.date_time)} for event in made if isinstance(event, kind)]
        script += table(folder, name, rows, columns=COLUMNS[name], batch_rows=800)
    return folder, script


@pytest.mark.parametrize("number", sorted(QUERIES.keys() - {12}))
def test_equal_to_duckdb(files, number):
    (folder, script), query = files, QUERIES[number].replace("moment", "t")
    expected = in_duckdb(folder, SESSIONS if number == 11 else query, COLUMNS)
    assert expected
    endless = script.replace("batch_rows", "follow = true, batch_rows") + query
    assert not (planned := Query(endless)).ends
    if number in WITHOUT_TIME_BOUND:
        with cluster_to_kill_in() as cluster:
            cluster.submit(topology_of(endless))
            cluster.advance(5)
        assert (logged() if planned.changes else bag(written())) == bag(expected)
    else:
        assert bag(run(script + query).rows) == bag(expected)


def test_windows_of_processing_time_close_and_count_each_bid_once(files):
    """Query 12 has no single answer, because the windows depend on when the bids are read."""
    folder, _ = files
    script = f"""CREATE TABLE arriving_bids (bidder BIGINT, arrived AS now(), WATERMARK FOR arrived AS arrived) WITH (
        connector = 'file', path = '{folder}/bids.jsonl', follow = true, batch_s = 0.1, idle_s = 0.2);"""
    expected = dict(in_duckdb(folder, "SELECT bidder, count(*) FROM bids GROUP BY bidder", COLUMNS))

    def counted():
        return sum([Counter({bidder: bids}) for bidder, bids, _, _ in written()], Counter())

    WRITTEN.clear()
    with LocalCluster() as cluster:
        cluster.submit(topology_of(script + QUERIES[12].replace("10 SECOND", "1 SECOND")).with_config(QUICK))
        until(lambda: counted().total() >= sum(expected.values()), counted)
    assert counted() == expected
