"""Results that go to Kafka and PostgreSQL as tables are written exactly once, through kills of real workers."""

import json
from contextlib import closing

import pytest
import sqlalchemy
from confluent_kafka import Consumer, TopicPartition

from rainband import LocalCluster
from rainband.sql import Query

pytestmark = pytest.mark.usefixtures("without_pandas")
FILES, FILE_ROWS = 6, 5000
REFUSED = 7777


def read_topic(broker, topic):
    settings = {"bootstrap.servers": broker.servers, "group.id": topic, "enable.partition.eof": True}
    with closing(Consumer(settings)) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        ids = []
        while not (message := consumer.poll(60)).error():
            ids.append(json.loads(message.value())["id"])
        return ids


@pytest.mark.parametrize("workers", [1, 2])
def test_kills_lose_and_repeat_no_row(broker, postgres, tmp_path, workers):
    name = f"tables_{workers}"
    broker.create_topic(name, 1)
    database = sqlalchemy.create_engine(postgres.url, poolclass=sqlalchemy.NullPool)
    with database.begin() as connection:
        connection.exec_driver_sql(f"CREATE TABLE {name} (id BIGINT CHECK (id <> {REFUSED}), placed TIMESTAMPTZ)")
    script = f"""SET topology.workers = {workers}; SET parallelism = {workers};
        CREATE TABLE given (id BIGINT) WITH (connector = 'file', path = '{tmp_path}/*.jsonl', follow = true);
        CREATE TABLE messages WITH (connector = 'kafka', servers = '{broker.servers}', topic = '{name}');
        CREATE TABLE {name} WITH (connector = 'postgres', url = '{postgres.url}');
        INSERT INTO messages SELECT id FROM given;
        INSERT INTO {name} SELECT id, to_timestamp(id) AS placed FROM given"""
    expected = list(range(FILES * FILE_ROWS))

    def read_table():
        with database.connect() as connection:
            return list(connection.exec_driver_sql(f"SELECT id FROM {name} ORDER BY id").scalars())

    with LocalCluster(processes=True, supervisors=1) as cluster:
        running = cluster.submit(Query(script).topology(name))
        running.wait_running(120)
        for number in range(FILES):
            ids = expected[number * FILE_ROWS : (number + 1) * FILE_ROWS]
            (tmp_path / f"part-{number}.jsonl").write_text("".join([f'{{"id": {n}}}\n' for n in ids]))
            if number in (1, 3):
                running.wait_until(lambda _, written=ids[0]: len(read_table()) > written - FILE_ROWS, 120)
                cluster.kill_worker("messages")
        running.wait_until(lambda _: len(read_table()) >= len(expected) - 1, 120)
        running.wait_until(lambda _: len(read_topic(broker, name)) >= len(expected), 120)
        running.wait_until(lambda now: now.dead_letters == 1, 60)
    assert read_table() == [n for n in expected if n != REFUSED]
    assert sorted(read_topic(broker, name)) == expected
