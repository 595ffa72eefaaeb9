"""Adapts a savepoint to an aggregate that gains or loses `final()`, and refuses to repeat its totals. Pure.

Such an aggregate has a timer for each key whose final result is still to come: see
`topology/traits/final_aggregates.py`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any

from rainband.runtime.compatibility.mapping import StateMapping
from rainband.state.keys import TIMERS, PairKey
from rainband.topology.checks.schedule_problems import WITHOUT_FINAL, list_stateful_readers
from rainband.topology.traits.final_aggregates import AT_END, FINAL

if TYPE_CHECKING:
    from rainband.runtime.checkpoints.files import SavedRows

TOTALS = "value"  # the state of a running aggregate


def find_changed_finals(mapping: StateMapping) -> set[str]:
    """The new plan's components that gain or lose `final()`, or that have it and no longer continue their totals."""
    changed = set()
    had_final = {name for name, old in mapping.old.components.items() if FINAL in old.layout}
    has_final = {name for name, new in mapping.new.components.items() if FINAL in new.layout}
    for name, old in mapping.old.components.items():
        successor = mapping.component(name)
        heir = mapping.state(name, TOTALS)[0] if TOTALS in old.states else ""
        if name in had_final and successor in has_final and heir == successor:
            continue
        if successor and (name in had_final or successor in has_final):
            changed.add(successor)
        if heir in has_final:
            changed.add(heir)
    return changed


def reset_final_timers(records: Iterable[SavedRows], mapping: StateMapping) -> Iterator[SavedRows]:
    """Drop the timers of those components from converted records. With `final()`, each total gets a new one."""
    changed = find_changed_finals(mapping)
    for task, table, rows in records:
        name = mapping.new.component_of[task]
        if name not in changed or table != TIMERS:
            yield task, table, rows
        if name in changed and table == TOTALS and FINAL in mapping.new.components[name].layout:
            yield task, TIMERS, list(map(timer_for, rows))


def timer_for(total: tuple[Any, ...]) -> tuple[Any, ...]:
    """The saved timer for a saved total. A row that has only a key records a deletion, in both tables."""
    key = tuple(total[0]) if type(total[0]) is PairKey else total[0]
    return ((key, FINAL), AT_END) if len(total) > 1 else ((key, FINAL),)


def find_removed_finals(mapping: StateMapping) -> Iterator[str]:
    """Yield a notice for each aggregate that keeps its totals, but loses `final()`."""
    for name, old in sorted(mapping.old.components.items()):
        heir = mapping.new.components.get(mapping.state(name, TOTALS)[0])
        if FINAL in old.layout and heir is not None and FINAL not in heir.layout:
            yield (
                f"'{heir.id}' no longer has final(). Its totals are kept, but one that has not been emitted yet "
                "appears only when its key next changes. To get them all, let the input end before you deploy"
            )


def find_repeated_finals(mapping: StateMapping, has_ended_input: Callable[[str], bool]) -> Iterator[tuple[str, str]]:
    """Yield a problem and its fix for each `final()` that has emitted totals, which state would now get again."""
    for name, old in sorted(mapping.old.components.items()):
        aggregate = mapping.new.components.get(mapping.component(name))
        if aggregate is None or FINAL not in old.layout or FINAL not in aggregate.layout or mapping.is_confirmed(name):
            continue
        readers = [reader for reader in list_stateful_readers(old, mapping.old) if mapping.keeps_state(reader)]
        if readers and has_ended_input(aggregate.id):
            yield (
                f"'{readers[0]}' has already got the final() totals of '{name}', and would count them again",
                f"{WITHOUT_FINAL}: --drop-state '*'. If no key gets more rows, {mapping.advise_keeping(name)}",
            )
