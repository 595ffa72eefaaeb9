"""Windows wait while a real Kafka broker is down, so that its backlog gives the live result."""

import json
import os

import pytest
from confluent_kafka import Producer

from rainband import LocalCluster, Tumbling
from rainband.sources import KafkaSpout, PushSource
from rainband.streams import StreamBuilder

pytestmark = pytest.mark.skipif(not os.environ.get("RAINBAND_LONG"), reason="set RAINBAND_LONG=1")
IDLE_S = 10  # the producer has this long to deliver the backlog once the broker is back


def produce(broker, seconds):
    producer = Producer({"bootstrap.servers": broker.servers, "log_level": 0})
    for second in seconds:
        producer.produce("sales", json.dumps({"at": second}), partition=second % 2)
    assert producer.flush(60) == 0


def build(broker, name, outage_hold_s):
    """Counts the rows of the topic, beside a second source that is far ahead."""
    sales = KafkaSpout("sales", outputs=["at"], event_time="at", servers=broker.servers)
    sales.idle_s = IDLE_S
    sales.outage_hold_s = outage_hold_s
    returns = PushSource(outputs=["at"], event_time="at")
    returns.idle_s = 3600
    returns.put({"at": 1000})
    builder = StreamBuilder(name)
    rows = builder.source(sales, name="sales").merge(builder.source(returns, name="returns"))
    counts = rows.window(Tumbling(10), lateness_s=2).count(name="counts")
    counts.map(lambda count: count.value).to("show", lambda value: None)
    return builder.create_topology()


def has_waited(now):
    is_named = any(finding.kind == "waits_for_source" for finding in now.health.findings)
    return is_named and now.components["counts"].event_clock.still_s > 2 * IDLE_S


def test_windows_wait_for_the_broker_unless_the_hold_is_limited(broker):
    broker.create_topic("sales", 2)
    produce(broker, range(16))
    with LocalCluster(record=True, raise_errors=False) as cluster:
        patient = cluster.submit(build(broker, "patient", None))
        limited = cluster.submit(build(broker, "limited", 2))
        for running in (patient, limited):
            running.wait_until(lambda _, running=running: running.executed("show") == [(10,)], 60)
        broker.kill()
        limited.wait_until(lambda _: limited.executed("show") == [(10,), (6,)], 90)
        patient.wait_until(has_waited, 90)
        assert patient.executed("show") == [(10,)]
        broker.start()
        produce(broker, range(16, 46))
        patient.wait_until(lambda _: len(patient.executed("show")) >= 4, 90)
        assert patient.executed("show")[:4] == [(10,)] * 4
        assert patient.statistics().components["counts"].late == 0
