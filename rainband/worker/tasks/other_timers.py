"""The name of a timer that does not follow event time, in a dead letter. Stored letters name this module."""

from __future__ import annotations

from typing import NamedTuple


class GivenUp(NamedTuple):
    """`part` says which kind of timer it is."""

    part: str
    at: float
    name: object
