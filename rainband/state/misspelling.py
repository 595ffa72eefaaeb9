"""Notices an attribute of a bolt that was probably meant to be one of its states, such as `self.totl = 1`."""

from __future__ import annotations

from collections.abc import Callable, Collection

from rainband.errors import closest


class Misspellings:
    """Make it after `prepare`, since the attributes that the bolt has by then are meant to be plain.

    Intercepting assignments would slow every call down, so `check` looks for new attributes now and then.
    """

    def __init__(self, bolt: object, states: Collection[str], tell: Callable[[str], None]) -> None:
        self.attributes = vars(bolt)
        self.known = {*self.attributes, *dir(type(bolt))}
        ours = [kind for kind in type(bolt).__mro__ if kind.__module__.startswith("rainband.")]
        self.states = sorted(set(states).difference(*map(vars, ours)))  # windows have states that users never set
        self.tell = tell

    def check(self) -> None:
        for name in sorted(self.attributes.keys() - self.known):
            self.known.add(name)
            if meant := closest(name, self.states):
                self.tell(
                    f"self.{name} was set, but it is not state, so it is neither kept per key nor saved. "
                    f"Did you mean self.{meant}? If it is a plain attribute, set it in prepare first"
                )
