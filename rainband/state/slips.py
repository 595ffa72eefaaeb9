"""Notices slips of a stateful bolt that show only while it runs. See rainband/topology/slips.py for the others."""

from __future__ import annotations

from collections.abc import Callable, Collection
from math import inf
from numbers import Number

from rainband.clock import to_seconds
from rainband.errors import closest
from rainband.state.scope import Scope
from rainband.topology.advice import DECLARE_STATE, names_in
from rainband.topology.slips import user_classes, warning_for
from rainband.topology.state import StateDeclaration

TWENTY_YEARS_S = 20 * 365.25 * 86400


class AttributeWatch:
    """Finds attributes that were probably meant to be state. Create it after `prepare`, whose attributes are plain.

    Intercepting assignments would slow every call down, so `check` looks at snapshots and at shutdown.
    """

    def __init__(self, bolt: object, states: Collection[str], tell: Callable[[str], None]) -> None:
        self.bolt = bolt
        self.known = {*vars(bolt), *dir(type(bolt))}
        ours = {name for kind in type(bolt).__mro__ if kind.__module__.startswith("rainband.") for name in vars(kind)}
        self.states = sorted(set(states) - ours)  # windows have states that users never set
        self.tell = tell
        declared = {name: value for kind in reversed(user_classes(bolt)) for name, value in vars(kind).items()}
        self.initial_values = {
            name: vars(bolt).get(name, value)
            for name, value in declared.items()
            if isinstance(value, Number | str) and name not in ours and not _is_prepared(bolt, name)
        }
        self.from_init = self.initial_values.keys() & vars(bolt).keys()
        for name, value in vars(bolt).items():
            if isinstance(value, StateDeclaration) and name not in states:
                tell(f"self.{name} is neither kept per key nor saved. {DECLARE_STATE}")

    def check(self) -> None:
        attributes = dict(vars(self.bolt))  # a blocking bolt may be running on its thread
        for name in sorted(attributes.keys() - self.known):
            self.known.add(name)
            if meant := closest(name, self.states):
                self.tell(
                    f"self.{name} was set, but it is not state, so it is neither kept per key nor saved. "
                    f"Did you mean self.{meant}? If it is a plain attribute, set it in prepare first"
                )
        for name in sorted(attributes.keys() & self.initial_values.keys()):
            if name not in self.from_init or attributes[name] is not self.initial_values[name]:
                del self.initial_values[name]
                text = (
                    f"self.{name} is a plain attribute, so all keys of a task share it, and it is not saved. "
                    f"Declare it as {name} = State(...), or assign it in prepare if that is intended"
                )
                for warning in warning_for(self.bolt, "plain-attribute", text):
                    self.tell(warning)


def _is_prepared(bolt: object, name: str) -> bool:
    """Whether the instance got this attribute from `prepare`, rather than only from `__init__`, as in a dataclass."""

    def is_used_in(method: str) -> bool:
        return any(name in names_in(vars(kind).get(method)) for kind in user_classes(bolt))

    return name in vars(bolt) and (is_used_in("prepare") or not is_used_in("__init__"))


class TimerWatch:
    """Warns once about a timer that was given a delay instead of a time."""

    def __init__(self, bolt: object, scope: Scope) -> None:
        self.bolt = bolt
        self.scope = scope
        self.has_warned = False

    def check(self, at: object) -> object:
        """For a timer in event time. Returns `at`."""
        return self._check(at, self.scope.time, "its tuple's time", "tup.time")

    def check_real(self, at: object) -> object:
        """For a timer in real time. Returns `at`."""
        return self._check(at, self.scope.now(), "the real time", "self.real_time()")

    def _check(self, at: object, present: float, clock: str, now: str) -> object:
        """`now` is the code for the time that the user should have added."""
        moment = to_seconds(at)
        if not self.has_warned and moment is not None and moment + TWENTY_YEARS_S < present < inf:
            self.has_warned = True
            text = (
                f"a timer was set more than twenty years before {clock}, so it fires at once. "
                f"Methods such as set_timer take seconds since 1970, not a delay: for one minute, pass {now} + 60"
            )
            for warning in warning_for(self.bolt, "past-timer", text):
                self.scope.context.report_notice(warning)
        return at
