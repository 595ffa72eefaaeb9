"""`aggregate(merge=)` and `Seeded` aggregates over sliding windows, which add each element once, not once per window.

A *run* is a pair: the start of a pane, and the partial result of elements that arrived one after the other in it.

    Sliding(30, every_s=10)    times of elements   3   7   12   9   14  15
                               runs                (0    ) (10) (0) (10    )

The value of a window is that of its record, merged with its runs in order of arrival. So `merge` need not be
commutative, as it would with one result per pane. Disorder makes many runs. The oldest then move into the records.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from math import inf
from typing import Any, Final, cast

from rainband import Scope, Tuple, UsageError, Window
from rainband.records.checkpoints import LACKS_MERGE, PARTIAL_RESULTS
from rainband.state.copying.values import copied, is_constant, same
from rainband.streams.elements import Windowed
from rainband.streams.running.aggregation.built_in import Seeded
from rainband.streams.running.aggregation.window_values import WindowValues
from rainband.streams.running.chain import Chain
from rainband.streams.running.operators import FoldOperator
from rainband.windows.sliding import Pane, SlidingPanes

RUNS_PER_WINDOW: Final = 3  # that a key may have. Elements that are in order need at most two
MOVED_RUNS_MAX: Final = 256  # in one call, which has to stay short
MEMO_FROM: Final = 16  # runs in a window; fewer are as cheap to read again


def start_of(run: tuple[Any, ...]) -> float:
    start: float = run[0]
    return start


def partials_in(runs: list[tuple[Any, ...]], start: float, end: float) -> list[Any]:
    return [run[1] for run in runs if start <= start_of(run) < end]


def nearest_run(runs: Sequence[Any], pane: Pane) -> int:
    """The position of the last run in the pane, or else of one in the nearest pane with a common window, or -1."""
    found, distance = -1, inf
    for position in range(len(runs) - 1, -1, -1):
        start = start_of(runs[position])
        if start == pane.start:
            return position
        if pane.first_start <= start < pane.last_end and abs(start - pane.start) < distance:
            found, distance = position, abs(start - pane.start)
    return found


class RunOperator(FoldOperator):
    """Keeps the runs of a key in `_tuples`, a state that the plans of all releases have. Other windows have none."""

    def __init__(self, bolt: Any) -> None:
        super().__init__(bolt)
        self.aggregate = bolt.aggregate
        self.is_seeded: bool = isinstance(bolt.aggregate, Seeded)
        self.partials: list[Any] = []  # of the window that is ending
        self.has_later_runs = False  # than that window needs
        self.values: WindowValues | None = None  # if it has quantiles
        if self._panes is not None:
            self._whole_state = self.whole_state
            may_share = bolt.updates != "all" and self.interval_s is None
            if may_share and self.aggregate.can_share_panes():
                self._shared_content = PARTIAL_RESULTS

    def layout(self) -> dict[str, str]:
        layout = super().layout()
        if self._panes is not None and self.aggregate.merge is None:
            layout[LACKS_MERGE] = ""
        return layout

    def open(self, scope: Scope) -> None:
        super().open(scope)
        self.bolt.with_runs = self.with_runs
        if slots := self.aggregate.list_value_slots():
            self.values = WindowValues(slots, self.bolt, self.kept)

    # Filling

    def _execute(self, tup: Tuple) -> None:
        seeded = self.seeded
        if self.values is None or seeded is None:
            super()._execute(tup)
        else:
            seeded.table.assign(None, self.values.move_full_chunks(seeded.with_element(tup)))

    def _add_once(self, tup: Tuple, pane: Pane, panes: SlidingPanes) -> None:
        runs: Sequence[Any] = self.kept._view()
        nearest = nearest_run(runs, pane)
        nearest_start: float = -inf if nearest < 0 else runs[nearest][0]
        if nearest_start != pane.start:
            self._open_windows(panes.windows_without(pane, nearest_start))
        elif self.can_extend(runs, nearest):
            self.kept.replace(nearest, nearest + 1, [(pane.start, self.added(runs[nearest][1], tup))])
            return
        partial = self.added(self.aggregate.start, tup)
        if nearest >= 0:
            self.merged(copied(runs[nearest][1]), [partial])  # a bad element fails alone, and not its windows
        self.kept.append((pane.start, partial))
        count = min(panes.overlap, MOVED_RUNS_MAX)
        if self.values is None and len(runs) >= RUNS_PER_WINDOW * panes.overlap and len(runs) % count == 0:
            self.move_to_records(self.kept.read()[:count], panes)

    def can_extend(self, runs: Sequence[Any], position: int) -> bool:
        """Whether the last run of a pane can take its next element."""
        if self.values is not None:
            return not self.values.is_full(runs[position][1])
        return self.is_seeded or position == len(runs) - 1  # between panes, those ignore the order of arrival

    def _can_absorb(self) -> bool:
        if self.values is not None:
            return False
        if self._panes is None:
            return super()._can_absorb()
        return self._shared_content != "" and self.seeded is not None and self.seeded.can_absorb()

    def _absorb(self, key: object, time: object, element: object) -> bool:
        """An element of a sliding window is absorbed if its pane has a run, and none of its windows has ended."""
        if self._panes is None:
            return super()._absorb(key, time, element)
        runs = self.kept._of_key(key)
        try:
            pane = self._panes.pane_of(cast(float, time))
            nearest = nearest_run(runs, pane)
            if nearest < 0 or start_of(runs[nearest]) != pane.start or pane.first_end <= self.scope.clock:
                return False
            value = self.aggregate.add_at(runs[nearest][1], time, element)
        except Exception:  # the call raises it again
            return False
        self.kept._replace_at_once(key, nearest, (pane.start, value))
        return True

    def added(self, known: Any, tup: Tuple) -> Any:
        chain: Chain = self.bolt.chain
        if self.is_seeded:
            value = self.aggregate.add_at(known, tup.time, chain.read(tup))
        else:
            value = self.aggregate.add(copied(known), chain.read(tup))
        self.kept.table.check_value(value)
        return value

    def _unshare(self, pane: Pane, panes: SlidingPanes) -> None:
        if runs := self.kept.read():
            self.move_to_records(runs, panes)

    def move_to_records(self, oldest: list[Any], panes: SlidingPanes) -> None:
        starts = sorted({run[0] for run in oldest})
        totals: dict[tuple[int, int], Any] = {}  # most windows contain the same panes
        values: dict[object, Any] = {}
        for span in panes.windows_of(starts):
            if not self.scope.enter_if_timed(span):
                continue
            known, contained = self.value_of_record(), (bisect_left(starts, span[0]), bisect_left(starts, span[1]))
            try:
                if contained not in totals:
                    partials = partials_in(oldest, span[0], span[1])
                    totals[contained] = self.merged(copied(partials[0]), partials[1:])
                values[span] = self.continued(known, [totals[contained]])
            except Exception:  # not the fault of the current element. The window reports it when it ends
                self.scope.enter(None)
                return
        for record, value in values.items():
            self.scope.enter(record)
            self.bolt.value = value
        self.scope.enter(None)
        self.kept.replace(0, len(oldest), [])

    def value_of_record(self) -> Any:
        """A copy, so that a failed `merge` leaves no trace."""
        state = self.scope.state()
        return state["value"] if "value" in state else copied(self.aggregate.start)

    def continued(self, known: Any, partials: list[Any]) -> Any:
        """The value of a record, with these partial results. They already begin with `start`, so it is not merged."""
        if same(known, self.aggregate.start):
            return self.merged(copied(partials[0]), partials[1:])
        return self.merged(known, partials)

    def merged(self, value: Any, partials: list[Any]) -> Any:
        """`value` may be modified, but the `partials` are not."""
        if self.aggregate.merge is None:
            raise UsageError(
                "this window has partial results from an earlier version, but aggregate() no longer has merge=",
                "Deploy it with merge= again, and replay the dead letters",
            )
        if self.is_seeded:
            return copied(self.aggregate.merge_all(value, partials, []))
        merge = self.aggregate.merge  # a call of `merged` for each pane would take longer than most merges
        for partial in partials:
            value = merge(value, partial if is_constant(partial) else copied(partial))
            if value is None:
                self.aggregate.check_merged_none()
        return value

    # Closing

    def _take_shared(self, start: float, end: float, panes: SlidingPanes, keep_from: float) -> list[Tuple]:
        runs = self.kept.read()
        partials: list[Any] = []
        needed: list[Any] = []
        stop = passed = 0  # the runs from `stop` on stay in place, so that a checkpoint need not write them again
        for run in runs:
            passed += 1
            run_start = start_of(run)
            if start <= run_start < end:
                partials.append(run[1])
            if run_start >= keep_from:
                needed.append(run)
            else:
                stop = passed
        self.partials = partials
        if stop > 0:
            self.kept.replace(0, stop, needed[: stop + len(needed) - len(runs)])
        self.has_later_runs = len(needed) > 0
        return []

    def execute_window(self, window: Window) -> None:
        if self.values is not None:
            self.execute_with_quantiles(window, self.values)
            return
        has_memo = self.is_seeded and len(self.partials) >= MEMO_FROM
        if not has_memo:
            self.kept._drop_memo(self.kept.call.key)  # at the latest for the key's last window, which has few runs
        if not self.partials:
            super().execute_window(window)
            return
        partials, self.partials = self.partials, []
        self.scope.callback = "execute_window"
        known = self.bolt.current_value()
        if has_memo:
            total = copied(self.aggregate.merge_all(known, partials, self.kept._open_memo(self.kept.call.key)))
        else:
            total = self.continued(known, partials)
        self.bolt.chain.push(Windowed(self.bolt.key[0], self.aggregate.result(total), window.start, window.end))

    def execute_with_quantiles(self, window: Window, values: WindowValues) -> None:
        self.scope.callback = "execute_window"
        call = self.kept.call
        partials, self.partials = self.partials, []
        total = self.aggregate.merge_all(self.bolt.current_value(), partials, [])
        total = values.add_full_chunks(total)
        self.kept._drop_memo(call.row)
        if partials and self.has_later_runs:
            total = values.sort_again(total, call.key)
        else:
            self.kept._drop_memo(call.key)
        self.bolt.chain.push(Windowed(self.bolt.key[0], self.aggregate.result(total), window.start, window.end))

    def with_runs(self, value: Any) -> Any:
        """The value for an early result. A window has runs only if a deploy has just added `early_s`."""
        partials, self.partials = self.partials, []
        if partials:
            value = self.continued(copied(value), partials)
        values = self.values
        return value if values is None else values.sort_again(values.add_full_chunks(value), self.kept.call.row)

    def _read_record(self) -> dict[str, Any]:
        state = super()._read_record()
        if self.values is not None and "value" in state:
            state["value"] = self.values.add_full_chunks(state["value"])
        return state

    def give_up(self, at: float, name: Any) -> dict[str, Any]:
        letter = super().give_up(at, name)
        partials, self.partials = self.partials, []
        try:
            letter["state"] = self.with_partials(letter["state"], partials)
        except Exception:  # `merge` itself is why the window has failed
            letter["partials"] = partials
        return letter

    def replay(self, at: float, name: Any, state: dict[str, Any]) -> None:
        self.partials = state.get("partials", [])
        super().replay(at, name, state)

    def whole_state(self, key: Any, span: Any, state: dict[str, Any]) -> dict[str, Any]:
        return self.with_partials(state, partials_in(self.kept._of_key(key), span[0], span[1]))

    def with_partials(self, state: dict[str, Any], partials: list[Any]) -> dict[str, Any]:
        """The states of a record, as they would be if each element had been added to it."""
        if not partials:
            return state
        value = self.continued(copied(state.get("value", self.aggregate.start)), partials)
        return {} if same(value, self.aggregate.start) else {"value": value}
