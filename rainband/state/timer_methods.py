"""The methods of a running StatefulBolt for timers, holds and side inputs."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from rainband.core.clock import to_seconds
from rainband.errors import StateRefused, UsageError, ValueRefused
from rainband.state.backend.tables import Call
from rainband.state.backend.timers import Timers
from rainband.state.rows import ABSENT
from rainband.state.runtime_warnings import TWENTY_YEARS_S, TimerWatch
from rainband.state.scope import Scope
from rainband.topology.components import StatefulBolt, overrides


def timer_methods(bolt: StatefulBolt, scope: Scope, call: Call, timers: Timers) -> dict[str, Callable[..., Any]]:
    """The methods to bind to the bolt of one task, by name."""
    watch = TimerWatch(bolt, scope)
    has_on_timer = overrides(bolt, "on_timer")

    def check_key(what: str) -> None:
        """Raises StateRefused if the call has no key, which a timer needs."""
        if not call.active or call.key is ABSENT:
            where = "for a tuple without a key" if call.active else "outside a call"
            raise StateRefused(
                f"'{call.component}' called {what} {where}", "A timer belongs to the key of the current tuple"
            )

    def set_timer(at: object, name: str = "") -> None:
        moment = to_seconds(at)
        if moment is None:
            raise ValueRefused(
                f"'{call.component}' called set_timer({at!r:.80}), which is not a time",
                "Pass seconds since 1970, or a datetime with a time zone",
            )
        if not has_on_timer:
            fix = "Windows and joins cannot have timers" if call.has_records else "Define on_timer(self, at, name)"
            raise UsageError(f"'{call.component}' sets a timer, but has no on_timer", fix)
        check_key("set_timer")
        if moment + TWENTY_YEARS_S < call.time:
            watch.check(moment)
        timers.set(name, moment)

    def cancel_timer(name: str = "") -> None:
        check_key("cancel_timer")
        timers.cancel(name)

    # A bolt that is older than these methods may use one of their names for something else.
    newer = {name: method for name, method in _waiting_methods(scope, watch).items() if not overrides(bolt, name)}
    return {"set_timer": set_timer, "cancel_timer": cancel_timer, **newer}


def _waiting_methods(scope: Scope, watch: TimerWatch) -> dict[str, Callable[..., Any]]:
    return {
        "hold_watermark": lambda at, name="": scope.hold(name, at),
        "release_watermark": lambda name="": scope.release(name),
        "watermark_of": lambda source=None: scope.clock if source is None else scope.input_clock(source),
        "has_caught_up": scope.has_caught_up,
        "set_input_timer": lambda source, at, name="": scope.set_input_timer(source, watch.check(at), name),
        "cancel_input_timer": lambda source, name="": scope.cancel_input_timer(source, name),
        "real_time": scope.now,
        "set_real_timer": lambda at, name="": scope.set_real_timer(watch.check_real(at), name),
        "cancel_real_timer": lambda name="": scope.cancel_real_timer(name),
        "after_checkpoint": lambda name="": scope.after_checkpoint(name),
    }
