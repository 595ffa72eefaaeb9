"""Reads the descriptions of fields from the source, for the API reference and the OpenAPI document."""

from __future__ import annotations

import ast
import inspect
from collections.abc import Iterator, Sequence
from functools import cache
from importlib import import_module
from itertools import pairwise

from rainband.core.hints import read_annotations
from rainband.records.heartbeats import TASK_MEASURES
from rainband.records.history import ComponentPoint
from rainband.records.statistics import ComponentStatistics, TaskStatistics


def describe_fields(record: type) -> dict[str, str]:
    """Return the description of each field that has one: its docstring, or else that of the statistic it shows."""
    descriptions = {}
    if record in (TaskStatistics, ComponentStatistics, ComponentPoint):
        for name in TASK_MEASURES.keys() & read_annotations(record).keys():
            measure = TASK_MEASURES[name]
            if record is TaskStatistics and measure.task_description:
                descriptions[name] = f"{measure.task_description}."
            else:
                descriptions[name] = f"{measure.description}."
    return descriptions | dict(read_attribute_docstrings(parse_classes(record.__module__)[record.__name__].body))


def read_attribute_docstrings(statements: Sequence[ast.stmt]) -> Iterator[tuple[str, str]]:
    """Yield each assigned name with the string that follows it. Python does not keep these strings."""
    for statement, following in pairwise(statements):
        match statement, following:
            case ast.AnnAssign(target=target) | ast.Assign(targets=[target]), ast.Expr(value=value):
                if isinstance(value, ast.Constant) and isinstance(value.value, str):
                    yield ast.unparse(target).removeprefix("self."), " ".join(value.value.split())


@cache
def parse_classes(module: str) -> dict[str, ast.ClassDef]:
    """Return the syntax trees of a module's top-level classes, by name."""
    tree = ast.parse(inspect.getsource(import_module(module)))
    return {node.name: node for node in tree.body if isinstance(node, ast.ClassDef)}
