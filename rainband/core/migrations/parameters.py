"""Gives the parameters of a SQL script the form that its stored state may have been planned with."""

from __future__ import annotations

import os
from collections.abc import Mapping
from datetime import date
from numbers import Number


def write_as_text(values: Mapping[str, object]) -> dict[str, str] | None:
    """Return the values as 0.18.0 has bound them, or None if it has refused one."""
    if all(isinstance(value, str | Number | date | os.PathLike) for value in values.values()):
        return {name: str(value) for name, value in values.items()}
    return None
