"""Finds the changes that a stored watermark or stored timers may not fit. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from rainband.runtime.compatibility.state_meaning import UNKNOWN, OtherMeaning
from rainband.topology.plan import ComponentPlan
from rainband.topology.rules.succession import find_held_bolts, is_history, list_histories

if TYPE_CHECKING:
    from rainband.runtime.compatibility.mapping import StateMapping


def find_uncalled_timers(old: ComponentPlan, new: ComponentPlan) -> Iterator[OtherMeaning]:
    """Yield each timer callback that a bolt has lost."""
    for callback in (old.basis or UNKNOWN).timers:
        if new.basis is not None and callback not in new.basis.timers:
            yield OtherMeaning(
                f"'{old.id}' no longer has {callback}, so its pending timers would never fire",
                f"If its state does not wait for them, use --keep-state {old.id}. Otherwise keep that "
                f"method until they have fired, or start without its state: --drop-state {old.id}",
                is_certain=True,
                may_be_harmless=True,
            )


def find_other_time(mapping: StateMapping, old: ComponentPlan, new: ComponentPlan) -> Iterator[OtherMeaning]:
    """Yield the changes to a spout after which rows may be older than the watermark that a bolt keeps."""
    yield from _find_other_field(mapping, old, new)
    yield from _find_late_history(mapping, old, new)


def _find_late_history(mapping: StateMapping, old: ComponentPlan, new: ComponentPlan) -> Iterator[OtherMeaning]:
    """Yield the change if a spout that has already run gets a history, which a bolt would read behind its watermark."""
    continued = {mapping.component(name) for name in mapping.old.components}
    added = [name for name in list_histories(mapping.new, new.id) if name not in continued]
    added = [name for name in added if is_history(mapping.new, name) and mapping.new.components[name].dated]
    passed = [name for name in find_held_bolts(mapping.new, new.id) if name in continued] if added else []
    if passed:
        yield OtherMeaning(
            f"'{new.id}' now comes after '{added[0]}', but '{passed[0]}' keeps its watermark, so those rows "
            "would be late",
            f"Submit it under another name, so that it reads '{added[0]}' first. If that has only rows after the "
            f"watermark, use --keep-state {old.id}",
            is_certain=True,
            may_be_harmless=True,
        )


def _find_other_field(mapping: StateMapping, old: ComponentPlan, new: ComponentPlan) -> Iterator[OtherMeaning]:
    """Yield the change if the times of a spout's rows get another meaning, while a bolt keeps its watermark."""
    before = (old.basis or UNKNOWN).time
    now = new.basis or UNKNOWN
    if not now.time or not set(before).isdisjoint(now.time):
        return
    if old.dated and not _has_both_times(old, new):
        return
    continued = {mapping.component(name) for name in mapping.old.components}
    readers = [mapping.new.components[name] for name in sorted(mapping.new.downstream(new.id))]
    readers = [bolt for bolt in readers if bolt.id in continued or bolt.is_sql]  # a table's position has its watermark
    waiting = [bolt for bolt in readers if bolt.waits and bolt.may_get_late_rows and bolt.states]
    if waiting:
        was = ", ".join(map(repr, before)) or "that of arrival"
        yield OtherMeaning(
            f"the time of '{old.id}' was {was}, but is now {', '.join(map(repr, now.time))}. '{waiting[0].id}' keeps "
            "its watermark, so if the new times are earlier, rows will be late",
            f"If they are not, use --keep-state {old.id}. Otherwise change it back, or start over with "
            "--drop-state '*'",
            is_certain=True,
            may_be_harmless=True,
        )


def _has_both_times(old: ComponentPlan, new: ComponentPlan) -> bool:
    """Whether a version of a spout has both the old and the new field of the time, so that this is no rename."""
    if not (old.basis and old.basis.time and new.basis):
        return False
    times = {*old.basis.time, *new.basis.time}
    return times <= _list_fields(old) or times <= _list_fields(new)


def _list_fields(spout: ComponentPlan) -> set[str]:
    return {*(spout.basis or UNKNOWN).among, *[field for stream in spout.streams.values() for field in stream.fields]}
