"""KafkaSink when its broker restarts."""

import json
import threading

from confluent_kafka import Consumer, Producer, TopicPartition

from kit.connectors import until
from rainband import LocalCluster
from rainband.sinks import KafkaSink
from rainband.sources import KafkaSpout
from rainband.streams import StreamBuilder


def read_ids(broker, topic):
    """The ids in the committed messages of a topic."""
    settings = {"bootstrap.servers": broker.servers, "group.id": "reader", "enable.partition.eof": True, "log_level": 0}
    consumer = Consumer(settings | {"enable.auto.commit": False, "fetch.wait.max.ms": 10})
    consumer.assign([TopicPartition(topic, 0, 0)])
    ids = []
    while not (message := consumer.poll(30)).error():
        ids.append(json.loads(message.value())["id"])
    consumer.close()
    return ids


def test_sinks_resume_after_a_restart_and_leave_no_producer_behind(broker):
    jobs = {
        "defaults": ({}, {}),
        "at-least-once": ({"topology.sink.delivery": "at-least-once"}, {}),
        "blocked": ({}, {"metadata.recovery.strategy": "rebootstrap"}),  # with which the producer has to be abandoned
    }

    def copy(number):
        producer = Producer({"bootstrap.servers": broker.servers, "log_level": 0})
        producer.produce("orders", json.dumps({"id": number}))
        assert producer.flush(30) == 0
        for name, running in running_jobs.items():
            running.wait_until(lambda _, name=name: number in read_ids(broker, name), 60)

    broker.create_topic("orders", 1)
    with LocalCluster() as cluster:
        running_jobs = {}
        for name, (config, settings) in jobs.items():
            broker.create_topic(name, 1)
            builder = StreamBuilder(name, config=config)
            orders = builder.source(KafkaSpout("orders", outputs=["id"], servers=broker.servers))
            orders.write(KafkaSink(name, servers=broker.servers, settings=settings))
            running_jobs[name] = cluster.submit(builder.create_topology())
        copy(1)
        broker.kill()
        broker.start()
        broker.create_topic("orders", 1)
        copy(2)
        until(lambda: "rainband-kafka-abandoned" not in [thread.name for thread in threading.enumerate()])
    assert {name: read_ids(broker, name) for name in jobs} == {name: [1, 2] for name in jobs}
