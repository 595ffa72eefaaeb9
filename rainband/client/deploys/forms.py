"""Chooses the form of a topology that can take over a saved state. Only a topology with SQL has several.

Its queries can be planned with the types that were inferred when the job began, or as an earlier release did.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress

from rainband.client.savepoints import Adjustments
from rainband.errors import Refused
from rainband.records.checkpoints import Checkpoint
from rainband.runtime.compatibility.identity import difference
from rainband.runtime.compatibility.mapping import StateMapping
from rainband.topology.declared import TypesBySpout
from rainband.topology.graph import Topology
from rainband.topology.kept_types import read_inferred_types, with_kept_types


def fitting_form(topology: Topology, find: Callable[[], Checkpoint | None], adjustments: Adjustments) -> Topology:
    """Return the first form that can take the state that `find` returns. If none can, that is the preferred one."""
    if not topology._has_other_forms() or (savepoint := find()) is None:
        return topology
    tried = []
    with suppress(Refused):  # the deploy reports wrong names
        savepoint = adjustments.apply(savepoint)
        for form in _list_forms(topology, StateMapping(savepoint, topology.plan)):
            tried.append(form)
            with suppress(Refused):
                StateMapping(savepoint, form.plan).check()
                return form
    return tried[0] if tried else topology


def _list_forms(topology: Topology, mapping: StateMapping) -> Iterator[Topology]:
    for kept in _list_choices_of_types(mapping):
        if (form := with_kept_types(topology, kept)) is not None:
            yield form
            if (earlier := form._earlier_form()) is not None:
                yield earlier


def _list_choices_of_types(mapping: StateMapping) -> list[TypesBySpout]:
    """Return the earlier types to keep, best first.

    A source that continues with the same files keeps its types. One that reads other files, or starts again, keeps
    them only if the state needs that.
    """
    continuing, all_earlier = {}, {}
    for name, old in mapping.old.components.items():
        new = mapping.new.components.get(mapping.component(name) or name)
        if new is None or old.kind != "spout" or read_inferred_types(new) in ({}, read_inferred_types(old)):
            continue
        all_earlier[new.id] = read_inferred_types(old)
        if mapping.old.has_state and mapping.component(name) and not difference(old, new):
            continuing[new.id] = all_earlier[new.id]
    choices: list[TypesBySpout] = [continuing, all_earlier, {}]
    return [kept for at, kept in enumerate(choices) if kept not in choices[:at]]
