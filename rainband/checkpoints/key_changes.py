"""Finds the steps whose key function a deploy has changed. Pure.

That is only a warning, because a refactoring may change the function but none of its keys.
"""

from __future__ import annotations

from collections.abc import Iterator

from rainband.checkpoints.mapping import StateMapping
from rainband.topology.plan import ElementKey

MIXED_STATE = (
    "the key function of '{name}' has changed, but its state is still stored under the old keys, so the state of "
    "different keys may get mixed. If the keys now differ, deploy with --drop-state {old}"
)
WAITING_ROWS = "the key function of '{name}' has changed, but rows that were waiting in it keep their old keys"


def find_key_changes(mapping: StateMapping, has_waiting_rows: bool = False) -> Iterator[tuple[str, str]]:
    """Yield each new component that takes over data which another function has keyed, with a notice."""
    has_same_bytecode = mapping.old.python.split(".")[:2] == mapping.new.python.split(".")[:2]
    for old in mapping.old.components.values():
        new = mapping.new.components.get(mapping.component(old.id))
        is_confirmed = mapping.renamed.get((old.id, "")) == (old.id, "")
        if new is None or is_confirmed:
            continue
        keys = zip(old.keyed_by, new.keyed_by, strict=False)
        if not any(is_other_function(before, now, has_same_bytecode) for before, now in keys):
            continue
        if any(not shared and mapping.state(old.id, name)[0] == new.id for name, shared in old.states.items()):
            yield new.id, MIXED_STATE.format(name=new.id, old=old.id)
        elif has_waiting_rows and not old.states:
            yield new.id, WAITING_ROWS.format(name=new.id)


def is_other_function(before: ElementKey, now: ElementKey, has_same_bytecode: bool) -> bool:
    """Whether a key function is known to have changed. `StateMapping` compares keys that are both fields."""
    if before.field or now.field:
        return not (before.field and now.field)
    if not has_same_bytecode:
        return False
    if before.fingerprint and now.fingerprint:
        return before.fingerprint != now.fingerprint
    return set(before.mentions) != set(now.mentions)
