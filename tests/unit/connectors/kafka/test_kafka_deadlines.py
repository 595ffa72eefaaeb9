"""No call of the Kafka client can block a sink for ever."""

import threading
from concurrent.futures import Future, wait

import pytest

from kit.sinks import prepared, tuples
from rainband import Batch
from rainband.sinks import KafkaSink

kafka = pytest.importorskip("confluent_kafka")


class Client:
    """Stands for a producer and a consumer. The first call of the method `blocked` waits for `release`."""

    def __init__(self, blocked):
        self.blocked = blocked
        self.release = threading.Event()
        self.calls = []

    def __getattr__(self, name):
        def method(*arguments, **keywords):
            self.calls.append(name)
            if name == self.blocked and self.calls.count(name) == 1:
                self.release.wait()
            return [kafka.TopicPartition("orders", 0)] if name in ("committed", "commit") else 0

        return method


@pytest.mark.parametrize(
    "blocked",
    [
        "init_transactions",
        "committed",
        "begin_transaction",
        "send_offsets_to_transaction",
        "commit_transaction",
        "commit",
    ],
)
def test_a_call_that_never_returns_fails_the_write_and_the_retry_succeeds(monkeypatch, blocked):
    from rainband.connectors.kafka.sink import direct, topics, transactions

    client = Client(blocked)

    def expire_if_blocked(outcomes, timeout_s):
        while not wait(outcomes, 0.001).done:
            if client.calls[-1:] == [blocked] and client.calls.count(blocked) == 1 and not expired:
                expired.append(blocked)
                break
        return wait(outcomes, 0)

    expired = []
    monkeypatch.setattr("rainband.connectors.kafka.connection.wait", expire_if_blocked)
    monkeypatch.setattr(Batch, "is_at_least_once", blocked == "commit")
    monkeypatch.setattr(transactions, "describe_topics", lambda *_: {"orders": topics.TopicRules()})
    for module in (direct, transactions):
        monkeypatch.setattr(module, "Producer", lambda settings: client)
        monkeypatch.setattr(module, "Consumer", lambda settings: client)
    sink = prepared(KafkaSink("orders", servers="unused"))
    batch = Batch(f"writer-{2**40 + 1}")
    try:
        with pytest.raises(TimeoutError, match="Kafka has not answered"):
            sink.write(tuples("id", [(1,)]), batch)
        sink.write(tuples("id", [(1,)]), batch)
    finally:
        client.release.set()
    assert client.calls[-1] == ("flush" if blocked == "commit" else "commit_transaction")


@pytest.mark.parametrize(
    ("code", "megabytes"), [("_UNSUPPORTED_FEATURE", 1), ("TOPIC_AUTHORIZATION_FAILED", 1), ("_TIMED_OUT", 100)]
)
def test_a_broker_that_cannot_tell_its_limit_gets_no_row_on_which_it_would_hang_up(code, megabytes):
    from rainband.connectors.kafka.sink.topics import _rules_in

    answer = Future()
    answer.set_exception(kafka.KafkaException(kafka.KafkaError(getattr(kafka.KafkaError, code))))
    assert _rules_in(answer).bytes_max == megabytes * 1_000_000
