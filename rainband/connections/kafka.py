"""What the spout and the sink both ask of a Kafka group."""

from __future__ import annotations

import re
from typing import Any

PAUSE_S = 0.2
TOPIC = re.compile(r"[\w.-]{1,249}", re.ASCII)


def committed_offsets(consumer: Any, partitions: list[Any], timeout: float) -> list[Any]:
    """Like `consumer.committed`, but it also waits for a coordinator that is not ready. Raises KafkaException.

    A broker is named as the coordinator before it has loaded the group: at the first use of groups in a cluster, and
    after each restart. librdkafka passes its refusal on instead of asking again. `consumer` must not read messages.
    """
    from confluent_kafka import KafkaError, KafkaException

    transient = (
        KafkaError.NOT_COORDINATOR, KafkaError.COORDINATOR_NOT_AVAILABLE, KafkaError.COORDINATOR_LOAD_IN_PROGRESS
    )  # fmt: skip
    pauses_left = timeout / PAUSE_S
    while True:
        try:
            answers: list[Any] = consumer.committed(partitions, timeout=timeout)
            for answer in answers:
                if answer.error is not None:
                    raise KafkaException(answer.error)
            return answers
        except KafkaException as error:
            if error.args[0].code() not in transient or pauses_left <= 0:
                raise
        pauses_left -= 1
        consumer.poll(PAUSE_S)
