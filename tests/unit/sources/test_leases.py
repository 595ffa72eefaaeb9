"""The ledger of a leased queue, and the arguments of its connectors. See also `kit/queue_contract.py`."""

import json

import pytest

from kit.reading import keeping
from rainband import InvalidTopology, UsageError, drive_topology
from rainband.connectors.pubsub.sink import split_into_requests
from rainband.connectors.sqs.connection import SqsConnection
from rainband.connectors.sqs.source import SqsQueue, unwrap_s3, unwrap_sns
from rainband.formats import Avro, Json
from rainband.sinks import PubSubSink, PulsarSink, SqsSink, StompSink
from rainband.sinks.messages import Message as Outgoing
from rainband.sources import LeasedQueue, LeasedSpout, Message, PubSubSpout, PulsarSpout, SqsSpout, StompSpout
from rainband.sources.leased.ledger import HELD_BYTES_MAX, Ledger
from rainband.topology.rules.confirmed_rows import confirming_spouts
from rainband.topology.rules.spout_acks import spouts_awaiting_processing

SUBSCRIPTION = "projects/shop/subscriptions/orders"
SPOUTS = {
    "sqs": lambda **options: SqsSpout("orders", endpoint="http://127.0.0.1:1", outputs=["id"], **options),
    "pubsub": lambda **options: PubSubSpout(SUBSCRIPTION, endpoint="http://127.0.0.1:1", outputs=["id"], **options),
    "pulsar": lambda **options: PulsarSpout("orders", subscription="a", secret="broker", outputs=["id"], **options),
    "stomp": lambda **options: StompSpout("orders", url="stomp://127.0.0.1:1", outputs=["id"], **options),
}
each_spout = pytest.mark.parametrize("make_spout", SPOUTS.values(), ids=SPOUTS)


def make_ledger(names, in_flight=10, serializes_groups=False):
    """The first letter of each name is its group, and its receipt is the name in upper case."""
    ledger = Ledger(in_flight, batch_max=4, serializes_groups=serializes_groups)
    ledger.add([Message(name, b"{}", name.upper(), group=name[0]) for name in names.split()], renew_at=20)
    return ledger


def names_of(leases):
    return " ".join([lease.message.id for lease in leases])


def delete_all(ledger, failed=()):
    leases = list(ledger.processed)
    ledger.settle_deletion(leases, [lease.message.receipt for lease in leases], failed)


def test_a_message_is_processed_with_its_last_ack_or_with_a_commit():
    ledger = make_ledger("a b c d")
    ledger.take(4)[2].open_rows = 2
    ledger.ack([1, 2])
    assert names_of(ledger.processed) == "b"
    ledger.ack([2, 1])
    ledger.commit(3)
    assert names_of(ledger.processed) == "b c a"


def test_leases_are_renewed_until_their_messages_are_deleted():
    ledger = make_ledger("a b c d")
    ledger.take(3)
    ledger.commit(2)
    delete_all(ledger, failed=["B"])
    assert ledger.find_due(19) == []
    assert names_of(ledger.find_due(20)) == "b c d"
    assert names_of(ledger.processed) == "b"


def test_a_held_message_that_returns_is_deleted_with_its_new_receipt():
    ledger = make_ledger("a")
    leases = ledger.take(1)
    ledger.commit(1)
    ledger.add([Message("a", b"{}", "new"), Message("a", b"another body", "other")], renew_at=40)
    ledger.settle_deletion(leases, ["A"], ())
    assert [lease.message.receipt for lease in ledger.processed] == ["new"]
    assert [lease.message.receipt for lease in ledger.unread] == ["other"]
    assert ledger.redelivered == 1


def test_there_is_room_only_for_whole_batches_or_to_look_ahead():
    ledger = make_ledger("a b c d e f g")
    assert (ledger.room(), ledger.is_pressed()) == (0, False)
    ledger.take(7)
    ledger.look_ahead()
    assert (ledger.room(), ledger.is_pressed()) == (4, True)
    ledger.commit(1)
    assert ledger.room() == 0
    delete_all(ledger)
    assert ledger.room() == 4
    ledger.add([Message("large", bytes(HELD_BYTES_MAX), "")], renew_at=20)
    ledger.look_ahead()
    assert ledger.room() == 0


def test_a_rewind_reads_the_same_messages_again():
    ledger = make_ledger("a b c d")
    ledger.take(3)
    ledger.rewind(1)
    assert names_of(ledger.take(9)) == "b c d"
    assert list(ledger.emitted) == [0, 1, 2, 3]


def test_a_group_has_one_message_in_flight_also_across_a_pause():
    ledger = make_ledger("a1 a2 b1 a3 b2 c1", serializes_groups=True)
    assert names_of(ledger.take(2)) == "a1 b1"
    ledger.ack([1])
    ledger.give_back_unread()
    assert sorted(ledger.unwanted) == ["A2", "A3", "B2", "C1"]
    ledger.add([Message(name, b"{}", name, group=name[0]) for name in ("a2", "b2")], renew_at=20)
    assert names_of(ledger.take(9)) == "b2"
    ledger.ack([0])
    assert names_of(ledger.take(9)) == "a2"


def test_held_bad_records_do_not_block_their_group():
    ledger = make_ledger("a1 a2 a3 b1 b2", serializes_groups=True)
    assert names_of(ledger.take(2)) == "a1 b1"
    ledger.ack([0])
    assert names_of(ledger.take(9)) == "a2"
    ledger.look_ahead()
    ledger.add([Message("a4", b"{}", "A4", group="a")], renew_at=20)
    assert names_of(ledger.take(9)) == "a3"
    ledger.ack([2])
    assert names_of(ledger.take(9)) == ""
    ledger.ack([3])
    assert names_of(ledger.take(9)) == "a4"


def test_a_stop_releases_all_that_is_unfinished():
    ledger = make_ledger("a b c d")
    ledger.take(3)
    ledger.ack([1])
    ledger.give_back_unfinished()
    assert list(ledger.unwanted) == ["A", "C", "D"]
    assert names_of(ledger.held.values()) == "b"


@each_spout
def test_acks_wait_for_processing_unless_the_user_chooses(make_spout):
    topology = keeping(make_spout())
    assert (spouts_awaiting_processing(topology.plan), confirming_spouts(topology.plan)) == (["rows"], [])
    assert not topology.warnings
    saved = topology.with_config({"topology.spout.ack": "saved"}).plan
    assert (spouts_awaiting_processing(saved), confirming_spouts(saved)) == ([], ["rows"])


@each_spout
def test_a_test_sends_rows_and_messages(make_spout):
    with drive_topology(keeping(make_spout(format=Json(each="items"), metadata=["message_id"]))) as job:
        job.send("rows", {"id": 1, "message_id": "m"}, b'{"items": [{"id": 2}, {"id": 3}]}')
        assert job.state("keep")["rows"] == [(1, "m"), (2, None), (3, None)]


@each_spout
def test_a_bounded_run_is_refused(make_spout):
    with pytest.raises(InvalidTopology, match="without acknowledging"):
        keeping(make_spout()).bounded()


@pytest.mark.parametrize(
    ("queue", "expected"),
    [
        ("a.fifo", ("a.fifo", "", "")),
        ("arn:aws:sqs:eu-west-1:123456789012:a", ("a", "eu-west-1", "")),
        ("https://sqs.eu-west-1.amazonaws.com/123456789012/a", ("a", "eu-west-1", "")),
        ("http://127.0.0.1:9324/000000000000/a", ("a", "", "http://127.0.0.1:9324")),
    ],
)
def test_the_ways_to_name_an_sqs_queue(queue, expected):
    sqs = SqsConnection("SqsSpout", queue, "", "", "", None)
    assert (sqs.name, sqs.region, sqs.endpoint) == expected


@pytest.mark.parametrize("unwrap", [unwrap_sns, unwrap_s3])
@pytest.mark.parametrize("body", [[], 7, {"id": 1}, {"Message": {}}, {"Records": [1]}, {"Records": [{"s3": {}}]}])
def test_envelopes_are_not_guessed(unwrap, body):
    with pytest.raises(ValueError, match="it is not an S"):
        unwrap(json.dumps(body).encode())


def test_publish_requests_stay_below_the_limit_even_in_base64():
    """apache/beam#19772"""
    messages = [Outgoing("k" * 1024, body, 1) for body in [bytes(3900)] * 2500 + [bytes(3_000_000)] * 3]
    requests = list(split_into_requests(messages))
    assert [message for request in requests for message in request] == messages
    for request in requests:
        assert len(request) <= 1000
        assert sum([len(message.body) * 4 / 3 + len(message.route) + 100 for message in request]) < 10_000_000


class AsyncQueue(LeasedQueue):
    async def delete(self, receipts):
        pass


MISTAKES = {
    "AsyncQueue.delete is async": lambda: LeasedSpout(AsyncQueue(), outputs=["id"]),
    "Pass an instance of a LeasedQueue": lambda: LeasedSpout("orders", outputs=["id"]),
    "unwrap is 'SNS'": lambda: SPOUTS["sqs"](unwrap="SNS"),
    "lease_s is 601": lambda: SPOUTS["pubsub"](lease_s=601),
    "in_flight is 0": lambda: SPOUTS["stomp"](in_flight=0),
    "metadata is": lambda: SPOUTS["sqs"](metadata=["headers"]),
    "is not encrypted": lambda: SPOUTS["pubsub"](tls={"ca": "ca.pem"}),
    "cannot parse its queue": lambda: SqsSink("https://me:s3cret@host/1/orders"),
    "there is no key": lambda: SqsSink("orders.fifo"),
    "accepts only text": lambda: SqsSink("orders", format=Avro(schema='{"type": "record", "name": "a", "fields": []}')),
    "projects/PROJECT/topics/NAME": lambda: PubSubSink("orders"),
    "keeps no messages": lambda: StompSpout("/topic/orders", secret="broker", outputs=["id"]),
    "subscription_type is 'Shared'": lambda: SPOUTS["pulsar"](subscription_type="Shared"),
    "start is 0": lambda: SPOUTS["pulsar"](start=0),
    "not the name of a persistent topic": lambda: PulsarSink("non-persistent://shop/eu/orders", secret="broker"),
    "not the name of one topic": lambda: PulsarSpout("orders-.*", subscription="a", secret="broker", outputs=["id"]),
    r"Write pulsar\+ssl://": lambda: PulsarSink("orders", url="pulsar://token:s3cret@host", tls={"ca": "ca.pem"}),
    "queue is ''": lambda: StompSink("", secret="broker"),
}


@pytest.mark.parametrize("expected", MISTAKES)
def test_mistakes_are_refused_early(expected):
    with pytest.raises(UsageError, match=expected) as caught:
        MISTAKES[expected]()
    assert "s3cret" not in str(caught.value)


def test_a_message_whose_deletion_was_doubtful_is_only_deleted_again():
    ledger = make_ledger("a1 a2 a3")
    ledger.doubt(ledger.take(3)[1:])
    ledger.commit(2)
    delete_all(ledger)
    ledger.add([Message(name, b"{}", "new") for name in ("a1", "a2", "a3")], renew_at=40)
    assert (names_of(ledger.unread), names_of(ledger.processed)) == ("a1", "a2")
    delete_all(ledger)
    ledger.add([Message("a2", b"{}", "replayed on purpose")], renew_at=60)
    assert names_of(ledger.unread) == "a1 a2"


def test_a_new_message_with_the_id_and_body_of_a_doubtful_one_is_emitted():
    ledger = make_ledger("")
    ledger.add([Message("7", b"{}", "old", {"timestamp": 1.0})], renew_at=20)
    ledger.doubt(ledger.take(1))
    ledger.commit(1)
    delete_all(ledger)
    ledger.add([Message("7", b"{}", "after the broker lost its data", {"timestamp": 2.0})], renew_at=40)
    assert names_of(ledger.unread) == "7"


def test_a_doubtful_message_that_was_not_processed_is_emitted_when_it_returns():
    ledger = make_ledger("a")
    ledger.doubt(ledger.held.values())
    ledger.give_back_unread()
    ledger.add([Message("a", b"{}", "new")], renew_at=40)
    assert names_of(ledger.unread) == "a"


@pytest.mark.parametrize(
    ("host", "region", "is_kept"),
    [
        ("sqs.eu-west-1.amazonaws.com", "eu-west-1", False),
        ("sqs-fips.us-east-2.amazonaws.com", "us-east-2", True),
        ("sqs-fips.us-east-2.api.aws", "us-east-2", True),
        ("sqs.eu-west-1.api.aws", "eu-west-1", True),
        ("eu-west-1.queue.amazonaws.com", "eu-west-1", True),
        ("queue.amazonaws.com", "us-east-1", True),
        ("vpce-1a2b-3c4d.sqs.us-gov-west-1.vpce.amazonaws.com", "us-gov-west-1", True),
    ],
)
def test_the_endpoint_and_region_of_a_queue_url(host, region, is_kept):
    sqs = SqsConnection("SqsSpout", f"https://{host}/123456789012/orders", "", "", "", None)
    assert (sqs._choose_region(), sqs._choose_endpoint()) == (region, f"https://{host}" if is_kept else "")


def test_the_attributes_of_an_sns_notification():
    typed = {"shop": {"Type": "String", "Value": "tea"}, "key": {"Type": "Binary", "Value": "AP8="}}
    received = {
        "MessageId": "1",
        "ReceiptHandle": "r",
        "Body": json.dumps({"Message": "{}", "MessageAttributes": typed}),
    }
    queue = SqsQueue(SqsConnection("SqsSpout", "orders", "", "", "", None), "sns")
    assert queue._make_message(received).metadata["attributes"] == {"shop": "tea", "key": b"\0\xff"}
    assert queue._make_message({**received, "Body": "[]"}).metadata["attributes"] == {}
