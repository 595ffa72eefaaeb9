"""Tells an optional field of whole records from a misspelled one. Pure.

To one task, both look the same. So each task counts the records that have the field, and a run that ends adds that up.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from rainband.errors import UnknownField, did_you_mean

COUNTER_PREFIX = "records with "


def name_counter(field: str) -> str:
    """Return the name of the metric that counts the records with a `field` that the first records lacked."""
    return f"{COUNTER_PREFIX}{field!r:.60}"


def describe_lacking_field(field: str, first_fields: Sequence[str]) -> str:
    """Return the notice for a task's first record without a `field` that the first records lacked too."""
    fix = did_you_mean(field, first_fields) or "To declare it as optional, pass of= to the source"
    return f"the first records have no field '{field}', so it is None in each record that lacks it. {fix}"


def check_optional_fields(counts_by_component: Mapping[str, Any]) -> None:
    """Raises UnknownField if steps have aggregated a field that none of their records had."""
    totals: Counter[str] = Counter()
    for counts in counts_by_component.values():
        totals.update(counts.counters)
    for step, counts in sorted(counts_by_component.items()):
        for name in counts.counters:
            if name.startswith(COUNTER_PREFIX) and not totals[name]:
                raise UnknownField(
                    f"no record that reached '{step}' had the field {name.removeprefix(COUNTER_PREFIX)}",
                    "Correct its name. If it is optional, pass of= to the source, with a default for that field",
                )
