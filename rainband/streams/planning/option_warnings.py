"""Warns about attributes of a step's callable object that look like options. A step takes those as arguments."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rainband.streams.graph.steps import BOLT_OPTIONS, Head, Step
from rainband.topology.checks.class_mistakes import CALL_OPTIONS, warnings_of_callable


def warnings_of_attributes(steps: Sequence[Step]) -> Iterator[str]:
    """Yield a warning for each such attribute, unless the step was also given that option."""
    for step in steps:
        functions = [step.function]
        names = CALL_OPTIONS
        if isinstance(step, Head):
            functions += [*step.bolt.functions(), getattr(step.bolt, "table", None)]
        if step.function is not None or step.method.endswith("_with_state"):
            names += (*BOLT_OPTIONS, "rate", "parallelism")
        defaults = {name: getattr(Step, name) for name in names if getattr(step, name) is getattr(Step, name)}
        for function in functions:
            yield from warnings_of_callable(function, defaults, f"Pass {{}}= to {step.method}()")
