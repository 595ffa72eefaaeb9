"""The values that `rolling` keeps, and that "distinct" tells apart."""

from __future__ import annotations

from decimal import Decimal
from enum import Enum
from typing import Any

from rainband.errors.bad_values import bad_value
from rainband.state.copying.values import is_scalar


def as_operand(value: Any) -> Any:
    """Return a value in a plain form, which never changes and depends on no class of the user's. Raises BadValue."""
    if is_scalar(value) and not (type(value) is Decimal and value.is_snan()):
        return value
    if isinstance(value, Enum):
        return as_operand(value.value)
    if isinstance(value, tuple):
        return tuple([as_operand(item) for item in value])
    if type(value).__module__ == "numpy" and value.shape == ():
        return as_operand(value.item())
    raise bad_value(TypeError(f"cannot aggregate {value!r:.60}: convert it to a number, a text or a tuple"))
