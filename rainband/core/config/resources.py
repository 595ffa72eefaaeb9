"""Amounts of resources by name: `cpu` in cores, `memory_mb`, and whatever else users count, such as `gpu`."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import TypeGuard

CPU, MEMORY, GPU = "cpu", "memory_mb", "gpu"
ASKED, REQUIRED, OFFERED = "topology.component.resources", "topology.resources.required", "supervisor.resources"
NAME = re.compile(r"[A-Za-z][A-Za-z0-9_./-]{0,62}")
AMOUNT_MAX = 1e15
DIGITS = 6  # sums are rounded, so that ten times 0.1 fit into 1

Amounts = Mapping[str, float]


def are_amounts(value: object) -> TypeGuard[Amounts]:
    return isinstance(value, Mapping) and all(
        isinstance(name, str) and NAME.fullmatch(name) and is_amount(amount) for name, amount in value.items()
    )


def is_amount(value: object) -> TypeGuard[float]:
    return isinstance(value, int | float) and not isinstance(value, bool) and 0 <= value <= AMOUNT_MAX


def total(parts: Iterable[Amounts]) -> dict[str, float]:
    found: dict[str, float] = {}
    for part in parts:
        for name, amount in part.items():
            found[name] = round(found.get(name, 0.0) + amount, DIGITS)
    return found


def without(have: Amounts, used: Amounts) -> dict[str, float]:
    return {name: max(0.0, round(amount - used.get(name, 0.0), DIGITS)) for name, amount in have.items()}


def covers(have: Amounts, need: Amounts) -> bool:
    return all(have.get(name, 0.0) >= amount for name, amount in need.items())


def amount_text(amount: float) -> str:
    return f"{amount:.{DIGITS}f}".rstrip("0").rstrip(".")


def amounts_text(amounts: Amounts) -> str:
    """Such as 'cpu=0.5, gpu=1'."""
    return ", ".join(f"{name}={amount_text(amount)}" for name, amount in sorted(amounts.items()))
