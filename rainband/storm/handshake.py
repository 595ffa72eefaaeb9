"""The settings and the context of a task, in the form that Storm gives them to a component."""

from __future__ import annotations

from typing import Any

from rainband import TopologyContext
from rainband.storm.values import through_json


def storm_conf(context: TopologyContext) -> dict[str, Any]:
    """The topology's settings, and beside them those under `app`."""
    conf = {
        key: int(value) if isinstance(value, float) and value.is_integer() else through_json(value)
        for key, value in context.config.items()
        if key.startswith("topology.")
    }
    app: dict[str, Any] = through_json(context.config.app)
    return conf | {"topology.name": context.topology, "storm.id": context.topology, "app": app} | app


def storm_context(context: TopologyContext) -> dict[str, Any]:
    """Who the task is, and what comes in and goes out."""
    plan, own = context.plan, context.component
    targets: dict[str, dict[str, object]] = {}
    sources: dict[str, dict[str, object]] = {}
    fields: dict[str, dict[str, object]] = {}
    for name, component in plan.components.items():
        for edge in component.inputs:
            grouping: dict[str, object] = {"type": edge.kind.upper()}
            if edge.kind in ("fields", "global"):
                grouping = {"type": "FIELDS", "fields": list(edge.fields)}
            if edge.component == own:
                targets.setdefault(edge.stream, {})[name] = grouping
            if name == own:
                sources.setdefault(edge.component, {})[edge.stream] = grouping
                fields.setdefault(edge.component, {})[edge.stream] = list(context.fields(edge.component, edge.stream))
    streams = plan.components[own].streams
    return {
        "taskid": context.task_id,
        "componentid": own,
        "task->component": {str(task): name for task, name in plan.component_of.items()},
        "streams": list(streams),
        "stream->outputfields": {name: list(stream.fields) for name, stream in streams.items()},
        "stream->target->grouping": targets,
        "source->stream->grouping": sources,
        "source->stream->fields": fields,
    }
