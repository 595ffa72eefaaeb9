"""The Pulsar connectors with a stand-in for the client, for what a real broker does not do on demand."""

from itertools import chain, repeat
from unittest.mock import Mock

import pytest

from kit.connectors import until
from kit.pulsar import pulsar
from kit.reading import keeping, kept
from rainband import LocalCluster, UsageError
from rainband.connectors.addresses import Address, Server
from rainband.connectors.pulsar.connection import PULSAR
from rainband.connectors.pulsar.source.session import Session, Subscription
from rainband.formats import Lines
from rainband.sinks import PulsarSink
from rainband.sources import PulsarSpout
from rainband.streams import StreamBuilder
from rainband.testing import complete_topology

URL = "pulsar://127.0.0.1"


@pytest.fixture
def client(monkeypatch):
    client = Mock()
    client.get_topic_partitions.return_value = ["orders"]
    client._client.get_schema_info.side_effect = pulsar.TopicNotFound
    monkeypatch.setattr("rainband.connectors.pulsar.connection.greet", Mock())
    monkeypatch.setattr(pulsar, "Client", Mock(return_value=client))
    return client


def test_a_received_message_stays_if_gathering_more_fails(client):
    consumer = client.subscribe.return_value
    consumer.batch_receive.side_effect = pulsar.AlreadyClosed
    server = Server(Address("PulsarSpout", PULSAR, URL, ""), URL)
    session = Session(server, Subscription(["orders"], "billing", "exclusive", "earliest"), 0, 1, batch_max=10)
    with pytest.raises(ConnectionError):
        session.receive(wait_s=1)
    assert list(session.arrived) == [consumer.receive.return_value._message]


@pytest.mark.parametrize(
    ("prefetch", "partitions", "queue_size"), [(None, 4, 1000), (50, 4, 12), (2, 1, 2), (2, 4, 1), (5000, 1, 5000)]
)
def test_the_prefetch_is_divided_among_the_partitions(client, prefetch, partitions, queue_size):
    client.get_topic_partitions.return_value = [f"orders-partition-{number}" for number in range(partitions)]
    server = Server(Address("PulsarSpout", PULSAR, URL, ""), URL)
    Session(server, Subscription(["orders"], "billing", "exclusive", "earliest", prefetch), 0, 1, batch_max=1000)
    assert client.subscribe.call_args.kwargs["receiver_queue_size"] == queue_size


@pytest.mark.parametrize("prefetch", [0, "2", True])
def test_a_bad_prefetch_is_refused(prefetch):
    with pytest.raises(UsageError, match="prefetch is"):
        PulsarSpout("orders", subscription="billing", url=URL, outputs=["id"], prefetch=prefetch)


def test_an_empty_schema_version_means_none(client):
    """That is what Java clients up to 2.10 send."""
    handle = Mock(ledger_id=lambda: 1, entry_id=lambda: 0, batch_index=lambda: -1)
    message = Mock(data=lambda: b'{"id": 7}', int_schema_version=lambda: 0, schema_version=str, ordering_key=str)
    message.configure_mock(encryption_context=lambda: None, message_id=lambda: handle, publish_timestamp=int)
    consumer = client.subscribe.return_value
    consumer.get_last_message_id.return_value = handle
    consumer.receive.side_effect = chain([Mock(_message=message)], repeat(pulsar.Timeout))
    consumer.batch_receive.return_value = []
    spout = PulsarSpout("orders", subscription="billing", url=URL, outputs=["id"], ordered=False)
    with LocalCluster() as cluster:
        running = cluster.submit(keeping(spout))
        until(lambda: kept(running) == [(7,)], running.errors)


def test_a_null_value_is_sent_also_with_a_size_limit(client):
    send = client.create_producer.return_value.send_async
    send.side_effect = lambda body, confirm, partition_key: confirm(pulsar.Result.Ok, None)
    builder = StreamBuilder("nulls")
    builder.source([{"line": "a"}, {"line": None}]).write(PulsarSink("orders", url=URL, format=Lines(), max_bytes=1000))
    complete_topology(builder.create_topology())
    assert [call.args[0] for call in send.call_args_list] == [b"a", None]
