"""`Operator`, on which windows, joins, streams and SQL are built."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from mypy_extensions import mypyc_attr

from rainband.state.scope import Scope
from rainband.topology.tuples import Tuple


@mypyc_attr(allow_interpreted_subclasses=True)
class Operator:
    """Takes the tuples and timers of a kind of StatefulBolt, and calls that bolt's own callbacks.

    A kind of bolt names it: `class WindowedBolt(StatefulBolt, operator=WindowOperator)`. The bolt declares the state
    and emits. The operator is a separate object, so its names never meet those of the bolt's subclasses. One is made
    for each task, and others to check the topology. Each call is a transaction.
    """

    scope: Scope
    """The current call. It is there from `open` on."""

    def __init__(self, bolt: Any) -> None:
        self.bolt = bolt
        self.keyed = True
        """If False, tuples may come by any grouping, and there are no timers and no state by key."""
        self.waits = True
        """Whether it has timers or holds, or reads the clock. Then the clocks below it wait for it."""
        self.needs_lateness = True
        self.holds_for_emits = False
        """If True, the watermarks below do not pass the one that `receive` has seen, until its emits are executed."""
        self.takes_tuples_in_order = False
        """If True, its kind of bolt may set `in_order`. Then `receive` gets the tuples in order of event time."""
        self.interval_s: float | None = None
        """If set, `on_interval` is called at this interval of real time."""

    def bolt_defines(self, callback: str) -> bool:
        """Whether the user has defined this callback, and not only the kind of bolt that names the operator."""
        kind = type(self.bolt)
        base = next(base for base in kind.__mro__ if "__operator__" in vars(base))
        return getattr(kind, callback, None) is not getattr(base, callback, None)

    def problems(self) -> Iterable[str]:
        """What is wrong with the bolt, each with its fix. `create_topology` reports it."""
        return ()

    def inputs(self) -> Sequence[tuple[str, str]]:
        """Pairs (component, stream), if the bolt must subscribe to exactly these."""
        return ()

    def layout(self) -> dict[str, str]:
        """What the state means, such as {"window": "Tumbling(60)"}. A deploy that changes an entry is refused.

        The entry "advice" is not compared. It says what to do instead of dropping the state. Nor is "growth", which
        says which columns the state of a SQL query may gain. With an entry
        "optional", a deploy may leave the bolt out without being told to drop its state.
        """
        return {}

    def keys_and_windows(self, rows: Mapping[str, int], timers: int) -> tuple[int, int]:
        """For reports: the number of keys and of open windows, from the `rows` of each state and the `timers`."""
        return max(rows.values(), default=0), 0

    def open(self, scope: Scope) -> None:
        """Called when the task starts, before the bolt's `prepare`."""
        self.scope = scope

    def receive(self, tup: Tuple) -> None:
        """Take one tuple. The call has its key and its time."""
        self.receive_batch([tup])

    def receive_batch(self, tups: list[Tuple]) -> None:
        """Define this to take many tuples, of any keys and times, in one call. `scope.select` turns to one of them.

        If it raises, `receive` is given each of them.
        """
        raise NotImplementedError(f"{type(self).__name__} must define receive or receive_batch")

    def on_timer(self, at: float, name: Any) -> None:
        """The clock has passed a timer that `scope.set_timer` has set."""
        raise NotImplementedError(f"{type(self).__name__} must define on_timer(self, at, name)")

    def on_real_timer(self, at: float, name: Any) -> None:
        """Real time has reached a timer that `scope.set_real_timer` has set."""

    def on_input_timer(self, at: float, name: Any) -> None:
        """The clock of a side input has passed a timer that `scope.set_input_timer` has set."""

    def on_checkpoint(self, name: Any) -> None:
        """A checkpoint is complete that contains a call of `scope.after_checkpoint(name)`."""

    def sides_are_ready(self) -> bool:
        """Until this returns True, only the tuples of side inputs are received. It may read shared state."""
        return True

    def letter_tuple(self, tup: Tuple) -> Tuple:
        """`receive` has failed for good. Return the tuple that its dead letter shows, and that a replay brings back."""
        return tup

    def give_up(self, at: float, name: Any) -> dict[str, Any]:
        """`on_timer` has failed for good. Remove what it would have removed, and return that for its dead letter."""
        return self.scope.state()

    def replay(self, at: float, name: Any, state: dict[str, Any]) -> None:
        """Do the work of a timer that was given up. `state` is what `give_up` has returned."""
        self.on_timer(at, name)

    def on_interval(self, record: Any) -> None:
        """Called for each record that `scope.note_changed` was given since the last interval."""
