"""A step with `side=Latest(...)` waits until the whole table has been read from PostgreSQL."""

import psycopg
import pytest
from servers.postgres import LogicalPostgres

from kit.connectors import serving, until
from rainband import LocalCluster
from rainband.sources import PostgresChanges, SqlSpout
from rainband.streams import Latest, StreamBuilder

RULES = 3000
SPOUTS = {
    "changes": lambda url: PostgresChanges("rules", url=url, outputs=["id"]),
    "query": lambda url: SqlSpout("SELECT id FROM rules", url=url, outputs=["id"]),
    "polled query": lambda url: SqlSpout("SELECT id FROM rules", url=url, outputs=["id"], growing="id"),
}


@pytest.fixture(scope="module")
def url():
    for server in serving(LogicalPostgres):
        with psycopg.connect(server.url, autocommit=True) as db:
            db.execute("CREATE TABLE rules (id int PRIMARY KEY)")
            db.execute("INSERT INTO rules SELECT generate_series(1, %s)", [RULES])
        yield server.url


def get_size(payment, rules):
    return rules[1]


@pytest.mark.parametrize("kind", SPOUTS)
def test_no_row_sees_half_a_table(url, kind):
    builder = StreamBuilder("screen")
    rules = builder.source(SPOUTS[kind](url), name="rules").key_by(lambda rule: 0).count(name="size")
    builder.source(range(200), name="payments").map(get_size, side=Latest(rules)).key_by(int).count(name="seen")
    with LocalCluster() as cluster:
        running = cluster.submit(builder.create_topology())
        until(lambda: sum(state["value"] for _, state in running.scan("seen")) == 200, running.errors)
        assert running.state("seen", RULES) == {"value": 200}
