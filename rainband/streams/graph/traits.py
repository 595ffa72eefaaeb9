"""The properties that every stream step declares. They decide where its bolt ends, and which results must wait."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto


class Order(Enum):
    """How the results of a step depend on the order of its input. It decides where bolts are split."""

    IGNORED = auto()
    """The order does not matter, or the step sorts its input by event time."""
    UPDATES = auto()
    """The order affects only intermediate updates, as for a running sum. It is irrelevant if they are upserted."""
    NEEDED = auto()
    """The order matters, so a retried element must not be overtaken on its way to the step."""
    STRICT = auto()
    """As NEEDED. Also, the stateless bolts before it get a single task, unless they set `parallelism`."""


class Output(Enum):
    """What a step emits."""

    NOTHING = auto()
    ELEMENTS = auto()
    """Some or all of its input, unchanged."""
    RECORDS = auto()
    """Built-in records that hold the key and input elements, and so are serializable."""
    KEYED_VALUES = auto()
    """Built-in records that hold the key and a value that may not be serializable."""
    ANYTHING = auto()
    """Other values, such as the results of a user's function. They may have lost the key."""


@dataclass(frozen=True)
class Traits:
    """The properties of one kind of step. A wrong `order` or `output` can reorder results, so they have no default.

    Changing them for an existing step can add or remove bolts of running topologies.
    """

    order: Order
    output: Output
    has_own_bolt: bool = False
    """Whether it starts a bolt that has its name, although it has no state."""
    is_branch: bool = False
    """Whether it is a `branch` or one of its two sides, whose elements are dropped if nothing reads them."""
    keeps_key: bool = False
    """Whether its results count as having the key of its input, as `Output.ELEMENTS` do."""


MAPS = Traits(Order.IGNORED, Output.ANYTHING)
PASSES_ON = Traits(Order.IGNORED, Output.ELEMENTS)
BRANCHES = Traits(Order.IGNORED, Output.ELEMENTS, is_branch=True)
CONSUMES = Traits(Order.IGNORED, Output.NOTHING, has_own_bolt=True)
