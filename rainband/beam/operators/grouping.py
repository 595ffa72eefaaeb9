"""A GroupByKey that keeps its chunks encoded until their window ends, or until the end of bounded input.

Input that is too large to decode at once is first divided into *parts* by a hash of the key, as in a hash join. So the
memory that it takes does not grow with the input, but only with the largest key.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any
from zlib import crc32

from apache_beam.transforms.window import GlobalWindow, WindowFn
from apache_beam.utils.windowed_value import PaneInfo, PaneInfoTiming, create

from rainband import Tuple
from rainband.beam.chunks import Group, pack, unpack
from rainband.beam.operators.operator import StageOperator
from rainband.beam.operators.records import Name, Queue
from rainband.beam.times import LAST_S, just_before

PART_BYTES, PART_BYTES_WITH_BUDGET = 32 << 20, 1 << 20  # how much encoded input is decoded at once
PARTS_MAX = 64
MIXERS = (0x9E3779B97F4A7C15, 0xC2B2AE3D27D4EB4F, 0x165667B19E3779F9)
DEPTH_MAX = len(MIXERS)  # a part that is still too large then has only a few large keys


class Grouping(StageOperator):
    """The name of a queue, and of its timer, is ("group", window, part, part of that ...)."""

    def start(self) -> None:
        super().start()
        self.part_bytes = PART_BYTES_WITH_BUDGET if self.has_budget else PART_BYTES
        self.coder = coder = self.bundles.coder_of(self.stage.input)
        self.windowing = self.bundles.windowing_of(self.stage.input)  # the output has the continuation trigger
        self.decode_key = coder.key_coder().get_impl().decode_nested
        self.decode_value = coder.value_coder().get_impl().decode
        self.decode_window = coder.window_coder.get_impl().decode

    def take(self, tups: list[Tuple]) -> None:
        for tup in tups:
            self.scope.select(tup)
            name = ("group", tup["window"])
            if self.stage.is_endless and self.scope.clock > self.due_at(name):
                for key, window, rows in unpack(tup["chunk"]):
                    for row in rows:
                        self.drop_late((self.decode_key(key), self.decode_value(row)), self.decode_window(window))
            else:
                self.append(name, tup["chunk"])

    def due_at(self, name: Name) -> float:
        return just_before(self.decode_window(name[1]).end.micros) if self.stage.is_endless else LAST_S

    def append(self, name: Name, chunk: bytes) -> None:
        queue = Queue(self.records, name)
        if not queue.size:
            self.scope.set_timer(self.due_at(name), name)
        queue.append(chunk)

    def wake(self, name: Name) -> None:
        queue, depth = Queue(self.records, name), len(name) - 2
        parts = self.records.note((name, "parts"))
        if parts is None and (queue.size <= self.part_bytes or depth == DEPTH_MAX):
            self.run(self.panes(group for chunk in queue.pop(math.inf) for group in unpack(chunk)))
            return
        parts = parts or min(PARTS_MAX, math.ceil(1.25 * queue.size / self.part_bytes))
        divided = defaultdict(list)
        for chunk in queue.pop(self.part_bytes):
            for group in unpack(chunk):
                # The lanes use the low bits of this checksum. Each depth mixes it in another way.
                divided[(crc32(group[0]) * MIXERS[depth] >> 32) % parts].append(group)
        for part, groups in divided.items():
            Queue(self.records, (*name, part)).append(pack(groups))
        if queue.size:
            self.records.set_note((name, "parts"), parts)
            self.scope.set_timer(self.due_at(name), name)
            return
        self.records.delete((name, "parts"))
        for part in range(parts):
            if Queue(self.records, (*name, part)).size:
                self.scope.set_timer(self.due_at(name), (*name, part))

    def panes(self, groups: Iterable[Group]) -> Iterator[Any]:
        """One pane for each key and window."""
        by_window: dict[bytes, dict[bytes, list[bytes]]] = defaultdict(dict)
        for key, window, rows in groups:
            known = by_window[window].setdefault(key, rows)
            if known is not rows:
                known += rows
        windows = {self.decode_window(window): by_key for window, by_key in by_window.items()}
        if self.windowing.windowfn.is_merging():
            windows = merged(self.windowing.windowfn, windows)
        decode_key, decode_value = self.decode_key, self.decode_value
        for window, by_key in windows.items():
            is_batch = not self.stage.is_endless
            at = window.max_timestamp().micros
            # In a batch, Beam's own tests require that only the pane of the global window is marked as the last.
            pane = PaneInfo(True, not is_batch or window == GlobalWindow(), PaneInfoTiming.ON_TIME, 0, 0)
            # Beam's own runner for batches dates a pane in whole milliseconds, and that for streams does not.
            in_window = create(None, at - at % 1000 * is_batch, (window,), pane).with_value
            for key, rows in by_key.items():
                yield in_window((decode_key(key), list(map(decode_value, rows))))


class Merges(WindowFn.MergeContext):  # type: ignore[misc]
    """Lets a WindowFn merge the windows of one key, with their rows."""

    def __init__(self, rows: dict[Any, list[bytes]]) -> None:
        super().__init__(rows)
        self.rows = rows

    def merge(self, to_be_merged: Iterable[Any], merge_result: Any) -> None:
        rows = [row for window in to_be_merged for row in self.rows.pop(window, ())]
        self.rows.setdefault(merge_result, []).extend(rows)


def merged(window_fn: Any, windows: dict[Any, dict[bytes, list[bytes]]]) -> dict[Any, dict[bytes, list[bytes]]]:
    """The rows by window and key, after the windows of each key were merged."""
    keys: dict[bytes, dict[Any, list[bytes]]] = defaultdict(dict)
    for window, by_key in windows.items():
        for key, rows in by_key.items():
            keys[key][window] = rows
    result: dict[Any, dict[bytes, list[bytes]]] = defaultdict(dict)
    for key, by_window in keys.items():
        window_fn.merge(Merges(by_window))
        for window, rows in by_window.items():
            result[window][key] = rows
    return result
