"""Decides which steps run together in one bolt, and what that bolt is called.

A step runs in the bolt of its input, unless something is in the way: a shuffle, a merge, another reader of that input,
another parallelism, or a name that must be found.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from rainband import StatefulBolt
from rainband.streams.graph.functions import name_of
from rainband.streams.graph.steps import Head, Parallelism, Read, Step, Write, unused
from rainband.topology.traits.final_aggregates import FINAL
from rainband.topology.traits.retry_policy import ERROR_LISTS

NAME_LENGTH_MAX = 60


@dataclass(eq=False)
class Stage:
    """The steps of one bolt. If `owner` is set, the bolt must have the name of that step."""

    steps: list[Step]
    owner: Step | None = None
    name: str = ""
    split_from: Stage | None = None  # the keyed stage that its steps have left: see streams/planning/ordering.py

    @property
    def first(self) -> Step:
        return self.steps[0]

    @property
    def parallelism(self) -> Parallelism | None:
        return next((step.parallelism for step in self.steps if step.parallelism is not None), None)

    @property
    def is_async(self) -> bool:
        return any(step.is_async for step in self.steps)

    @property
    def blocking(self) -> bool:
        return any(step.blocking for step in self.steps)

    @property
    def has_plain_steps(self) -> bool:
        """Whether its bolt only calls ordinary functions, on the worker's loop."""
        if isinstance(self.first, Head) or self.split_from is not None:
            return False
        return not (self.is_async or self.blocking)

    @property
    def key(self) -> tuple[str, ...]:
        """The fields by which the input of its bolt is grouped."""
        first = self.first
        return first.key if isinstance(first, Head) and has_state(first) else ()

    @property
    def key_steps(self) -> tuple[Step, ...]:
        """The steps that give the elements of each input their key, if it has one."""
        first = self.first
        return first.key_steps if isinstance(first, Head) and self.key else ()

    @property
    def has_automatic_name(self) -> bool:
        named_after = self.steps if self.owner is None else [self.owner]
        return not any(step.name for step in named_after)

    def can_run(self, step: Step) -> bool:
        """Whether the step fits this kind of bolt."""
        # Users add the error lists while rows are waiting, so these must not change the bolts or their names.
        has_own_retries = bool(step.retry_options.keys() - ERROR_LISTS)
        if step.calls_service or has_own_retries or step.reserved or not step.ordered:
            return False
        if isinstance(self.first, Head) and (step.is_async or step.blocking):
            return False
        if getattr(getattr(self.first, "bolt", None), "updates", None) == "latest":
            return False  # if the step raised, all elements of a partial result would be given up together
        if (step.is_async and self.blocking) or (step.blocking and self.is_async):
            return False
        may_add_tasks = self.parallelism is None and not has_state(self.first) and not self.first.reserved
        return step.parallelism in (None, self.parallelism) or may_add_tasks

    def wanted_name(self) -> str:
        """The last `name=`, or else the names of its functions, or else those of its methods."""
        given = [step.name for step in self.steps if step.name]
        functions = [name for step in self.steps if (name := name_of(step.function))]
        methods = [step.method for step in self.steps if step.function is not None] or [self.first.method]
        return given[-1] if given else ".".join(functions or methods)[:NAME_LENGTH_MAX]


def has_state(step: Step) -> bool:
    return isinstance(step, Head) and isinstance(step.bolt, StatefulBolt)


def readers_of(steps: Sequence[Step]) -> dict[Step, list[Step]]:
    readers: dict[Step, list[Step]] = {step: [] for step in steps}
    for step in steps:
        for source in step.inputs:
            readers[source].append(step)
    return readers


def stages_of(steps: Sequence[Step], addressed: Collection[str], components: Collection[str]) -> list[Stage]:
    """The bolts for these steps. Others subscribe to the names in `addressed`, and `components` exist already."""
    readers = readers_of(steps)
    stage_of: dict[Step, Stage] = {}
    for step in steps:
        if isinstance(step, (Read, Write)):
            continue
        is_owner = has_state(step) or step.traits.has_own_bolt or step.label in addressed
        source = step.inputs[0]
        stage = stage_of.get(source)
        stands_alone = isinstance(step, Head) or step.traits.has_own_bolt or len(step.inputs) > 1
        if stage is None or (
            source.method != "branch"
            and step.key_from is None  # only the keyed bolt knows the key
            and step.method != FINAL
            and (
                stands_alone
                or len(readers[source]) > 1
                or not stage.can_run(step)
                or (stage.owner is not None and (is_owner or step.name))
            )
        ):
            stage = Stage([])
        stage.steps.append(step)
        stage.owner = step if is_owner else stage.owner
        stage_of[step] = stage
    stages = list(dict.fromkeys(stage_of.values()))
    taken = {*components, *[stage.owner.label for stage in stages if stage.owner is not None]}
    taken |= {step.name for step in steps if isinstance(step, Write)}
    for stage in stages:
        stage.name = stage.owner.label if stage.owner is not None else unused(stage.wanted_name(), taken)
        taken.add(stage.name)
    return stages
