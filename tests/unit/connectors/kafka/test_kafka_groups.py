"""Asking a group for its offsets while its coordinator is not ready."""

import pytest
from confluent_kafka import KafkaError, KafkaException, TopicPartition

from rainband.connectors.kafka.connection import committed_offsets

ASKED = [TopicPartition("orders", 0)]


class Group:
    def __init__(self, refusals):
        self.refusals, self.waited_s = list(refusals), 0.0

    def committed(self, partitions, timeout):
        if self.refusals:
            raise KafkaException(KafkaError(self.refusals.pop(0)))
        return [TopicPartition("orders", 0, 7)]

    def poll(self, seconds):
        self.waited_s += seconds


def test_it_waits_for_the_coordinator():
    group = Group([KafkaError.NOT_COORDINATOR, KafkaError.COORDINATOR_LOAD_IN_PROGRESS])
    assert [found.offset for found in committed_offsets(group, ASKED, 5)] == [7]


def test_it_gives_up_after_the_timeout():
    group = Group([KafkaError.NOT_COORDINATOR] * 100)
    with pytest.raises(KafkaException, match="NOT_COORDINATOR"):
        committed_offsets(group, ASKED, 2)
    assert group.waited_s == pytest.approx(2)


def test_other_errors_are_raised_at_once():
    group = Group([KafkaError.GROUP_AUTHORIZATION_FAILED])
    with pytest.raises(KafkaException, match="GROUP_AUTHORIZATION_FAILED"):
        committed_offsets(group, ASKED, 2)
    assert group.waited_s == 0
