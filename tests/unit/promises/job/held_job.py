"""The topologies of held.zip, whose state directory also has their timelines.

`pairs` is a join whose ManualBolt holds the orders of FIRST. `offsets` has committed the Kafka offsets of FIRST, while
those rows wait for a service that is down.
"""

import json
import shutil
from contextlib import chdir, contextmanager
from pathlib import Path

import sources_job
from sources_job import FIRST, Keep, append, messages

import rainband as rb
from rainband.packaging.userfile import load_topology
from rainband.sources import FileSpout, KafkaSpout
from rainband.supervisor.embedded import EmbeddedCluster
from rainband.topology.secrets import Secrets

GROUP = "sample"
CONFIG = {"topology.checkpoint.interval.secs": 0.2, "topology.message.timeout.secs": 3600}


class Join(rb.ManualBolt):
    outputs = ("n",)

    def prepare(self, context):
        self.unmatched = {}

    def execute(self, tup):
        partner = self.unmatched.pop(tup["n"], None)
        if partner is None:
            self.unmatched[tup["n"]] = tup
            return
        self.emit([tup["n"]], anchors=[partner, tup])
        self.ack(partner)
        self.ack(tup)


class Call(rb.Bolt):
    outputs = ("n",)
    waits_out = (ConnectionError,)

    def prepare(self, context):
        self.is_down = context.secret("service") == "down"

    def execute(self, tup):
        if self.is_down:
            raise ConnectionError("the service is down")
        self.emit([tup["n"]])


def pairs():
    builder = rb.TopologyBuilder("pairs", config=CONFIG)
    for side in "orders", "payments":
        builder.set_spout(side, FileSpout(f"{side}.jsonl", outputs=["n"], follow=True))
    builder.set_bolt("join", Join()).fields_grouping("orders", ["n"]).fields_grouping("payments", ["n"])
    builder.set_bolt("keep", Keep()).global_grouping("join")
    return builder.create_topology()


def topology():
    builder = rb.TopologyBuilder("offsets", config=CONFIG)
    builder.set_spout("rows", KafkaSpout("numbers", servers="broker", group=GROUP, **sources_job.HOW))
    builder.set_bolt("call", Call()).shuffle_grouping("rows")
    builder.set_bolt("keep", Keep()).global_grouping("call")
    return builder.create_topology()


@contextmanager
def cluster_of(sample, server, service):
    secrets = Secrets({"server": server, "service": service}).stored(sample.with_name(f"{sample.name}-secrets"))
    settings = {"supervisor.secrets.dir": str(secrets), "supervisor.id": "sample"}
    with EmbeddedCluster(sample / "state", slots=1, settings=settings) as cluster, rb.Client(cluster.address) as client:
        yield client


def count_committed(server):
    """Return the sum of the group's offsets."""
    from confluent_kafka import Consumer, TopicPartition

    from rainband.connectors.kafka.connection import committed_offsets

    name, _, address = server.partition("=")
    consumer = Consumer({name: address, "group.id": GROUP, "log_level": 0})
    try:
        partitions = committed_offsets(consumer, [TopicPartition("numbers", number) for number in range(2)], 60)
    finally:
        consumer.close()
    return sum(max(partition.offset, 0) for partition in partitions)


def describe(events):
    return [[event.at, event.kind, event.text, event.version] for event in events]


def write_pairs():
    append("orders.jsonl", messages(FIRST))
    append("payments.jsonl", [])
    with rb.LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(pairs())
        running.wait_until(lambda now: now.components["join"].held == len(FIRST), 120)
        running.savepoint("pairs.savepoint")


def write_offsets(sample):
    with sources_job.kafka() as (_, _, server), cluster_of(sample, server, service="down") as client:
        client.submit(load_topology(__file__)).wait_running(120)
        running = client.submit(load_topology(__file__), replace=True, wait_s=0)
        running.wait_until(lambda now: now.workers_running and count_committed(server) == len(FIRST), 120)
        running.wait_until(lambda _: running.errors(), 120)
        running.deactivate()
        running.activate()
        running.wait_until(lambda _: running.timeline()[-1].kind == "resumed", 120)
        Path("timeline.json").write_text(json.dumps(describe(running.timeline())))


def write_samples(work, target):
    (sample := work / "sample").mkdir()
    with chdir(sample):
        write_pairs()
        write_offsets(sample)
    for pattern in "*.log", "*.lock", "*.pyc", "history.db*":
        for path in list(sample.glob(f"state/**/{pattern}")):
            path.unlink()
    shutil.make_archive(str(target / "held"), "zip", sample)
