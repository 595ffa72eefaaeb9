"""Limits how often a connector asks a server again for a schema, a limit or a table definition that it has cached.

A connector never rejects a row by cached knowledge that is stale. It asks again first.
"""

from __future__ import annotations

from datetime import UTC, datetime

FRESH_S = 3.0


class Freshness:
    """The age of what a connector has just learned from a server."""

    def __init__(self) -> None:
        self._learned_at = datetime.now(UTC)

    @property
    def is_stale(self) -> bool:
        """True after a few seconds, or if the clock has been set back."""
        return not 0 <= (datetime.now(UTC) - self._learned_at).total_seconds() < FRESH_S
