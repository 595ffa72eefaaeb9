"""Finds the bolts whose tasks must keep their results in order while a call is slow or is retried. Pure.

This is stricter than the order across tasks (row_order.py), because it also protects each update of a running total.
"""

from __future__ import annotations

from collections.abc import Iterator

from rainband.groupings.specs import FIELDS
from rainband.records.checkpoints import KEY_ORDER
from rainband.topology.plan import ComponentPlan, InputPlan, Plan
from rainband.topology.streams import DEAD_LETTERS, LATE


def readers_of(plan: Plan, name: str) -> Iterator[tuple[ComponentPlan, InputPlan]]:
    """The subscriptions to the results of a component."""
    for reader in plan.components.values():
        for source in reader.inputs:
            if source.component == name and source.stream not in (DEAD_LETTERS, LATE):
                yield reader, source


def only_passes_rows(bolt: ComponentPlan) -> bool:
    """Whether its rows change no state. It may read shared state, as a step with a side input does."""
    if not bolt.stateful:
        return True
    has_sides = any(source.is_side for source in bolt.inputs)
    return bolt.sink_key is None and all(bolt.states.values()) and (has_sides or not bolt.waits)


def keeps_order(plan: Plan, bolt: ComponentPlan) -> bool:
    """Whether its tasks hold results back, so that they leave in the order of the input."""
    return bolt.ordered and only_passes_rows(bolt) and bool(_readers_needing_order(plan, bolt))


def key_in_results(plan: Plan, bolt: ComponentPlan) -> dict[str, tuple[int, ...]]:
    """Where the bolt's streams have its grouping fields. It is empty unless the key of every reader includes them."""
    grouping = bolt.key_fields
    if not all(source.kind == FIELDS and source.fields == grouping for source in bolt.inputs):
        return {}
    positions = {}
    for reader, source in _readers_needing_order(plan, bolt):
        key = reader.sink_key or (source.fields if source.kind == FIELDS else ())
        if not set(grouping) <= set(key):
            return {}
        positions[source.stream] = tuple([bolt.streams[source.stream].fields.index(name) for name in grouping])
    return positions


def sink_keys_below(plan: Plan, name: str) -> dict[str, list[tuple[str, tuple[int, ...]]]]:
    """For each stream of a bolt, the sinks with a key that it feeds, and the positions of that key in its rows.

    Steps in between are assumed to pass on the fields that have the same names.
    """
    keys: dict[str, list[tuple[str, tuple[int, ...]]]] = {}
    for sink in plan.components.values():
        if not (sink.replaces_rows and sink.sink_key) or sink.takes_any_order:
            continue
        for reader in [sink, *_steps_above(plan, list(sink.inputs))]:
            for source in reader.inputs:
                if source.component == name and source.stream not in (DEAD_LETTERS, LATE):
                    fields = plan.components[name].streams[source.stream].fields
                    if set(sink.sink_key) <= set(fields):
                        positions = tuple([fields.index(field) for field in sink.sink_key])
                        keys.setdefault(source.stream, []).append((sink.id, positions))
    return keys


def _readers_needing_order(plan: Plan, sender: ComponentPlan) -> list[tuple[ComponentPlan, InputPlan]]:
    """The readers that have state or are sinks with a key, or that lead to one."""
    keepers = [bolt for bolt in plan.components.values() if bolt.replaces_rows or _has_state(bolt)]
    todo = [bolt for bolt in keepers if not bolt.takes_any_order]
    needing: set[str] = set()
    while todo:
        bolt = todo.pop()
        if bolt.id not in needing and not _ignores_order(plan, bolt):
            needing.add(bolt.id)
            todo += [plan.components[source.component] for source in bolt.inputs if source.stream != DEAD_LETTERS]
    return [(reader, source) for reader, source in readers_of(plan, sender.id) if reader.id in needing]


def _ignores_order(plan: Plan, bolt: ComponentPlan) -> bool:
    """Pre-aggregated totals do. So do windows that may close without a slow row, or the rows after it would be late."""
    skips_slow_rows = plan.config.get("topology.event.hold.secs") is not None and bolt.waits and "window" in bolt.layout
    return skips_slow_rows or any(source.skips_updates for source in bolt.inputs)


def _has_state(bolt: ComponentPlan) -> bool:
    """Some operators, such as that of `enrich`, only pass rows on. That of a keyed `map` asks for their order."""
    is_stateful = bolt.stateful and bolt.sink_key is None
    return is_stateful and (bool(bolt.states) or not bolt.has_records or KEY_ORDER in bolt.layout)


def _steps_above(plan: Plan, inputs: list[InputPlan]) -> list[ComponentPlan]:
    steps: dict[str, ComponentPlan] = {}
    for source in inputs:  # which grows
        bolt = plan.components[source.component]
        has_results = source.stream not in (DEAD_LETTERS, LATE)
        # SQL arranges its own bolts, which count as stateful.
        is_step = not bolt.stateful or (only_passes_rows(bolt) and any(each.is_side for each in bolt.inputs))
        if bolt.kind == "bolt" and is_step and has_results and bolt.id not in steps:
            steps[bolt.id] = bolt
            inputs += [each for each in bolt.inputs if not each.is_side]
    return list(steps.values())
