"""The job of the manual's page on SQL, from a real broker into a real database."""

import json
import re
from pathlib import Path

import pytest
import sqlalchemy
from confluent_kafka import Producer

from kit.queries import moment
from rainband import LocalCluster
from rainband.cli.targets import load_target

pytestmark = pytest.mark.usefixtures("without_pandas")
PAGE = Path(__file__).parents[3] / "docs" / "reference" / "sql" / "queries.md"
FUNCTION = "def tidy(item: str) -> str:\n    return item.lower()\n"


def test_windows_and_totals_are_exact_with_a_kill_and_a_bad_message(broker, postgres, tmp_path):
    script = re.search(r"```sql\n(.*?)```", PAGE.read_text(), re.DOTALL)[1].replace("broker:9092", broker.servers)
    script = re.sub(r"\b(orders|sales|totals)\b", r"sql_\1", script).replace("item, window", "tidy(item), window")
    script = script.replace("'kafka',", "'kafka', idle_s = 3600,")  # a slow test must not look like a silent source
    first = "SET parallelism = 2; SET topology.workers = 2; CREATE FUNCTION tidy AS 'items.tidy' LANGUAGE PYTHON;"
    (tmp_path / "sales.sql").write_text(first + script)
    (tmp_path / "items.py").write_text(FUNCTION)
    broker.create_topic("sql_orders", 2)
    producer = Producer({"bootstrap.servers": broker.servers})
    database = sqlalchemy.create_engine(postgres.url, poolclass=sqlalchemy.NullPool)

    def send(seconds):
        for second in seconds:
            order = {"item": "ABC"[second % 3], "cents": 2, "placed": moment(second).isoformat()}
            producer.produce("sql_orders", json.dumps(order), partition=second % 2)
        producer.produce("sql_orders", "not JSON", partition=0)
        assert producer.flush(30) == 0

    def rows(table):
        with database.connect() as connection:
            exists = sqlalchemy.inspect(connection).has_table(table)
            return sorted(map(tuple, connection.exec_driver_sql(f"SELECT * FROM {table}"))) if exists else []

    with LocalCluster(processes=True, supervisors=1, secrets={"shop-database": postgres.url}) as cluster:
        running = cluster.submit(load_target(str(tmp_path / "sales.sql"), (), {}, None))
        send(range(90))
        running.wait_until(lambda _: bool(rows("sql_sales")), 120)
        send(range(90, 192))
        cluster.kill_worker("sql_sales-group")
        totals = [(item, 128) for item in "ABC"]
        running.wait_until(lambda _: len(rows("sql_sales")) >= 9 and rows("sql_totals") == totals, 120)
        assert rows("sql_sales") == [(item, moment(start), 40) for item in "abc" for start in (0, 60, 120)]
        running.wait_until(lambda statistics: statistics.dead_letters == 2, 60)
