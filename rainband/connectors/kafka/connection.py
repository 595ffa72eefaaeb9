"""What the spout and the sink share: deadlines for the calls of librdkafka, and the offsets of a group."""

from __future__ import annotations

import re
import threading
import weakref
from collections.abc import Callable
from concurrent.futures import Future, wait
from contextlib import suppress
from functools import partial
from queue import SimpleQueue
from typing import Any

PAUSE_S = 0.2
CLOSE_S = 2.0
GRACE_S = 1.0  # so that a call that keeps to its own timeout raises its own error
TOPIC = re.compile(r"[\w.-]{1,249}", re.ASCII)
# What a broker's restart causes, while its partitions and groups move and its connections close.
TRANSIENT_ERRORS = {
    "NOT_LEADER_FOR_PARTITION", "LEADER_NOT_AVAILABLE", "FENCED_LEADER_EPOCH", "UNKNOWN_LEADER_EPOCH",
    "OFFSET_NOT_AVAILABLE", "REPLICA_NOT_AVAILABLE", "NOT_COORDINATOR", "COORDINATOR_NOT_AVAILABLE",
    "COORDINATOR_LOAD_IN_PROGRESS", "REQUEST_TIMED_OUT",
    "_TRANSPORT", "_TIMED_OUT", "_TIMED_OUT_QUEUE", "_MSG_TIMED_OUT", "_WAIT_COORD", "_DESTROY_BROKER",
}  # fmt: skip

_per_thread = threading.local()


class CallThread:
    """Makes the client calls of one other thread. It ends once it is unreferenced and its call has returned."""

    def __init__(self) -> None:
        self.calls: SimpleQueue[Any] = SimpleQueue()
        self.thread = threading.Thread(target=_make_calls, args=[self.calls], name="rainband-kafka-call", daemon=True)
        self.thread.start()
        weakref.finalize(self, self.calls.put, None).atexit = False


def _make_calls(calls: SimpleQueue[Any]) -> None:
    for pending, outcome in iter(calls.get, None):
        try:
            outcome.set_result(pending.pop()())  # popped, or this frame would keep the client alive
        except BaseException as error:
            outcome.set_exception(error)


def call_with_deadline(timeout_s: float, function: Callable[..., Any], *arguments: Any, **keywords: Any) -> Any:
    """Call a method of a client on another thread. Raises TimeoutError if it is still blocked after `timeout_s`.

    Some calls of librdkafka have no timeout, and others ignore it. A client that has timed out must be replaced.
    """
    name = function.__name__
    outcome: Future[Any] = Future()
    if not hasattr(_per_thread, "caller"):
        _per_thread.caller = CallThread()
    _per_thread.caller.calls.put(([partial(function, *arguments, **keywords)], outcome))
    del function  # or a traceback would keep the client alive
    if not wait([outcome], timeout_s + GRACE_S).done:
        _per_thread.caller.thread.name = "rainband-kafka-abandoned"
        del _per_thread.caller
        raise TimeoutError(f"Kafka has not answered {name} in {timeout_s:g} s")
    return outcome.result()


def release(function: Callable[[], object]) -> None:
    """Call a function that closes a client. If that takes long, it goes on in the background."""
    with suppress(TimeoutError):
        call_with_deadline(CLOSE_S, function)


def denied_resource(error: Any) -> str:
    """What an ACL was missing for, such as "TOPIC", "GROUP" or "TRANSACTIONAL_ID". It is "" for any other error."""
    from confluent_kafka import KafkaError, KafkaException

    cause = error.args[0] if isinstance(error, KafkaException) else error
    name: str = cause.name() if isinstance(cause, KafkaError) else ""
    return name.rpartition("_AUTHORIZATION_FAILED")[0]


def is_transient(error: Any) -> bool:
    """Whether a broker's restart explains an error, which is then no answer to its request."""
    from confluent_kafka import KafkaError, KafkaException

    cause = error.args[0] if isinstance(error, KafkaException) else error
    return isinstance(cause, TimeoutError) or (isinstance(cause, KafkaError) and cause.name() in TRANSIENT_ERRORS)


def poll_for_denied_group(consumer: Any) -> Any:
    """The error of a consumer that may not use its group, or None. It comes only as an event, while calls time out."""
    while (event := consumer.poll(0)) is not None:
        if denied_resource(event.error()) == "GROUP":
            return event.error()
    return None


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
            if error.args[0].code() == KafkaError._TIMED_OUT and (denial := poll_for_denied_group(consumer)):
                raise KafkaException(denial) from None
            if error.args[0].code() not in transient or pauses_left <= 0:
                raise
        pauses_left -= 1
        consumer.poll(PAUSE_S)
