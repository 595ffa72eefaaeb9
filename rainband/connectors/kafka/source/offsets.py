"""Asks the brokers for partitions and their offsets, and commits. It has a thread, because an answer may take long."""

from __future__ import annotations

import re
import threading
from collections import deque
from collections.abc import Callable, Collection, Iterable
from datetime import UTC, datetime
from functools import partial
from importlib import import_module
from typing import Any, NamedTuple

from rainband.connectors.kafka.connection import committed_offsets, denied_resource, is_transient, poll_for_denied_group

EARLIEST, LATEST, COMMITTED = "earliest", "latest", "committed"
LOOK_S = 1.0
TIMEOUT_S = 5.0
NEW_LEADER_S = 10.0  # Kafka names the leader of a new or moved partition before that broker is ready
END_GRACE_S = 5.0  # for messages that were stamped before the end, but are still in flight


class End(NamedTuple):
    """The time at which a spout finishes."""

    seconds: float

    @property
    def milliseconds(self) -> int:
        return int(self.seconds * 1000)  # rounded like `start`, so that two ranges neither overlap nor leave a gap


class Subscription(NamedTuple):
    topics: list[str]
    pattern: re.Pattern[str] | None
    start: str | float
    follow_s: float
    end: End | None = None

    def has(self, topic: str) -> bool:
        if self.pattern is None:
            return topic in self.topics
        return self.pattern.match(topic) is not None and not topic.startswith("__")


class Extent(NamedTuple):
    """The first offset of a partition and the next one. `topic_id` is "" if the broker does not tell it."""

    low: int
    high: int
    topic_id: str


def topic_and_number(partition: str) -> tuple[str, int]:
    topic, _, number = partition.rpartition("-")
    return topic, int(number)


class Watcher(threading.Thread):
    """Keeps `extents` up to date for the partitions that `is_own` accepts. `looks` counts how often it has done so.

    `starts` has the first offset to read where that is not the earliest. `problem` says why it cannot look,
    once that is more than a broker's restart would explain. `has_failed` is true from the first failed look on.
    `cluster` is the id of the cluster that has answered last, or "" if it tells none. `stops` has the offset at which
    each partition ends, once the wanted end has passed.

    After a failed connection, it builds new clients from `read_settings()`, and counts that in `renewals`.
    """

    def __init__(
        self,
        read_settings: Callable[[], dict[str, Any]],
        wanted: Subscription,
        begun: Collection[str],
        is_own: Callable[[str], bool],
    ) -> None:
        super().__init__(name="rainband-kafka", daemon=True)
        self.kafka: Any = import_module("confluent_kafka")
        self.read_settings = read_settings
        self.settings = read_settings()
        self.client: Any = None
        self.renewals = 0
        self.wanted = wanted
        self.begun = begun  # topics with stored positions, whose other partitions are newer than those
        self.is_own = is_own
        self.extents: dict[str, Extent] = {}
        self.starts: dict[str, int] | None = None
        self.stops: dict[str, int] | None = None
        self.cluster = ""
        self.looks = 0
        self.is_read_by_others = False  # all topics exist, and other tasks have all their partitions
        self.problem = ""
        self.has_failed = False
        self.commits: deque[tuple[str, int]] = deque()
        self.errors: deque[Exception] = deque(maxlen=1)
        self.stopped = threading.Event()
        self._last_error = ""
        self._matching: list[str] = []
        self._unlisted_s = 0.0
        self._needs_clients = True
        self._is_group_denied = False
        self._committed: dict[str, int] = {}
        self._failed_commits = 0  # in a row

    def run(self) -> None:
        wait_s = failing_s = 0.0
        while not self.stopped.wait(wait_s):
            wait_s = min(LOOK_S, self.wanted.follow_s)
            self._unlisted_s += wait_s
            began_at = datetime.now(UTC)
            try:
                if self._needs_clients or (self.problem and self.read_settings() != self.settings):
                    self._connect()
                elif self.has_failed and not self.problem:  # it would keep waiting for a controller that has stopped
                    self.admin = import_module("confluent_kafka.admin").AdminClient(self.settings)
                self._look()
                self._commit()
                self.problem = self._last_error = ""
                self.has_failed = False
                failing_s = 0.0
            except Exception as error:
                if self.client is not None:
                    self.client.poll(0)
                self.has_failed = True
                failing_s += wait_s + max(0.0, (datetime.now(UTC) - began_at).total_seconds())
                cause = error.args[0] if isinstance(error, self.kafka.KafkaException) else None
                # A positive code is a broker's answer, such as a missing leader, so the login has worked.
                is_unanswered = cause is not None and cause.code() < 0
                if is_transient(error) and (self.looks or not is_unanswered) and failing_s < NEW_LEADER_S:
                    continue
                self._needs_clients |= is_unanswered
                why = cause.str() if cause else str(error)
                why = self._describe_denied_group() if denied_resource(error) == "GROUP" else self._last_error or why
                self.problem = f"Kafka at {self.settings['bootstrap.servers']}: {why}"
        if self.client is not None:
            if not self.problem:
                self._commit()
            self.client.close()

    def _connect(self) -> None:
        """librdkafka reads passwords and certificates only when a client is created."""
        self._last_error = ""
        settings = self.read_settings()
        self.admin = import_module("confluent_kafka.admin").AdminClient(settings)
        old_client = self.client
        callbacks = {"error_cb": self._hear_error, "on_commit": self._hear_commit}
        self.client = self.kafka.Consumer(settings | callbacks)
        self.settings = settings
        self._needs_clients = False
        if old_client is not None:
            self.renewals += 1
            self.commits.extendleft(self._committed.items())
            # Closing waits for unconfirmed commits, until they time out.
            threading.Thread(target=old_client.close, name="rainband-kafka-close", daemon=True).start()

    def _look(self) -> None:
        end = self.wanted.end
        has_passed_end = end is not None and datetime.now(UTC).timestamp() >= end.seconds + END_GRACE_S
        clusters = self._metadata()
        self.cluster = next((each.cluster_id for each in clusters.values() if each.cluster_id), self.cluster)
        metadata = {name: cluster.topics[name] for name, cluster in clusters.items()}
        topics = {name: topic for name, topic in metadata.items() if topic.error is None}
        leaders = {f"{name}-{at}": one.leader for name, topic in topics.items() for at, one in topic.partitions.items()}
        own = sorted(filter(self.is_own, leaders))
        # One that is known and has no leader now must not keep the others from being read.
        asked = [name for name in own if leaders[name] >= 0 or name not in self.extents]
        # librdkafka asks the controller for ids, and some servers that speak Kafka's protocol name none.
        ids = self._ids([name for name in topics if own and clusters[name].controller_id in clusters[name].brokers])
        lows, highs = self._offsets(asked, self.kafka.OFFSET_BEGINNING), self._offsets(asked, self.kafka.OFFSET_END)
        if self.starts is None:
            self.starts = self._starts(own, highs)
        found = {name: Extent(lows[name], highs[name], ids.get(topic_and_number(name)[0], "")) for name in asked}
        self.extents = {name: found.get(name) or self.extents[name] for name in own}
        self.is_read_by_others = bool(leaders) and not own and topics.keys() >= set(self.wanted.topics)
        self.looks += 1
        for name in set(self.wanted.topics) - topics.keys():
            raise LookupError(f"topic {name!r}: {metadata[name].error.str()}")
        if not topics and self.wanted.pattern is not None:
            raise LookupError(f"no topic matches {self.wanted.pattern.pattern!r}")
        if end is not None and has_passed_end and self.stops is None and asked == own:
            offsets = self._offsets(own, end.milliseconds)
            self.stops = {name: offsets[name] if offsets[name] >= 0 else highs[name] for name in own}

    def _metadata(self) -> dict[str, Any]:
        if self.wanted.pattern is not None and (not self._matching or self._unlisted_s >= self.wanted.follow_s):
            self._matching = list(filter(self.wanted.has, self.client.list_topics(timeout=TIMEOUT_S).topics))
            self._unlisted_s = 0.0
        names = self.wanted.topics or self._matching
        return {name: self.client.list_topics(name, timeout=TIMEOUT_S) for name in names}

    def _ids(self, topics: Collection[str]) -> dict[str, str]:
        if not topics:
            return {}
        answers = self.admin.describe_topics(self.kafka.TopicCollection(list(topics)), request_timeout=TIMEOUT_S)
        ids = {name: answer.result(2 * TIMEOUT_S).topic_id for name, answer in answers.items()}
        return {name: str(each) for name, each in ids.items() if each.get_most_significant_bits()}

    def _offsets(self, names: Iterable[str], milliseconds: int) -> dict[str, int]:
        """The first offsets from that time on. As times, OFFSET_BEGINNING and OFFSET_END mean what they say."""
        return self._ask(self.client.offsets_for_times, names, milliseconds)

    def _ask(self, question: Any, names: Iterable[str], offset: int) -> dict[str, int]:
        asked = [self.kafka.TopicPartition(*topic_and_number(name), offset) for name in names]
        answers = question(asked, timeout=TIMEOUT_S) if asked else []
        for error in [answer.error for answer in answers if answer.error is not None]:
            raise self.kafka.KafkaException(error)
        return {f"{answer.topic}-{answer.partition}": answer.offset for answer in answers}

    def _starts(self, own: list[str], highs: dict[str, int]) -> dict[str, int]:
        start = self.wanted.start
        if start == EARLIEST or (self.wanted.pattern is not None and any(map(self.wanted.has, self.begun))):
            return {}
        new = [name for name in own if topic_and_number(name)[0] not in self.begun]
        if start == COMMITTED:
            committed = self._ask(partial(committed_offsets, self.client), new, self.kafka.OFFSET_INVALID)
            return {name: offset for name, offset in committed.items() if offset >= 0}
        found = {} if isinstance(start, str) else self._offsets(new, int(start * 1000))
        return {name: found[name] if found.get(name, -1) >= 0 else highs[name] for name in new}

    def _commit(self) -> None:
        newest = dict([self.commits.popleft() for _ in range(len(self.commits))])
        if newest:
            self._committed |= newest
            offsets = [self.kafka.TopicPartition(*topic_and_number(name), at) for name, at in newest.items()]
            self.client.commit(offsets=offsets, asynchronous=True)
        self._is_group_denied |= poll_for_denied_group(self.client) is not None
        if self._committed and self._is_group_denied:  # a spout that commits nothing needs no group
            self._is_group_denied = False
            self.errors.append(ConnectionError(f"Kafka: {self._describe_denied_group()}"))

    def _hear_commit(self, error: Any, partitions: list[Any]) -> None:
        if denied_resource(error) == "GROUP":
            self._is_group_denied = True
        elif error is None:
            self._failed_commits = 0
        else:
            problem = f"cannot commit for {self.settings['group.id']!r}"
            if not is_transient(error):
                self.errors.append(ConnectionError(f"{problem}. Does it have other consumers? {error.str()}"))
                return
            self.commits.extendleft(self._committed.copy().items())
            self._failed_commits += 1
            if self._failed_commits * LOOK_S > NEW_LEADER_S:
                self.errors.append(ConnectionError(f"{problem}: {error.str()}"))

    def _describe_denied_group(self) -> str:
        group = self.settings["group.id"]
        return f"access to the consumer group '{group}' was denied. No rows are lost. Grant Read on it"

    def _hear_error(self, error: Any) -> None:
        if error.code() != self.kafka.KafkaError._ALL_BROKERS_DOWN:  # the error before it says why
            self._last_error = error.str()
