"""Which queries may deliver at least once."""

from __future__ import annotations

from pathlib import Path

import pytest

from rainband import InvalidTopology, LocalCluster
from rainband.sql import Query, QueryRefused
from rainband.topology.rules.delivery import delivery_of

pytestmark = pytest.mark.slow

EARLY = {"topology.sink.delivery": "at-least-once"}
TOTALS = "SELECT item, sum(cents) FROM orders GROUP BY item"


def script(query: str, options: str = "", key: str = "PRIMARY KEY") -> str:
    return f"""
        CREATE TABLE orders (item TEXT, cents BIGINT, at TIMESTAMP, WATERMARK FOR at AS at - INTERVAL '1' SECOND)
        WITH (connector = 'kafka', servers = '127.0.0.1:1');
        CREATE TABLE out (item TEXT {key}, cents BIGINT) WITH (connector = 'kafka', servers = '127.0.0.1:1' {options});
        INSERT INTO out {query}"""


@pytest.mark.parametrize("query", ["SELECT item, cents FROM orders WHERE cents > 10", TOTALS])
def test_appended_rows_and_running_totals_need_no_warning(query: str) -> None:
    made = Query(script(query, ", delivery = 'at-least-once'")).topology()
    assert delivery_of(made.plan, "out") == "at-least-once"
    assert made.warnings == Query(script(query)).topology().warnings


def test_a_window_gets_a_warning() -> None:
    query = "SELECT item, sum(cents) FROM TUMBLE(orders, at, INTERVAL '1' MINUTE) GROUP BY item, window_start"
    (warning,) = Query(f"SET topology.sink.delivery = 'at-least-once'; {script(query, key='')}").topology().warnings
    assert "may emit different rows than before" in warning


@pytest.mark.parametrize(
    "text",
    [
        script(f"{TOTALS} HAVING sum(cents) < 100"),
        script(TOTALS, ", op_field = 'op'", key=""),
        script("SELECT item, cents FROM orders").replace("INSERT INTO out", "") + " ORDER BY cents DESC LIMIT 3",
    ],
)
def test_retractions_are_refused_also_by_a_later_setting(text: str) -> None:
    made = Query(text).topology()
    with pytest.raises(InvalidTopology, match="cannot deliver at least once: its query retracts rows"):
        made.with_config(EARLY)


def test_a_table_that_retracts_can_keep_exactly_once() -> None:
    made = Query(script(f"{TOTALS} HAVING sum(cents) < 100", ", delivery = 'exactly-once'")).topology()
    assert delivery_of(made.with_config(EARLY).plan, "out") == "exactly-once"


def test_whole_transactions_are_refused() -> None:
    url = "postgresql://127.0.0.1:1/shop"
    text = f"""SET consistency = 'transaction';
        CREATE TABLE cash (id INT PRIMARY KEY, cents BIGINT) WITH (connector = 'postgres-changes', url = '{url}');
        CREATE TABLE out (id INT PRIMARY KEY, cents BIGINT) WITH (connector = 'postgres', url = '{url}' OPTION);
        INSERT INTO out SELECT * FROM cash"""
    with pytest.raises(InvalidTopology, match="consistency = 'transaction' shows each transaction once"):
        Query(text.replace("OPTION", "")).topology().with_config(EARLY)
    with pytest.raises(InvalidTopology, match="consistency = 'transaction' shows each transaction once"):
        Query(text.replace("OPTION", ", delivery = 'at-least-once'")).topology()


def test_an_unknown_mode_is_refused_with_its_place() -> None:
    with pytest.raises(QueryRefused, match=r"line 4.*delivery is 'now'"):
        Query(script(TOTALS, ", delivery = 'now'"))


@pytest.mark.parametrize("query", ["SELECT k, n FROM numbers", "SELECT k, sum(n) FROM numbers GROUP BY k"])
def test_the_delay_includes_the_wait_for_a_batch(query: str, tmp_path: Path) -> None:
    text = f"""SET topology.sink.delivery = 'at-least-once';
        CREATE TABLE numbers (k INT, n INT) WITH (connector = 'generated', rate = 20, batch_s = 2);
        CREATE TABLE out (k INT PRIMARY KEY, n BIGINT) WITH (connector = 'sqlite', url = 'sqlite:///{tmp_path}/out.db');
        INSERT INTO out {query}"""
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(Query(text).topology())
        cluster.advance(9)
        assert 1.5 < running.statistics().components["out"].delay.p50_s < 2.2
