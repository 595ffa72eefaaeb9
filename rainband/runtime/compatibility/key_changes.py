"""Finds the steps whose key function a deploy has changed, or the type of whose key field. Pure.

A refactoring may change the function but none of its keys. Only the user can tell, and does so with --keep-state.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from rainband.runtime.compatibility.identity import names_in_key
from rainband.runtime.compatibility.state_meaning import OtherMeaning
from rainband.topology.plan import ComponentPlan, ElementKey

if TYPE_CHECKING:
    from rainband.runtime.compatibility.mapping import StateMapping

WAITING_ROWS = "the key function of '{name}' has changed, but rows that were waiting in it keep their old keys"


def find_other_keys(mapping: StateMapping, old: ComponentPlan, new: ComponentPlan) -> Iterator[OtherMeaning]:
    """Yield what may give `new` other keys than those under which `old` has stored the state that it takes over."""
    if not any(not shared and mapping.state(old.id, name)[0] == new.id for name, shared in old.states.items()):
        return
    keep = f"--keep-state {old.id}"
    if changed := _list_changed_functions(mapping, old, new):
        yield OtherMeaning(
            f"the key function of '{old.id}' has changed, but its state is stored under the old keys",
            f"If it gives the same keys, keep its state with {keep}. Otherwise change it back, or start without its "
            f"state: --drop-state {old.id}",
            is_certain=any(_is_comparable(old, before, now) for before, now in changed),
            may_be_harmless=True,
        )
    for spout, field, kind in _list_unconverted_fields(mapping, new):
        yield OtherMeaning(
            f"'{spout}' no longer converts the field '{field}' to {kind}, but '{old.id}' has stored its state under "
            "such keys",
            f"If the source has them as {kind}, keep its state with {keep}. If they are now text, declare "
            f"{field}: {kind} again, or start without its state: --drop-state {old.id}",
            is_certain=True,
            may_be_harmless=True,
        )


def find_rekeyed_rows(mapping: StateMapping) -> Iterator[tuple[str, str]]:
    """Yield each new bolt without state whose waiting rows another function has keyed, with a notice."""
    for old in mapping.old.components.values():
        new = mapping.new.components.get(mapping.component(old.id))
        if new is None or old.states or mapping.is_confirmed(old.id):
            continue
        if _list_changed_functions(mapping, old, new):
            yield new.id, WAITING_ROWS.format(name=new.id)


def _list_changed_functions(
    mapping: StateMapping, old: ComponentPlan, new: ComponentPlan
) -> list[tuple[ElementKey, ElementKey]]:
    keys = zip(old.keyed_by, new.keyed_by, strict=False)
    return [(before, now) for before, now in keys if is_other_function(before, now, mapping.has_same_bytecode)]


def _is_comparable(old: ComponentPlan, before: ElementKey, now: ElementKey) -> bool:
    """Whether the difference proves an edit. Plans without a basis may describe the same function in another way."""
    return old.basis is not None or bool(before.fingerprint and now.fingerprint)


def _list_unconverted_fields(mapping: StateMapping, bolt: ComponentPlan) -> Iterator[tuple[str, str, str]]:
    """Yield the spout, name and old type of each key field that is no longer converted. See also `converted_keys`."""
    for old in mapping.old.components.values():
        spout = mapping.new.components.get(mapping.component(old.id))
        if spout is None or spout.converts is None or not old.converts:
            continue
        if bolt.id not in mapping.new.downstream(spout.id):
            continue
        emitted = {field for stream in spout.streams.values() for field in stream.fields}
        unconverted = emitted.intersection(old.converts).difference(spout.converts)
        for field in sorted(unconverted.intersection(names_in_key(bolt))):
            yield spout.id, field, old.converts[field]


def is_other_function(before: ElementKey, now: ElementKey, has_same_bytecode: bool) -> bool:
    """Whether a key function is known to have changed. `StateMapping` compares keys that are both fields."""
    if before.field or now.field:
        return not (before.field and now.field)
    if not has_same_bytecode:
        return False
    if before.digest and now.digest:
        return before.digest != now.digest
    if before.fingerprint and now.fingerprint:
        return before.fingerprint != now.fingerprint
    return set(before.mentions) != set(now.mentions)
