"""What a component declares about state and time, and the streams that a stateful topology adds."""

from __future__ import annotations

import inspect
from typing import Any

from rainband.topology.components import (
    BOLT_CALLBACKS,
    Sink,
    Spout,
    StatefulBolt,
    operator_of,
    overrides,
)
from rainband.topology.plan import StreamPlan
from rainband.topology.state import declarations_of
from rainband.topology.streams import DEFAULT
from rainband.topology.traits.abilities import ability
from rainband.topology.traits.spout_abilities import SourceAbility

LETTER_FIELDS = ("component", "stream", "values", "retries", "reason")
LETTERS = StreamPlan(LETTER_FIELDS)
"""The fields of the streams `late` and `dead_letters`, which every bolt has in a stateful topology."""
FAILS = "topology.fail.on.dead.letter"
OTHER_TIMERS = ("on_real_timer", "on_input_timer", "on_checkpoint")
OTHER_CALLBACKS = (*OTHER_TIMERS, "sides_are_ready")
MAY_AWAIT = ("execute", "on_timer", *OTHER_TIMERS)


def is_stateful(component: object) -> bool:
    """Whether the component makes its topology one with state."""
    return isinstance(component, StatefulBolt | Sink)


def awaits(component: object) -> bool:
    """Whether it is a StatefulBolt with an async callback for tuples or timers, so that calls of its keys overlap."""
    if not isinstance(component, StatefulBolt):
        return False
    return any(inspect.iscoroutinefunction(getattr(type(component), name, None)) for name in MAY_AWAIT)


def waits(component: object) -> bool:
    """Whether the bolt may emit later than its tuples come. Then the clocks below wait for it."""
    if not isinstance(component, StatefulBolt):
        return False
    has_others = bool(side_inputs_of(component)) or any(defines(component, name) for name in OTHER_TIMERS)
    return has_others or component.holds_watermark is True or waits_for_clock(component)


def defines(bolt: StatefulBolt, callback: str) -> bool:
    """Whether the operator of the bolt has this callback, or the bolt itself if it has no operator."""
    operator = operator_of(bolt)
    if operator is None:
        return overrides(bolt, callback) and callable(getattr(bolt, callback))
    owners = [kind for kind in type(operator).__mro__ if callback in vars(kind)]
    return len(owners) > 1  # the last one is Operator


def side_inputs_of(component: object) -> list[tuple[str, str]]:
    """The side inputs of a bolt, as pairs (component, stream)."""
    sides = getattr(component, "side_inputs", ()) if isinstance(component, StatefulBolt) else ()
    if not isinstance(sides, (list, tuple)):
        return []
    return [(side, DEFAULT) if isinstance(side, str) else side for side in sides]


def waits_for_clock(component: object) -> bool:
    """Whether the bolt has timers in event time, or takes tuples in order."""
    if (operator := operator_of(component)) is not None:
        return bool(operator.waits)
    return isinstance(component, StatefulBolt) and (bool(component.in_order) or overrides(component, "on_timer"))


def is_dated(component: object) -> bool:
    """Whether the spout has an event time."""
    return isinstance(component, Spout) and component.event_time is not None


def wall_clock_delay_s(component: object) -> float | None:
    """How far the watermark of a spout trails the wall clock. None if only its rows move it, as with event times."""
    if not isinstance(component, Spout):
        return None
    return ability(component, SourceAbility)._find_wall_clock_delay_s(None if is_dated(component) else 0.0)


def is_schedule(component: object) -> bool:
    return ability(component, SourceAbility)._is_schedule


def states_of(component: object) -> dict[str, bool]:
    """The states of a StatefulBolt by attribute, and whether all keys share them."""
    if not isinstance(component, StatefulBolt):
        return {}
    return {name: bool(declaration.shared) for name, declaration in declarations_of(component).items()}


def state_kinds_of(component: object) -> dict[str, str]:
    """How each state of a StatefulBolt is declared."""
    if not isinstance(component, StatefulBolt):
        return {}
    return {name: declaration.kind for name, declaration in declarations_of(component).items()}


def is_duration(value: object) -> bool:
    """Whether this is a number of seconds, which may be 0."""
    return isinstance(value, (int, float)) and not isinstance(value, bool) and 0 <= value < 1e12


def runs_off_loop(bolt: Any) -> bool:
    return bolt.blocking or any(inspect.iscoroutinefunction(getattr(bolt, name, None)) for name in BOLT_CALLBACKS)
