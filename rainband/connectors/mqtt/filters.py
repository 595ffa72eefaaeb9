"""Decides which messages of an MQTT session are rows.

A session keeps the filters of earlier deploys, and nobody can list them. And a broker may send a copy of a message for
each filter that matches. MQTT 5 marks each copy with the identifiers of its filters.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any
from zlib import crc32

SHARED = re.compile(r"^\$(share/[^/]+|queue)/")
IDENTIFIER_MAX = 2**28 - 1


def identifier_of(topic_filter: str) -> int:
    return crc32(topic_filter.encode()) % IDENTIFIER_MAX + 1


def is_shared(topic_filter: str) -> bool:
    return SHARED.match(topic_filter) is not None


class Filters:
    """Of the filters that match a topic, that one counts whose messages began to arrive first. Until one has, any copy
    counts, because it may have been queued before they were subscribed. Each QoS may have its own queue.

    A shared filter brings only some of its messages, so it takes the place of no other filter of the spout. In a
    session that `is_new`, nothing was queued, and the filters that are not shared were subscribed first.
    """

    def __init__(self, filters: Sequence[str], is_new: bool) -> None:
        from paho.mqtt.matcher import MQTTMatcher

        self.own, self.shared = MQTTMatcher(), MQTTMatcher()
        groups: dict[str, list[int]] = {}  # several may share one pattern
        for each in filters:
            if is_shared(each):
                groups.setdefault(SHARED.sub("", each), []).append(identifier_of(each))
            else:
                self.own[each] = [identifier_of(each)]
        for pattern, identifiers in groups.items():
            self.shared[pattern] = identifiers
        self.is_new = is_new
        self.ranks: dict[tuple[int, int], int] = {}

    def wants(self, message: Any) -> bool:
        own, shared = _matching(self.own, message), _matching(self.shared, message)
        marks = {(mark, message.qos) for mark in getattr(message.properties, "SubscriptionIdentifier", ())}
        for mark in marks:
            self.ranks.setdefault(mark, len(self.ranks))
        if marks and (arriving := self.ranks.keys() & own):
            return min(arriving, key=self.ranks.__getitem__) in marks
        if marks and own and self.is_new:
            return False
        if marks and self.ranks.keys() & shared:
            return bool(marks & shared)
        return bool(own or shared)


def _matching(matcher: Any, message: Any) -> set[tuple[int, int]]:
    return {(each, message.qos) for identifiers in matcher.iter_match(message.topic) for each in identifiers}
