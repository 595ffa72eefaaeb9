"""Tells a source of a database whether its rows are only copied into other tables."""

from __future__ import annotations

from rainband.sources.contract import SourceContext


def is_copied(context: SourceContext) -> bool:
    """Whether neither a model nor a bolt expects Python's types, so that a value may stay the database's own text."""
    components, name = context.task.plan.components.values(), context.task.component
    readers = [each for each in components if name in [one.component for one in each.inputs]]
    return context.decoder.fields.model is None and bool(readers) and all(each.writes_columns for each in readers)
