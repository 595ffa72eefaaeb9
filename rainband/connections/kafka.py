"""What the spout and the sink share: deadlines for the calls of librdkafka, and the offsets of a group."""

from __future__ import annotations

import re
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import Any

PAUSE_S = 0.2
CLOSE_S = 2.0
GRACE_S = 1.0  # so that a call that keeps to its own timeout raises its own error
TOPIC = re.compile(r"[\w.-]{1,249}", re.ASCII)


def call_with_deadline(timeout_s: float, function: Callable[..., Any], *arguments: Any, **keywords: Any) -> Any:
    """Call a method of a client on a thread of its own. Raises TimeoutError if it is still blocked after `timeout_s`.

    Some calls of librdkafka have no timeout, and others ignore it. A client that has timed out must be replaced.
    """
    name = function.__name__
    outcome: Future[Any] = Future()

    def call() -> None:
        nonlocal function
        try:
            outcome.set_result(function(*arguments, **keywords))
        except BaseException as error:
            outcome.set_exception(error)
        finally:
            del function  # or a traceback would keep the client alive

    thread = threading.Thread(target=call, name="rainband-kafka-call", daemon=True)
    thread.start()
    thread.join(timeout_s + GRACE_S)
    if not outcome.done():
        raise TimeoutError(f"Kafka has not answered {name} in {timeout_s:g} s")
    return outcome.result()


def release(function: Callable[[], object]) -> None:
    """Call a function that closes a client. If that takes long, it goes on in the background."""
    with suppress(TimeoutError):
        call_with_deadline(CLOSE_S, function)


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
            answers: list[Any] = call_with_deadline(timeout, consumer.committed, partitions, timeout=timeout)
            for answer in answers:
                if answer.error is not None:
                    raise KafkaException(answer.error)
            return answers
        except KafkaException as error:
            if error.args[0].code() not in transient or pauses_left <= 0:
                raise
        pauses_left -= 1
        consumer.poll(PAUSE_S)
