"""Runs the steps that `streams/planning/ordering.py` has moved out of a keyed bolt.

The program has not asked for that hop, so its elements need not be serializable. For one that is not, the steps still
run in the keyed bolt, and their own bolt only passes the results on.
"""

from __future__ import annotations

import inspect
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from rainband import TopologyContext
from rainband.groupings.specs import OneTaskGrouping
from rainband.messaging.codec.values import check_value
from rainband.streams.elements import packed
from rainband.streams.graph.functions import name_of, without_partial
from rainband.streams.running.bolts import PlainSteps, Steps
from rainband.streams.running.program import Program
from rainband.topology.traits.divisions import is_marked_divisible

COPIES = "separate-copies"
NOT_SENDABLE = (
    "'{step}' runs inside this keyed step, because its input cannot be sent to another bolt: {reason}. If it is "
    "retried, other keys can overtake it on their way to later state. To keep the order, return a serializable value"
)


class ForwardGrouping(OneTaskGrouping):
    """Each task sends all its results to one task, so they stay in order however many tasks there are."""

    def prepare(self, context: TopologyContext, tasks: Sequence[int]) -> None:
        self.index = context.task_index % len(tasks)
        self.chosen = [tasks[self.index]]

    def choose_tasks(self, values: tuple[Any, ...]) -> list[int]:
        return self.chosen


def warnings_of_copies(keyed: Steps, split_off: Steps, name: str) -> Iterator[str]:
    """Warn about each object of the user that has a function in both bolts, because each bolt gets its own copy."""
    in_keyed = {id(owner_of(function)): function for function in [*keyed.functions(), *keyed.program.functions]}
    for function in split_off.program.functions:
        owner = owner_of(function)
        if owner is not None and id(owner) in in_keyed and COPIES not in getattr(owner, "ignore_warnings", ()):
            yield (
                f"'{name_of(in_keyed.pop(id(owner)))}' and '{name_of(function)}' use separate copies of one "
                f"{type(owner).__name__}, because the second runs in its own bolt '{name}' to keep the order. Pass "
                f'what they share in the element. To silence this, set ignore_warnings = ["{COPIES}"] in the class'
            )


def owner_of(function: Any) -> object:
    """The object of a bound method, or the callable object itself. None unless it is an instance of a user's class."""
    function = without_partial(function)
    owner = function.__self__ if inspect.ismethod(function) else function
    is_built_in = type(owner).__module__.partition(".")[0] in ("rainband", "builtins", "operator")
    return None if is_built_in or isinstance(owner, type) else owner


def has_undeclared_owner(function: Any) -> bool:
    """Whether it is, or is a method of, an object of the user's that does not say `divisible = True`."""
    owner = owner_of(function)
    return owner is not None and not is_marked_divisible(owner)


class Processed(NamedTuple):
    """Takes the place of an element for which the steps have run: their emits, each with its stream."""

    emits: list[tuple[str, Any]]


class SplitSteps(PlainSteps):
    processed_type = Processed  # its chain only passes their emits on


class Handover:
    """Converts an element for the bolt that runs `program`."""

    program: Program

    def __init__(self, is_packed: bool) -> None:
        self.is_packed = is_packed
        self.steps: Any = None  # prepared when first needed, since a function may load a model
        self.emits: list[tuple[str, Any]] = []

    def prepare(self, context: TopologyContext) -> None:
        self.context = context
        self.pickle_types = frozenset(context.config["topology.pickle.types"])

    def cleanup(self) -> None:
        if self.steps is not None:
            self.steps.cleanup()

    def __call__(self, element: Any) -> Any:
        value = packed(element) if self.is_packed else element
        refusal = check_value(value, self.pickle_types)
        if refusal is None:
            return value
        if self.steps is None:
            self.steps = self.prepared_steps()
            self.context.report_notice(NOT_SENDABLE.format(step=self.program.first.label, reason=refusal.reason))
        self.emits = []
        self.steps.chain.push(element)
        return Processed(self.emits)

    def prepared_steps(self) -> Steps:
        steps = Steps()
        vars(steps).update(program=self.program, emit=lambda row, stream="default": self.emits.append((stream, row)))
        steps.prepare(self.context)
        return steps
