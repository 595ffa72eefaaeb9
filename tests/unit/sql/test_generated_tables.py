"""The connector 'generated': examples, columns of all types, static tables and windows."""

from datetime import UTC, datetime

import pytest

from rainband import LocalCluster, UsageError, complete_topology
from rainband.sql import Query


def rows_of(script):
    done = complete_topology(Query(script).topology(), check_values=False)
    assert not done.statistics.dead_letters
    return done.emitted("result-rows")


@pytest.mark.slow
def test_columns_of_every_plain_type_get_values():
    kinds = (
        "TINYINT UBIGINT FLOAT DOUBLE DECIMAL(4,2) BOOLEAN TEXT BLOB UUID JSON DATE TIME TIMESTAMP TIMESTAMPTZ INTERVAL"
    )
    columns = [f"c{place} {kind}" for place, kind in enumerate(kinds.split())]
    columns += ["tags TEXT[]", "price TEXT", "placed TEXT", "millis BIGINT", "sizes INT[]", "at AS epoch_ms(millis)"]
    options = "connector = 'generated', rows = 300, choices = {'sizes': [[1], [2, 3]]}"
    rows = rows_of(f"CREATE TABLE t ({', '.join(columns)}) WITH ({options}); SELECT * FROM t")
    assert len(rows) == 300
    assert not any(value is None for row in rows for value in row)
    assert rows[10][-1].replace(tzinfo=UTC) == datetime(2025, 1, 1, 0, 0, 1, tzinfo=UTC)


@pytest.mark.slow
def test_every_order_finds_its_customer():
    assert rows_of("""
        CREATE TABLE orders WITH (connector = 'generated', example = 'orders', rows = 500);
        CREATE TABLE customers (id BIGINT, city TEXT) WITH (connector = 'generated', rows = 100, rate = 1);
        SELECT count(*), count(city) FROM orders LEFT JOIN customers ON customer_id = customers.id""") == [(500, 500)]


@pytest.mark.slow
def test_windows_close_in_virtual_time():
    query = Query("""
        CREATE TABLE clicks (WATERMARK FOR created AS created)
        WITH (connector = 'generated', example = 'clicks', rate = 20, start = '2025-06-02');
        SELECT second(window_start), count(*) FROM TUMBLE(clicks, created, INTERVAL 2 SECONDS) GROUP BY window_start""")
    with LocalCluster(virtual_clock=True, record=True, check_values=False) as cluster:
        running = cluster.submit(query.topology())
        cluster.advance(5.9)
        assert running.emitted("result-rows") == [(0, 40), (2, 40)]


def test_a_column_that_cannot_be_made_up_is_refused():
    with pytest.raises(UsageError, match=r"line 1.*cannot generate values for the type of sizes"):
        Query("CREATE TABLE t (sizes INT[]) WITH (connector = 'generated'); SELECT * FROM t").topology()
