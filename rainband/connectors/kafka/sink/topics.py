"""Asks the brokers whether topics exist, and which messages they accept."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, ConfigResource

from rainband import RainbandError, UsageError
from rainband.connectors.kafka.connection import is_transient

CONNECT_S = 10.0
TOPIC_LOOKS = 10  # a broker that creates topics on demand needs a moment
DEFAULT_BYTES = 1_000_000  # librdkafka's batch.size and message.max.bytes
REQUEST_BYTES_MAX = 100_000_000  # by default, a broker hangs up on a request above 100 MiB


class TopicUnavailable(RainbandError):
    """A row names a topic that is missing or forbidden. Because of "Unavailable", even a local run waits for it."""


class TopicRules(NamedTuple):
    """`refusal` says why the broker rejects the topic's name."""

    bytes_max: int = DEFAULT_BYTES
    needs_keys: bool = False
    refusal: str = ""


def describe_topics(client: Mapping[str, Any], names: Sequence[str], own_topic: str) -> dict[str, TopicRules]:
    """Raises the reason if a topic cannot be reached, which a producer's timeout would not give."""
    errors: list[Any] = []
    admin = AdminClient({"allow.auto.create.topics": True, **client, "error_cb": errors.append})
    admin.poll(0)  # which asks the user's oauth_cb for a token
    found: dict[str, TopicRules] = {}
    for _ in range(TOPIC_LOOKS):
        for name in [name for name in names if name not in found]:
            try:
                problem = admin.list_topics(name, timeout=CONNECT_S).topics[name].error
            except KafkaException as error:
                admin.poll(0)
                raise _explain_failure(client, errors or error.args) from None
            if problem is None:
                found[name] = TopicRules()
            elif problem.code() == KafkaError.TOPIC_EXCEPTION:
                found[name] = TopicRules(refusal=f"the topic '{name}': {problem.str()}")
            elif rival := _colliding_topic(admin, name):
                why = f"Kafka cannot create it beside '{rival}', because '.' and '_' count as the same"
                found[name] = TopicRules(refusal=f"the topic '{name}': {why}")
            else:
                missing = f"the topic '{name}': {problem.str()}"
        if len(found) == len(names):
            return found | _read_rules(admin, [name for name in names if not found[name].refusal])
        admin.poll(0.3)
    kind = UsageError if own_topic in names else TopicUnavailable
    raise kind(missing, "Create it, or check its name and permissions")


def _explain_failure(client: Mapping[str, Any], errors: Sequence[Any]) -> ConnectionError:
    failure = ConnectionError(f"cannot reach Kafka at {client['bootstrap.servers']}: {errors[0].str()}")
    if any(error.code() == KafkaError._AUTHENTICATION for error in errors):
        return failure
    return failure


def _colliding_topic(admin: Any, name: str) -> str:
    """The existing topic whose name differs from this missing one only in dots and underscores, or ""."""
    topics = []
    if "." in name or "_" in name:
        with suppress(KafkaException):  # the topic then counts as missing
            topics = list(admin.list_topics(timeout=CONNECT_S).topics)
    if name in topics:
        return ""
    return next((topic for topic in topics if topic.replace(".", "_") == name.replace(".", "_")), "")


def _read_rules(admin: Any, topics: Sequence[str]) -> dict[str, TopicRules]:
    resources = [ConfigResource("topic", topic) for topic in topics]
    answers = admin.describe_configs(resources, request_timeout=CONNECT_S) if resources else {}
    return {resource.name: _rules_in(answer) for resource, answer in answers.items()}


def _rules_in(answer: Any) -> TopicRules:
    try:
        settings = {name: entry.value for name, entry in answer.result(2 * CONNECT_S).items()}
    except (KafkaException, TimeoutError) as error:
        if not is_transient(error):  # reading them takes a permission of its own, and some services lack the request
            return TopicRules()
        return TopicRules(REQUEST_BYTES_MAX)  # the limit is unknown, so the broker decides about each message
    limit = int(settings.get("max.message.bytes", DEFAULT_BYTES))  # the broker applies both to whole batches
    limit = min(limit, int(settings.get("segment.bytes", limit)))
    return TopicRules(limit, "compact" in settings.get("cleanup.policy", ""))
