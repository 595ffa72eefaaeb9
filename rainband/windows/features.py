"""`Feature`, which describes one aggregate over a trailing range of time."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from rainband.topology.traits.basis import Basis

SECOND = 1_000_000


class Feature(NamedTuple):
    """A `statistic` of the rows of the last `span` microseconds. Without an `operand`, it counts them."""

    statistic: str
    operand: str
    span: int


def list_operands(features: Collection[Feature]) -> tuple[str, ...]:
    """Return the operands that a kept row has, in their order."""
    return tuple(sorted({feature.operand for feature in features} - {""}))


def choose_ttl(features: Collection[Feature]) -> float:
    """Return the `ttl_s` of the records. They are deleted after twice that time, when no row can need them any more.

    A row stays in range for the longest span, and the row that pushes it out may come as long after that.
    """
    return max([feature.span for feature in features]) / SECOND + 1


def describe_features(features: Mapping[str, Feature]) -> Basis:
    """Return what a step keeps for these features. A deploy may change them, if the new ones need no more."""
    return Basis(ranges={name: (feature.operand, feature.span / SECOND) for name, feature in features.items()})
