"""Sizes the steps with `parallelism="source"`, and finds those that have a single task to keep the order. Pure.

A step that *follows* its source has one task for each task of that spout, and task i gets only the rows of task i.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec import structs

from rainband.topology.plan import ComponentPlan, Plan


def resize_followers(components: Mapping[str, ComponentPlan], changed: Collection[str]) -> dict[str, ComponentPlan]:
    """Return the components, with each follower as large as its largest input if it or an input has `changed`."""
    resized, changed = dict(components), set(changed)
    for step in sorted(components.values(), key=lambda component: -component.level):
        inputs = [resized[source.component] for source in step.inputs]
        if step.follows_source and any(component.id in changed for component in (step, *inputs)):
            tasks = max(source.tasks for source in inputs)
            executors = max(source.executors for source in inputs)
            resized[step.id] = structs.replace(step.with_tasks(tasks), executors=executors)
            changed.add(step.id)
    return resized


def components_above(plan: Plan, name: str) -> list[ComponentPlan]:
    """Return the components whose tuples can reach `name`, from the spouts downwards."""
    above = [component for component in plan.components.values() if name in plan.downstream(component.id)]
    return sorted(above, key=lambda component: -component.level)


def spouts_above(plan: Plan, name: str) -> list[str]:
    return [component.id for component in components_above(plan, name) if component.kind == "spout"]


def is_single_for_order(plan: Plan, step: ComponentPlan) -> bool:
    """Whether it is a stateless step of a stream that has one task, and would reorder rows with more."""
    return step.tasks == 1 and not step.follows_source and feeds_order(plan, step)


def feeds_order(plan: Plan, step: ComponentPlan) -> bool:
    """Whether it is a stateless step of a stream, and a later step depends on the order of its rows."""
    if step.feeds_order is not None:
        return step.feeds_order
    # In the plan of an earlier release, any keyed step except an aggregate may depend on the order.
    below = [plan.components[name] for name in plan.downstream(step.id)]
    is_needed = any(bolt.keyed_by and "aggregate" not in bolt.layout for bolt in below)
    return is_needed and step.is_step and not step.stateful and not step.key_fields
