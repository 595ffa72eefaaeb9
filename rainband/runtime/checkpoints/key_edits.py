"""The stored form of an edit, which sets or deletes keys of one bolt.

An edit is a blob that a savepoint names, and workers apply it whenever they restore that savepoint. So it counts
exactly once, and its keys are in no record of Nimbus. See `worker/checkpointing/restore/edited_keys.py`.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from rainband.core.migrations.pickles import unpickle
from rainband.errors import StoreError, describe_error
from rainband.state.pickles import dumps


class KeyEdit(NamedTuple):
    """An edit of the keyed state of one component.

    `changes` has the new attributes of each key, or None to delete it. A key of one field is that value.

    With `is_json`, the keys and attributes are JSON values, which get the types of the stored ones.
    """

    component: str
    changes: dict[object, dict[str, Any] | None]
    is_json: bool = False
    missing_ok: bool = False


def encode_edit(edit: KeyEdit) -> bytes:
    return dumps(tuple(edit))


def decode_edit(data: bytes) -> KeyEdit:
    """Unpickle an edit. Raises StoreError."""
    try:
        return KeyEdit(*unpickle(data))
    except Exception as error:  # users' classes may raise anything
        problem = f"a key or value of the edit cannot be loaded: {describe_error(error)}"
        raise StoreError(problem, "Use the classes of the topology's own modules") from None
