"""`HoldSessions` keeps rows until their session is over."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from rainband import MapState
from rainband.sql.plan import DUE, GROUP, WATERMARK
from rainband.sql.running.groups import has_float_key, spellings, unsigned
from rainband.sql.running.hold import Hold, HoldOperator, Piece
from rainband.sql.running.tables import Arrow, with_column

Spans = tuple[tuple[int, int], ...]
"""The start and end of each session of a group, in order."""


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
    found: list[tuple[int, int]] = []
    for start, end in sorted(spans):
        if found and start < found[-1][1]:
            found[-1] = (found[-1][0], max(found[-1][1], end))
        else:
            found.append((start, end))
    return tuple(found)


class SessionOperator(HoldOperator):
    """A session that is over is remembered for one more gap, so that a row that is late for it starts no new one."""

    def __init__(self, bolt: HoldSessions) -> None:
        super().__init__(bolt)
        self.has_float_key = has_float_key(self.holding.sides[0])

    def read(self, number: int, piece: Piece) -> Arrow:
        return self._unsigned(super().read(number, piece))

    def _unsigned(self, table: Arrow) -> Arrow:
        """With one text for the keys 0.0 and -0.0."""
        if not self.has_float_key or not pc.any(pc.match_substring(table[GROUP], "-0.0")).as_py():
            return table
        return with_column(table, GROUP, pa.array(map(unsigned, table[GROUP].to_pylist()), table[GROUP].type))

    def _unite_signed(self, groups: Iterable[str]) -> None:
        """Up to release 0.3.0, -0.0 had sessions of its own."""
        spans = self.bolt.spans
        for group in [group for group in groups if unsigned(group) != group and group in spans]:
            spans[unsigned(group)] = united([*spans.get(unsigned(group), ()), *spans.pop(group)])

    def late_among(self, table: Arrow, closed: int) -> Any:
        """Also adds the other rows to their sessions."""
        groups = self._unsigned(table)[GROUP].to_pylist()
        if self.has_float_key:
            self._unite_signed([text for group in set(groups) for text in spellings(group)])
        sessions = {group: self.bolt.spans.get(group, ()) for group in dict.fromkeys(groups)}
        watermarks = np.maximum(table[WATERMARK].fill_null(closed).to_numpy(), closed).tolist()
        is_late = np.zeros(len(table), bool)
        for index, (group, end, watermark) in enumerate(zip(groups, table[DUE].to_pylist(), watermarks, strict=True)):
            if spans := extended(sessions[group], end - self.holding.period, end, watermark):
                sessions[group] = spans
            else:
                is_late[index] = True
        self.bolt.spans.update({group: spans for group, spans in sessions.items() if spans})
        return is_late

    def keep(self, side: int, table: Arrow, closed: int) -> None:
        self.wake_at(max(closed + 1, self.store(side, table)))

    def compacted(self, side: int, table: Arrow) -> Arrow:
        return table

    def on_timer(self, at: float, name: object) -> None:
        since, until = self.bolt.done, self.closed
        if self.has_float_key:
            self._unite_signed(list(self.bolt.spans))
        over = self._close(since, until)
        if not over:
            return
        groups, ends, released = pa.array(list(over)), pa.array(list(over.values())), []
        for number, piece in self.pieces().items():
            table = self.read(number, piece)
            is_over = pc.less_equal(table[DUE], ends.take(pc.index_in(table[GROUP], groups))).fill_null(False)
            if pc.any(is_over).as_py():
                released.append(table.filter(is_over))
                self.drop(number, piece)
                self.put(number, piece.side, piece.level, table.filter(pc.invert(is_over)))
        self.release(since, until, [released])
        self.bolt.done = max(over.values())

    def _close(self, since: int, until: int) -> dict[str, int]:
        """For each group in which sessions have ended, the latest end. Forgets old ones, and sets the next timer."""
        gap, over, moments = self.holding.period, {}, []
        for group, spans in list(self.bolt.spans.items()):
            if ended := [end for _, end in spans if since < end <= until]:
                over[group] = ended[-1]
            kept = tuple([span for span in spans if span[1] + gap > until])
            moments += [end if end > until else end + gap for _, end in kept]
            if not kept:
                del self.bolt.spans[group]
            elif kept != spans:
                self.bolt.spans[group] = kept
        if moments:
            self.wake_at(min(moments))
        return over


class HoldSessions(Hold, operator=SessionOperator):
    spans = MapState[str, Spans]()
