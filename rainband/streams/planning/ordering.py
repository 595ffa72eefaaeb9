"""Finds the functions that must leave the bolt of a keyed step, so that their retries do not reorder later state. Pure.

A keyed bolt keeps the order only within each key, and cannot hold back the results of a call that has changed state.
A stateless bolt can, so `first().map(f).key_by("order").map_with_state(g)` runs `f` in one.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from rainband import Last
from rainband.streams.elements import Joined, Windowed, WindowUpdate
from rainband.streams.graph.functions import fields_read_by
from rainband.streams.graph.stages import Stage, has_state, readers_of
from rainband.streams.graph.steps import Head, Read, Step, Write, unused
from rainband.streams.graph.traits import Order, Output
from rainband.streams.keyed import no_key, span_of


class Ordering:
    """`feeding_state` are the components that lead to a stateful bolt which was added as a class."""

    def __init__(self, steps: Sequence[Step], feeding_state: Collection[str]) -> None:
        self.readers = readers_of(steps)
        self.feeding_state = feeding_state
        reads = [step for step in steps if isinstance(step, Read) and step.address[1] == "default"]
        for step in steps:
            if not isinstance(step, Read):
                self.readers[step] += [read for read in reads if read.address[0] == step.label]

    def split(self, stages: list[Stage], components: Collection[str]) -> list[Stage]:
        """The stages, with those functions moved to new ones. These are named last, so that no other name changes."""
        taken = {*components, *[stage.name for stage in stages], *[step.name for step in self.readers]}
        found = []
        for stage in stages:
            found.append(stage)
            if at := self.split_at(stage):
                rest = Stage(stage.steps[at:], split_from=stage)
                rest.name = unused(rest.wanted_name(), taken)
                taken.add(rest.name)
                del stage.steps[at:]
                found.append(rest)
        return found

    def split_at(self, stage: Stage) -> int:
        """The index of the first step that has to move, or 0."""
        head = stage.first
        if not (isinstance(head, Head) and has_state(head) and head.key) or key_function_of(head) is no_key:
            return 0
        rest = stage.steps[1:]
        if not any(map(has_user_function, rest)):
            return 0
        # Both sides of a branch move with it.
        first = next(step for step in rest if has_user_function(step) or step.method == "branch")
        return stage.steps.index(first) if self.other_state_follows(rest[0], head) else 0

    def other_state_follows(self, step: Step, head: Head) -> bool:
        """Whether the results of `step` reach state that depends on their order, and may lack the key of `head`.

        A function that makes new elements may change the key's value but not its name, so any key after it is another.
        """
        following = [(step, head.traits.output is not Output.ANYTHING)]
        for later, is_unchanged in following:  # which grows
            if later.label in self.feeding_state:
                return True
            if self.depends_on_order(later) and not (is_unchanged and has_key_of(later, head)):
                return True
            if not is_time_window(later):  # whose results are ordered by the watermark
                stays_unchanged = is_unchanged and (later.traits.output is Output.ELEMENTS or later.traits.keeps_key)
                downstream = [(reader, stays_unchanged) for reader in self.readers[later]]
                following += [pair for pair in downstream if pair not in following]
        return False

    def depends_on_order(self, step: Step) -> bool:
        if step.traits.order is Order.UPDATES:
            readers = self.readers[step]
            return not (readers and all(reader.keeps_last_update for reader in readers))
        return step.traits.order is not Order.IGNORED


def has_user_function(step: Step) -> bool:
    is_built_in = any(step.function is own for own in (None, no_key, span_of))
    return not is_built_in and not fields_read_by(step.function)


def is_time_window(step: Step) -> bool:
    window = getattr(step.bolt, "window", None) if isinstance(step, Head) else None
    return window is not None and not isinstance(window, Last)


def key_function_of(step: Head) -> object:
    return (step.key_by or step.inputs[0]).key_step.function


def has_key_of(step: Step, head: Head) -> bool:
    """Whether the key of `step` includes that of `head`, if it gets the elements that `head` has emitted."""
    function = key_function_of(head)
    fields = head.key if function is None else fields_read_by(function)
    if isinstance(step, Write) and not step.is_keyed:
        keys = [step.key]
    else:
        key_steps = step.key_steps if isinstance(step, Head) else step.inputs
        functions = [key_by.key_step.function for key_by in key_steps]
        keys = [fields_read_by(other) for other in functions if other is not function]
    names_its_key = head.shape.of in (tuple, Windowed, WindowUpdate, Joined)
    return all((fields and set(fields) <= set(key)) or (names_its_key and "key" in key) for key in keys)
