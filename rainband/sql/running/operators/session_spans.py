"""The start and end of each group's sessions: how a row changes them, and where a bucket stores them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

import msgspec
import numpy as np

from rainband import Scope

Spans = tuple[tuple[int, int], ...]
"""The start and end of each session of a group, in order."""

_decode_spans = msgspec.msgpack.Decoder(Spans).decode


def extended(spans: Spans, start: int, end: int, watermark: int) -> Spans | None:
    """The sessions with one more row, which alone would be from `start` to `end`. None if the row is late."""
    first = last = len(spans)
    while first and spans[first - 1][1] > start:
        first -= 1
        if spans[first][0] >= end:
            last = first
    if first == last:
        return None if end <= watermark else (*spans[:first], (start, end), *spans[last:])
    # Growing backwards behind the watermark, a session could reach one that is already forgotten.
    if spans[first][1] <= watermark or (end <= watermark and start < spans[first][0]):
        return None
    return (*spans[:first], (min(start, spans[first][0]), max(end, spans[last - 1][1])), *spans[last:])


def united(spans: Iterable[tuple[int, int]]) -> Spans:
    """The sessions that result if those of two groups belong to one."""
    sessions: list[tuple[int, int]] = []
    for start, end in sorted(spans):
        if sessions and start < sessions[-1][1]:
            sessions[-1] = (sessions[-1][0], max(sessions[-1][1], end))
        else:
            sessions.append((start, end))
    return tuple(sessions)


def find_stretches(groups: Any, ends: Any, gap: int) -> Iterator[tuple[int, int, int]]:
    """The group, start and end of each session that these rows would make if there were no others."""
    order = np.lexsort((ends, groups))
    groups = groups[order]
    ends = ends[order]
    is_first = np.ones(len(ends), bool)
    is_first[1:] = (groups[1:] != groups[:-1]) | (ends[1:] - gap >= ends[:-1])
    is_last = np.roll(is_first, -1)
    return zip(groups[is_first].tolist(), (ends[is_first] - gap).tolist(), ends[is_last].tolist(), strict=True)


class SpansInMap:
    """The sessions of the current bucket, in its one map."""

    def __init__(self, bolt: Any) -> None:
        self.map = bolt.spans

    def read(self, group: str) -> Spans:
        spans: Spans = self.map.get(group, ())
        return spans

    def write(self, group: str, spans: Spans) -> None:
        if spans:
            self.map[group] = spans
        else:
            self.map.pop(group, None)


class SpansInRecords:
    """The same with a record for each group, because on disk a map is read and written whole."""

    def __init__(self, bolt: Any, scope: Scope) -> None:
        self.bolt = bolt
        self.scope = scope

    def read(self, group: str) -> Spans:
        self.scope.enter(group)
        data = self.bolt.data
        self.scope.enter(None)
        return _decode_spans(data) if data else ()

    def write(self, group: str, spans: Spans) -> None:
        self.scope.enter(group)
        if spans:
            self.bolt.data = msgspec.msgpack.encode(spans)
        else:
            del self.bolt.data
        self.scope.enter(None)
