"""Corrects the totals that an earlier Nimbus has saved. Pure."""

from __future__ import annotations

from typing import Any


def upgrade_totals(totals: dict[str, Any]) -> dict[str, Any]:
    """Change them in place, and return them."""
    for task in totals["tasks"]:
        task.pop("awaits_end", None)  # up to 0.6.0, this flag was summed, and stored as a number
    return totals
