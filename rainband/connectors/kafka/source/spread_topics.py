"""The source under `KafkaSpout(spread_topics=True)`, in which each topic begins at another task."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property
from typing import Any

from rainband.connectors.kafka.source.offsets import topic_and_number
from rainband.connectors.kafka.source.source import KafkaSource
from rainband.sources.contract import Source

PATTERN_NOTE = "followed pattern"


class SpreadSource(KafkaSource):
    def reads_from(self) -> dict[str, str | list[str]]:
        # When this or the list of topics changes, a deploy gives each task the positions of all.
        return super().reads_from() | {"assignment": "spread"}

    def task_of(self, partition: str, tasks: int) -> int:
        topic, number = topic_and_number(partition)
        first = self._ranks[topic] if topic in self._ranks else Source.task_of(self, topic, tasks)
        return (first + number) % tasks

    @cached_property
    def _ranks(self) -> dict[str, int]:
        return {topic: rank for rank, topic in enumerate(sorted(self.wanted.topics))}

    def partitions(self) -> list[str] | None:
        names, feed, pattern = super().partitions(), self.context.feed, self.wanted.pattern
        # Without a position to show that it has run, a task would apply `start` to topics created while it is down.
        if names == [] and pattern and feed and PATTERN_NOTE not in feed.notes:
            feed.notes[PATTERN_NOTE] = pattern.pattern
            feed.moved()
        return names

    def resume(self, positions: Mapping[str, Any]) -> None:
        super().resume(positions)
        feed, pattern = self.context.feed, self.wanted.pattern
        if pattern and feed and feed.stored_notes.get(PATTERN_NOTE) == pattern.pattern:
            feed.notes[PATTERN_NOTE] = pattern.pattern
            self.watcher.starts = {}
