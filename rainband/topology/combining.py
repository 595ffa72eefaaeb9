"""`Combiner`, with which a StatefulBolt lets its senders combine the rows of each key."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, ClassVar, Literal

from rainband.topology.components import StatefulBolt
from rainband.topology.streams import KEY_FIELDS
from rainband.topology.tuples import Tuple


@dataclass(frozen=True)
class Combiner:
    """Declares how a StatefulBolt's input is pre-aggregated before the shuffle. Return it from `__combiner__(self)`.

    `rainband.aggregates` is built on it. Upstream tasks pre-aggregate the rows for each key into one partial result.
    `receive(partial)` is then called instead of `execute`, with the key and the latest event time of those rows. Rows
    that cannot be pre-aggregated still reach `execute`.

    Every `kind` except "custom" reads the numbers in `field`. Its partial result is a number or, for "mean", the sum
    and the count. The partial result for "custom" is `add(... add(start(), first) ..., last)`, computed in the sender's
    worker. Inputs that lack `field` are not pre-aggregated. If you pass `span(time)`, which returns the start and end
    of the period that contains a time, only rows from the same period are combined.

    For "count" and "sum", `total` may name a `State(None)`. This declares that `receive` does nothing but add the
    number to that state and emit the key fields and the new total, which lets the engine do so itself, faster, where
    possible.
    """

    KEY_FIELDS: ClassVar[str] = KEY_FIELDS
    """A placeholder for the bolt's grouping fields, for use as the first of its `outputs`."""

    kind: Literal["count", "sum", "min", "max", "mean", "custom"]
    receive: Callable[[Any], object]
    field: str = ""
    start: Callable[[], Any] | None = None
    add: Callable[[Any, Tuple], Any] | None = None
    span: Callable[[float], tuple[float, float]] | None = None
    total: str = ""


def combiner_of(component: object) -> Combiner | None:
    """The Combiner of a component, if it has one. The functions of a bolt that blocks must not run in its senders."""
    make = getattr(component, "__combiner__", None)
    return make() if make is not None and isinstance(component, StatefulBolt) and not component.blocking else None
