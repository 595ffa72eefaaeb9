"""A Kafka partition that is known to be empty is not read again for each batch of the other partitions."""

from collections import Counter
from types import SimpleNamespace

from kit.reading import keeping
from rainband import LocalCluster
from rainband.sources import Reader, Source, SourceSpout
from rainband.sources.kafka.source import KafkaReader, Position

READS = Counter()


class OneBusyPartition(Source):
    def partitions(self):
        return ["empty", "busy"]

    def open(self, partition, position):
        return EmptyReader(self.context) if partition == "empty" else BusyReader()


class EmptyReader(Reader):
    def __init__(self, context):
        self.context = context

    def read(self, limit):
        self._empty_at = self.context.now()
        READS[self._empty_at] += 1
        return []


class BusyReader(Reader):
    position = 0

    def read(self, limit):
        if self.position == 100:
            return []
        self.position += 1
        return [(self.position,)]


def test_an_empty_partition_is_read_once_in_each_turn():
    READS.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(keeping(SourceSpout(OneBusyPartition(), outputs=["number"])))
        running.wait_until(lambda now: now.acked == 100, 30)
    assert len(READS) > 1
    assert set(READS.values()) == {1}


def test_a_kafka_partition_is_empty_only_until_something_arrives():
    source = SimpleNamespace(emptied_at=5.0, ends=False, taken=0, watcher=SimpleNamespace(problem=""))
    source.context = SimpleNamespace(now=lambda: 5.0)
    source.kafka = SimpleNamespace(Message=SimpleNamespace(error=lambda message: None))
    source.messages = SimpleNamespace(block=lambda name, messages: messages)
    reader = KafkaReader(source, "orders-0", Position(0))
    reader.is_assigned = True
    assert (reader.read(10), reader._empty_at) == ((), 5.0)

    message = SimpleNamespace(offset=lambda: 0, leader_epoch=lambda: None)
    reader.receive([message])
    assert reader._empty_at is None
    assert (reader.read(10), reader._empty_at) == ([message], None)

    reader.end = 2  # behind the marker of a transaction, so the next read moves the position
    assert (reader.read(10), reader._empty_at) == ((), None)
    assert (reader.read(10), reader._empty_at) == ((), 5.0)
