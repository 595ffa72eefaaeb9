"""Warns of workers that a stream or a query cannot use, because its steps have one task by default. Pure."""

from __future__ import annotations

from rainband.topology.plan import Plan

REORDERS = "Rows of different tasks may then be reordered"


def warn_of_single_tasks(plan: Plan) -> list[str]:
    """Return a warning with the lines to add, if the plan has several workers but does not divide its main work."""
    if plan.workers == 1:
        return []
    components = plan.components.values()
    if steps := [component for component in components if component.is_step and not component.is_sql]:
        return _warn_of_stream(plan) if all(step.executors == 1 for step in steps) else []
    return _warn_of_query(plan)


def _warn_of_stream(plan: Plan) -> list[str]:
    option = f"parallelism={plan.workers}"
    problem = f"there are {plan.workers} workers, but each step has one task, so the slowest still uses one core"
    fix = f"Write StreamBuilder(..., {option}), and source(..., {option}) for several files or partitions"
    return [f"{problem}. {fix}. {REORDERS}"]


def _warn_of_query(plan: Plan) -> list[str]:
    """Most of a query's work is in its sources, which `SET parallelism` leaves out. Change capture has one task."""
    components = [component for component in plan.components.values() if component.is_sql]
    sources = [source for source in components if source.kind == "spout" and not source.captures_changes]
    if not sources or any(source.executors > 1 for source in sources):
        return []
    option = f"parallelism = {plan.workers}"
    problem = f"there are {plan.workers} workers, but each source table has one task, which does most of the work"
    fix = f"Add {option} to the WITH options of each that has several files or partitions"
    if all(component.executors == 1 for component in components):
        fix += f", and SET {option} to the script"
    return [f"{problem}. {fix}. {REORDERS}"]
