"""Says for each stage what the plan may do with its tasks to keep the order of rows: see rules/following.py. Pure.

A step keeps its tasks, with one exception. `Order.STRICT` promises that elements arrive in the order of their source,
so the steps before it do not take the builder's parallelism. For `map_with_state`, that also holds through `enrich`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from rainband.streams.graph.stages import Stage, has_state
from rainband.streams.graph.steps import SOURCE, Head, Parallelism, Read, Step
from rainband.streams.graph.traits import Order
from rainband.streams.planning.inlets import MODEL_HOOKS
from rainband.streams.planning.ordering import has_user_function
from rainband.streams.running.split_steps import has_undeclared_owner
from rainband.topology.declared import Sizing
from rainband.topology.traits.divisions import ACTS, BY_KEY, DIVIDES, ORDERED, UNDECLARED
from rainband.topology.traits.outer_variables import find_changed_variable


class StepTasks:
    """Chooses the parallelism and the `Sizing` of the stages of one topology."""

    def __init__(
        self, steps: Sequence[Step], stage_of: Mapping[Step, Stage], readers: Mapping[Step, Sequence[Step]]
    ) -> None:
        self.stage_of = stage_of
        self.readers = readers
        strict = [step for step in steps if step.traits.order is Order.STRICT and step.ordered]
        self.single = {stage for step in strict for stage in self.find_stages_before(step, through_enrich=False)}
        with_state = [step for step in strict if step.method == "map_with_state"]
        self.promised = {stage for step in with_state for stage in self.find_stages_before(step, through_enrich=True)}

    def find_stages_before(self, step: Step, through_enrich: bool) -> Iterator[Stage]:
        """Yield the stages without state through which its elements come."""
        for source in step.inputs:
            stage = self.stage_of.get(source)
            if stage is None:
                continue
            if not has_state(stage.first) or (through_enrich and is_enrich(stage.first) and stage.first.ordered):
                yield stage
                yield from self.find_stages_before(stage.first, through_enrich)

    def choose_parallelism(self, stage: Stage) -> Parallelism | None:
        """Return None for that of the builder."""
        if stage.split_from is not None:
            return stage.split_from.parallelism
        if stage.parallelism is not None:
            return stage.parallelism
        if stage in self.single and runs_user_code(stage):
            return 1
        return 1 if self.find_owner(stage).parallelism == 1 else None

    def choose_sizing(self, stage: Stage) -> Sizing:
        is_given = self.choose_parallelism(stage) is not None
        if stage.split_from is None and not runs_user_code(stage):
            return Sizing.FOLLOWING if is_given else Sizing.LIKE_INPUT
        is_promised = (stage.split_from or stage) in self.promised and self.is_ordered(stage)
        return Sizing.IN_ORDER if is_promised and not is_given else Sizing.FIXED

    def has_set_size(self, stage: Stage) -> bool:
        return (stage.split_from or stage).parallelism is not None or self.find_owner(stage).parallelism == 1

    def choose_division(self, stage: Stage, functions: Sequence[object]) -> str:
        """Say how `topology.parallelism` may divide a stage that calls these `functions`."""
        if any(map(has_undeclared_owner, functions)) or find_changed_variable(functions):
            return UNDECLARED
        if is_enrich(stage.first) and self.choose_sizing(stage) is Sizing.IN_ORDER:
            return ORDERED
        shows_updates = not all(reader.keeps_last_update for reader in self.readers[stage.first])
        if stage.first.traits.order is Order.UPDATES and shows_updates:
            return BY_KEY
        if stage.key or stage.split_from is not None:  # each key's rows stay in one task
            return DIVIDES
        is_kept_single = stage.parallelism == 1 and runs_user_code(stage)
        ends_in_function = any(step.method == "to" and step.ordered for step in stage.steps)
        return ACTS if is_kept_single or ends_in_function else DIVIDES

    def is_ordered(self, stage: Stage) -> bool:
        return self.find_owner(stage).ordered

    def find_owner(self, stage: Stage) -> Step:
        """Return the step whose options apply to a stage. The key function of an `enrich` has none of its own."""
        readers = self.readers[stage.first]
        if stage.first.method == "key_by" and len(readers) == 1 and is_enrich(readers[0]):
            return readers[0]
        return stage.first


def is_enrich(step: Step) -> bool:
    return step.method == "enrich"


def can_follow_input(stage: Stage) -> bool:
    """Whether any of its tasks can take any element, and its grouping is not settled yet."""
    if stage.split_from is not None or stage.parallelism == SOURCE:
        return False
    return not stage.key or is_enrich(stage.first)


def runs_user_code(stage: Stage) -> bool:
    """The validators of a model count, unless the spout has run them."""
    reads = [step for step in stage.first.inputs if isinstance(step, Read) and not (step.is_validated or step.is_whole)]
    validates = any(hasattr(read.shape.of, hook) for read in reads for hook in MODEL_HOOKS)
    return validates or isinstance(stage.first, Head) or any(map(has_user_function, stage.steps))
