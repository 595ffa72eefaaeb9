"""Hides the secrets in settings that are shown to people."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from rainband.errors.passwords import without_passwords

SECRET = re.compile(r"secret|passw|token|credential|private|api_?key", re.IGNORECASE)
MASKED = "••••"


def masked(value: Any) -> Any:
    """The value, without passwords in URLs, and with the values under names such as `password` masked."""
    if isinstance(value, str):
        return without_passwords(value)
    if isinstance(value, Mapping):
        return {name: MASKED if SECRET.search(name) else masked(item) for name, item in value.items()}
    return type(value)(map(masked, value)) if isinstance(value, list | tuple) else value
