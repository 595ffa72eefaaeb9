"""Adapts a savepoint to an aggregate that gains or loses `final()`, and reports what resuming one gets wrong. Pure.

Such an aggregate has a timer for each key whose final result is still to come: see `topology/finals.py`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any

from rainband.checkpoints.mapping import StateMapping
from rainband.state.keys import TIMERS, PairKey
from rainband.topology.finals import AT_END, FINAL, UPDATES_ON
from rainband.topology.plan import ComponentPlan, Plan
from rainband.topology.streams import DEAD_LETTERS, LATE

if TYPE_CHECKING:
    from rainband.checkpoints.files import SavedRows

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


def find_resumed_finals(mapping: StateMapping) -> Iterator[tuple[str, str]]:
    """Yield each aggregate that resumes with state or a join behind its `final()`, and a notice about that."""
    resumed = {mapping.state(name, state)[0] for name, old in mapping.old.components.items() for state in old.states}
    for name, aggregate in sorted(mapping.new.components.items()):
        if FINAL not in aggregate.layout:
            continue
        stateful = list_stateful_readers(aggregate, mapping.new)
        if stateful and not resumed.isdisjoint([name, *stateful]):
            notice = (
                f"the result of '{stateful[0]}' may be wrong, because it reads final() of '{name}' and the job resumes "
                "from stored state. final() emits each changed key's whole total again, which later state counts as "
                "new, and a join may use an earlier total. For the right result, run the job on its whole input "
                "without stored state, or write it in SQL, which retracts earlier totals"
            )
            yield name, notice


def list_stateful_readers(aggregate: ComponentPlan, plan: Plan) -> list[str]:
    """Return the bolts with state that the results of an aggregate's `final()` reach. Sinks do not count."""
    reached: set[str] = set()
    for name, bolt in plan.components.items():
        streams = {source.stream for source in bolt.inputs if source.component == aggregate.id} - {DEAD_LETTERS, LATE}
        if any(UPDATES_ON + stream not in aggregate.layout for stream in streams):
            reached |= {name, *plan.downstream(name)}
    return sorted(name for name in reached if plan.components[name].states and plan.components[name].sink_key is None)
