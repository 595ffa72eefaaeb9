"""A join reports that deleted keys stay only once its topic has had a tombstone. The broker is librdkafka's mock."""

import json
from contextlib import closing

import pytest
from confluent_kafka import Producer

from rainband import LocalCluster
from rainband.sources import KafkaSpout
from rainband.streams import StreamBuilder


def count_notices(running):
    return sum("deleted keys stay" in str(error.error) for error in running.errors())


@pytest.mark.parametrize("options", [{}, {"tombstones": True}], ids=["skipped", "without a key"])
def test_the_notice_waits_for_a_tombstone(options):
    with closing(Producer({"test.mock.num.brokers": 1, "log_level": 0})) as producer, LocalCluster() as cluster:
        producer.produce("plans", json.dumps({"id": 1}), key="1")
        producer.flush(60)
        (broker,) = producer.list_topics(timeout=60).brokers.values()
        spout = KafkaSpout("plans", servers=f"{broker.host}:{broker.port}", outputs=["id"], **options)
        builder = StreamBuilder("lookup")
        plans = builder.source(spout, name="plans")
        plans.to("audit", len)
        builder.source([1]).key_by(int).latest_join(plans.key_by("id")).to("joined", lambda pair: None)
        running = cluster.submit(builder.create_topology())
        running.wait_until(lambda statistics: statistics.components["joined"].executed, 60)
        assert count_notices(running) == 0
        producer.produce("plans", None, key="1")
        producer.flush(60)
        running.wait_until(lambda _: count_notices(running) == 1, 60)
