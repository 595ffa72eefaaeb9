"""Files and then a topic, on real workers that are killed, replaced and rescaled."""

import json
import os

import pytest
from confluent_kafka import Producer

from rainband import LocalCluster
from rainband.cli.targets import load_target

pytestmark = pytest.mark.usefixtures("without_pandas")
LONG = bool(os.environ.get("RAINBAND_LONG"))
OLD_ROWS = 30_000 if LONG else 3000
NEW_ROWS = 600
BEGIN = 1_700_000_400  # a multiple of the window
JOB = """
from pathlib import Path

from rainband import Tumbling
from rainband.sources import FileSpout, KafkaSpout
from rainband.streams import StreamBuilder

FOLDER = Path({folder!r})

async def pass_gate(row):
    import asyncio
    while row["at"] == {gated} and not (FOLDER / "open").exists():
        await asyncio.sleep(0.05)
    return row

def count_in_order(counts, row):
    old, new = counts
    return (old + (new == 0), new) if row["kind"] == "old" else (old, new + 1)

def topology():
    builder = StreamBuilder("usage", {{"topology.parallelism": 2, "topology.checkpoint.interval.secs": 0.2}})
    files = FileSpout(str(FOLDER / "old-*.jsonl"), event_time="at")
    topic = KafkaSpout("later", servers={servers!r}, outputs=["customer", "kind", "at"], start={switch})
    files.idle_s = topic.idle_s = 3600
    history = builder.source(files, name="history").map(pass_gate, name="gate", ordered=False)
    uses = history.merge(builder.source(topic, name="live", after="history"))
    uses.key_by("customer").aggregate((0, 0), count_in_order, name="quota")
    windows = uses.window(Tumbling(600), lateness_s=0).count(name="windows")
    windows.key_by(lambda window: window.start).aggregate(0, lambda n, window: n + window.value, name="closed")
    return builder.create_topology()
"""


def test_the_topic_is_read_after_the_files(broker, tmp_path):
    def make_row(kind, number):
        return json.dumps({"customer": number % 3, "kind": kind, "at": BEGIN + number})

    def load():
        return load_target(str(tmp_path / "usage.py"), (), {}, None)

    def read(component):
        return [state["value"] for _, state in job.scan(component)]

    def is_waiting(now):
        return any("`live` is waiting" in note.text for note in now.health.findings) and bool(read("closed"))

    switch = BEGIN + OLD_ROWS
    (tmp_path / "usage.py").write_text(
        JOB.format(folder=str(tmp_path), servers=broker.servers, switch=switch, gated=switch - 1)
    )
    for part in range(2):
        lines = [make_row("old", number) + "\n" for number in range(part, OLD_ROWS, 2)]
        (tmp_path / f"old-{part}.jsonl").write_text("".join(lines))
    broker.create_topic("later", 2, {"retention.ms": "-1"})
    producer = Producer({"bootstrap.servers": broker.servers})
    for number in range(OLD_ROWS - 50, OLD_ROWS + NEW_ROWS + 3):  # `start` skips the overlap
        producer.produce("later", make_row("new", number), partition=number % 2, timestamp=(BEGIN + number) * 1000)
    assert producer.flush(30) == 0

    with LocalCluster(processes=True, supervisors=1) as cluster:
        job = cluster.submit(load())
        job.wait_until(is_waiting, 120)
        if LONG:
            cluster.submit(load(), replace=True)
            job.rebalance(parallelism=3)
            job.wait_until(is_waiting, 120)
        assert job.statistics().components["live"].emitted == 0
        cluster.kill_worker("live")
        (tmp_path / "open").touch()
        if LONG:
            job.wait_until(lambda now: now.components["live"].emitted > 0, 120)
            cluster.kill_worker("history")
            cluster.submit(load(), replace=True)
        job.wait_until(lambda _: sum(read("closed")) >= OLD_ROWS + NEW_ROWS, 120)
        assert read("closed") == [600] * (OLD_ROWS // 600 + 1)
        job.wait_until(lambda _: sum(new for _, new in read("quota")) >= NEW_ROWS + 3, 60)
        assert list(map(tuple, read("quota"))) == [(OLD_ROWS // 3, NEW_ROWS // 3 + 1)] * 3
