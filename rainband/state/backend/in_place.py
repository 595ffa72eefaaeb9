"""The table of `InPlaceState`. One copy of a value, its *draft*, serves all calls between two snapshots.

The value in a row is still never changed in place, so checkpoints and the database see an ordinary `State`. A draft
logs the elements that were applied to it. To undo a call, the earlier ones are applied again to a new copy.

    row {1} | copy, add 2 | add 3 | add 4 raises | copy, add 2, add 3: row {1, 2, 3} | copy, add 5 | snapshot
"""

from __future__ import annotations

from typing import Any, Final

from rainband.errors import RainbandError, StateRefused, ValueRefused, describe_error
from rainband.state.backend.tables import FOREVER, Call, Merge, Table
from rainband.state.copying.values import deep_copied, same
from rainband.state.disk.sizes import memory_of
from rainband.state.pickles import dumps
from rainband.state.rows import ABSENT, Row, Rows
from rainband.topology.state import InPlaceValue
from rainband.topology.tuples import Source, Tuple, make_tuple, stored_source

LOG_BYTES: Final = 16 << 20  # the logs of a table may take this much memory, or as much as its drafts
MEASURE_EVERY_BYTES: Final = 1 << 20
MEASURE_EVERY_CALLS: Final = 512
MEMORY_PER_PICKLED_BYTE: Final = 8


class Draft:
    """`value` is `base` after the `elements`. The first `committed` of them belong to calls that have returned.

    `is_new`: `base` is not the value of the row, but the default, or a value that the current call has assigned. If
    that call fails, the draft that it `replaces` counts again.
    """

    def __init__(self, row: Row, base: object, is_new: bool, replaces: Draft | None) -> None:
        self.row = row
        self.base = base
        self.value = base
        self.elements: list[object] = []
        self.results: list[object] = []
        self.committed = 0
        self.is_new = is_new
        self.replaces = replaces
        self.is_used = False


class InPlaceTable(Table):
    """`used` has the drafts of the current call.

    After a `failure`, the value of some key is lost. The error is then raised where no bolt can catch it, so that the
    worker ends and returns to the last checkpoint.
    """

    def __init__(
        self, name: str, call: Call, default: object, function: Any, ttl_s: float, merge: Merge | None = None
    ) -> None:
        Table.__init__(self, name, call, Rows(ttl_s != FOREVER), ttl_s, False)
        self.default = default
        self.function = function
        self.merge = merge
        self.drafts: dict[Row, Draft] = {}
        self.used: list[Draft] = []
        self.failure: RainbandError | None = None
        self.timed_sources: dict[Source, Source] = {}
        self.log_bytes = 0.0
        self.calls_until_measured = 0
        self.handle: object = InPlaceValue(name, self.apply, self.get)

    # What the bolt does

    def read(self, instance: object) -> object:
        return self.handle

    def apply(self, element: object) -> object:
        if isinstance(element, Tuple) and not element._source.timed:
            element = self.with_fixed_time(element)
        logged = deep_copied(element)
        draft = self.current_draft()
        try:
            result = self.advance(draft, element if logged is element else deep_copied(element))
            returned = deep_copied(result)  # it may be a part of the value
            draft.results.append(result if returned is result else deep_copied(result))
        except BaseException:
            self.rebuild(draft, len(draft.elements))  # now, because the bolt may catch the error
            raise
        draft.elements.append(logged)
        self.calls_until_measured -= 1
        return returned

    def get(self) -> object:
        return deep_copied(self.current_value())

    def assign(self, instance: object, value: Any) -> None:
        self.check_value(value)
        self.start_draft(self.row_for(self.touch()), deep_copied(value), True)

    def reset(self, instance: object) -> None:
        row = self.rows.find(self.touch())
        if row is not None:
            self.start_draft(row, self.default, True)

    def join(self, part: object, other: object) -> None:
        self.call.enter(other)
        added = self.get()
        self.erase()
        self.call.enter(part)
        if not same(added, self.default):
            value = added if same(self.current_value(), self.default) else self.merged(self.get(), added)
            self.assign(None, value)

    # Drafts

    def with_fixed_time(self, tup: Tuple) -> Tuple:
        """Without event time, `tup.time` reads the clock. It must not change when the tuple is applied again."""
        source = tup._source
        timed = self.timed_sources.get(source)
        if timed is None:
            timed = stored_source((*source.names[:5], True, *source.names[6:]))
            self.timed_sources[source] = timed
        return make_tuple((*tup._values, tup.time), timed, None)

    def current_value(self) -> object:
        row = self.rows.find(self.touch())
        if row is None:
            return self.default
        draft = self.drafts.get(row)
        if draft is not None and (draft.is_used or self.is_alive(row)):
            return draft.value
        return row.value if self.is_alive(row) else self.default

    def current_draft(self) -> Draft:
        row = self.row_for(self.touch())
        draft = self.drafts.get(row)
        if draft is not None and draft.is_used:
            return draft
        if not self.is_alive(row):
            return self.start_draft(row, self.default, True)
        return self.start_draft(row, row.value, False) if draft is None else self.use(draft)

    def start_draft(self, row: Row, base: object, is_new: bool) -> Draft:
        draft = Draft(row, base, is_new, self.drafts.get(row))
        self.drafts[row] = draft
        return self.use(draft)

    def use(self, draft: Draft) -> Draft:
        draft.is_used = True
        self.used.append(draft)
        return draft

    def advance(self, draft: Draft, element: object) -> object:
        """Call the user's function, and return its result."""
        value = draft.value
        if value is draft.base or value is self.default:
            value = deep_copied(value)
        returned = self.function(value, element)
        if type(returned) is not tuple or len(returned) != 2:
            raise TypeError(
                f"the function of the InPlaceState '{self.name}' returned {returned!r:.60}, but must return a pair: "
                "write `return state, result`, with None as the result if there is none"
            )
        pair: tuple[Any, ...] = returned
        draft.value = pair[0]
        return pair[1]

    def rebuild(self, draft: Draft, count: int) -> None:
        """Return to the value after the first `count` elements."""
        del draft.elements[count:], draft.results[count:]
        draft.value = draft.base
        try:
            for element, known in zip(draft.elements, draft.results, strict=True):
                result = deep_copied(self.advance(draft, deep_copied(element)))
                if not same(result, known) and dumps(result) != dumps(known):  # NaNs are never the same
                    self.note_divergence(f"returned {result!r:.60} instead of {known!r:.60}")
                    return
        except BaseException as error:
            self.note_divergence(f"raised {describe_error(error)}")
        # The next failure need not repeat these elements. It must if the current call may still be rolled back.
        if count > 0 and count == draft.committed:
            self.store(draft)

    def note_divergence(self, outcome: str) -> None:
        self.failure = StateRefused(
            f"'{self.call.component}' cannot roll back its in-place state '{self.name}' after a failed call: "
            f"when an earlier element was applied again, the function {outcome}",
            "Make the function deterministic and free of side effects, or use ordinary state",
        )

    def store(self, draft: Draft) -> None:
        """Make the draft's value that of its row. The next element is applied to a new copy."""
        row, value = draft.row, draft.value
        try:
            if not draft.is_new:  # `check` has seen the others
                self.check_value(value)
        except ValueRefused as error:
            self.failure = error
        if self.failure is None:
            self.rows.put(row, value)
        draft.base, draft.elements, draft.results, draft.committed = value, [], [], 0

    def close(self, draft: Draft) -> None:
        """Store the draft and drop it. A row with the default value is deleted, to save memory."""
        del self.drafts[draft.row]
        if same(draft.value, self.default):
            self.rows.put(draft.row, ABSENT)
        elif draft.is_new or draft.committed > 0:
            self.store(draft)

    def flush(self) -> None:
        for draft in list(self.drafts.values()):
            self.close(draft)
        self.log_bytes = 0.0
        self.raise_failure()

    def raise_failure(self) -> None:
        if self.failure is not None:
            raise self.failure

    def limit_logs(self, draft: Draft) -> None:
        """Bound the memory of the logs, however rare snapshots are. The draft's last entry stands for the next ones."""
        entry_bytes = memory_of((draft.elements[-1], draft.results[-1]))
        self.calls_until_measured = min(MEASURE_EVERY_CALLS, 1 + int(MEASURE_EVERY_BYTES / entry_bytes))
        self.log_bytes += entry_bytes * self.calls_until_measured
        if self.log_bytes > LOG_BYTES:
            pickled_bytes = self.rows.bytes_written / max(1, self.rows.rows_written)  # `memory_of` misses deep parts
            draft_bytes = max(memory_of(draft.value), MEMORY_PER_PICKLED_BYTE * pickled_bytes)
            if self.log_bytes > len(self.drafts) * draft_bytes:
                self.flush()

    # The end of a call

    def check(self) -> None:
        self.raise_failure()
        for draft in self.used:
            if draft.is_new and draft.elements and self.drafts[draft.row] is draft:
                self.check_value(draft.value)

    def keep(self) -> None:
        logging: Draft | None = None
        while self.used:
            draft = self.used.pop()
            draft.is_used = False
            if self.drafts.get(draft.row) is not draft:
                continue  # the call has replaced it
            if draft.is_new or len(draft.elements) > draft.committed:
                self.rows.will_change(draft.row)  # which also keeps the row in memory until the next snapshot
                self.note_change(draft.row)
                draft.committed = len(draft.elements)
            if draft.committed == 0 or draft.value is self.default:
                self.close(draft)
            elif draft.is_new:
                self.store(draft)  # even if it equals the default, which the next call would have to copy again
                draft.is_new, draft.replaces = False, None
            else:
                logging = draft
        if logging is not None and self.calls_until_measured <= 0:
            self.limit_logs(logging)
        self.is_touched = False

    def forget(self) -> None:
        while self.used:
            draft = self.used.pop()
            draft.is_used = False
            if draft.replaces is not None:
                self.drafts[draft.row] = draft.replaces
            elif draft.is_new:
                del self.drafts[draft.row]
            else:
                self.rebuild(draft, draft.committed)
                self.close(draft)
        self.is_touched = False
        self.raise_failure()

    # Outside of calls

    def copy_for_reader(self, row: Row) -> object:
        draft = self.drafts.get(row)
        value = row.value if draft is None else draft.value
        return ABSENT if same(value, self.default) else deep_copied(value)

    def expired(self, place: object) -> None:
        self.drafts.pop(self.rows.row(place), None)
        Table.expired(self, place)

    def memory_beside(self, row: Row) -> float:
        draft = self.drafts.get(row)
        return 0.0 if draft is None else memory_of(draft.value) + self.log_bytes / len(self.drafts)
