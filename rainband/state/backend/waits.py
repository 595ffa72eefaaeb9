"""What a stateful task may wait for besides its own watermark, and the holds that make the bolts below wait for it.

Holds and all kinds of timers are rows by (key, name) with a time. So they are saved, and move with their keys, as the
timers in event time do. Unlike those, they always stay in memory.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from rainband.core.clock import SystemClock, to_seconds
from rainband.errors import StateRefused, UsageError, ValueRefused
from rainband.state.backend.tables import Call
from rainband.state.backend.timers import CheckpointTimers, OtherTimers
from rainband.state.keys import TIMER_PARTS
from rainband.state.rows import ABSENT
from rainband.topology.streams import DEFAULT

HOLDS = f"{TIMER_PARTS} holds>"


class Side:
    """A side input. The clock of its `timers` is the watermark of the input."""

    def __init__(self, call: Call, index: int, address: tuple[str, str]) -> None:
        self.address = address
        self.timers = OtherTimers(call, f"{TIMER_PARTS} input {index}>", "on_input_timer")
        self.has_caught_up = False
        self.may_never_catch_up = False  # one of the spouts that it awaits is reading, and reports no lag
        self.is_awaited = False  # the bolt has asked whether it has caught up, and it had not


class Waits:
    """`callbacks` are those that the bolt or its operator defines. Calls without a key use `task_key`."""

    def __init__(
        self,
        call: Call,
        task_key: str = "",
        wall: Callable[[], float] | None = None,
        may_hold: bool = False,
        callbacks: dict[str, Callable[..., object]] | None = None,
        sides: Sequence[tuple[str, str]] = (),
    ) -> None:
        self.call = call
        self.task_key = task_key
        self.wall = wall or SystemClock().wall
        self.may_hold = may_hold
        self.callbacks = callbacks or {}
        self.holds = OtherTimers(call, HOLDS, "")
        self.real = OtherTimers(call, f"{TIMER_PARTS} real>", "on_real_timer")
        self.checkpoints = CheckpointTimers(call, f"{TIMER_PARTS} checkpoint>", "on_checkpoint")
        self.sides = [Side(call, index, address) for index, address in enumerate(sides)]
        kinds = [self.real, self.checkpoints, *[side.timers for side in self.sides]]
        self.timers = [timers for timers in kinds if timers.callback in self.callbacks]

    def hold(self, name: object, at: object) -> None:
        if not self.may_hold:
            raise UsageError(
                f"'{self.call.component}' holds the watermark, but downstream bolts do not wait for it",
                "Set holds_watermark = True in the bolt, or waits = True in its operator",
            )
        self.holds.write(self.key(), name, self.seconds(at))

    def release(self, name: object) -> None:
        self.holds.write(self.key(), name, None)

    def set_real_timer(self, at: object, name: object) -> None:
        self.usable(self.real).write(self.key(), name, self.seconds(at))

    def cancel_real_timer(self, name: object) -> None:
        self.real.write(self.key(), name, None)

    def set_input_timer(self, source: object, at: object, name: object) -> None:
        self.usable(self.side(source).timers).write(self.key(), name, self.seconds(at))

    def cancel_input_timer(self, source: object, name: object) -> None:
        self.side(source).timers.write(self.key(), name, None)

    def after_checkpoint(self, name: object) -> None:
        self.usable(self.checkpoints)
        hash(name)  # now, because a call cannot fail any more while its changes are kept
        self.checkpoints.ask(self.key(), name)

    def side(self, source: object) -> Side:
        """The side input that a component, or a pair (component, stream), names. Raises UsageError."""
        address = (source, DEFAULT) if isinstance(source, str) else source
        for side in self.sides:
            if side.address == address:
                return side
        raise UsageError(f"{source!r:.80} is not a side input of '{self.call.component}'", "Add it to side_inputs")

    def key(self) -> object:
        call = self.call
        if not call.active:
            raise StateRefused(
                f"'{call.component}' changed a timer or a hold outside a call",
                "Do that in execute, on_timer and the like, not in prepare, cleanup or your own threads",
            )
        return self.task_key if call.key is ABSENT else call.key

    def usable(self, timers: OtherTimers) -> OtherTimers:
        if timers.callback not in self.callbacks:
            raise UsageError(
                f"'{self.call.component}' scheduled a call to {timers.callback}, but does not have that method",
                "Define it in the bolt's operator, or in the bolt if it has no operator",
            )
        return timers

    def seconds(self, at: object) -> float:
        moment = at if isinstance(at, float) and at == at else to_seconds(at)
        if moment is None:
            raise ValueRefused(
                f"'{self.call.component}' set a timer or a hold to {at!r:.80}, which is not a time",
                "Pass seconds since 1970, or a datetime with a time zone",
            )
        return moment
