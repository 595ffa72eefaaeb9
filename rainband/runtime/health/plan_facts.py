"""What the plan of a topology says about its components, as far as verdicts and advice depend on it. Pure."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

FindRefusal = Callable[[int | None, Mapping[str, int]], str]
"""Returns why Nimbus would refuse a rebalance to these workers and executors, or ''."""


@dataclass(frozen=True, slots=True)
class DivisionTerms:
    """What `rebalance -p N` would do: the `gains` are new numbers of tasks, and the `risks` say why others keep one."""

    gains: Mapping[str, int] = field(default_factory=dict)
    risks: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class SourceTerms:
    """The `source` with whose `tasks` a step can scale in order, once the `steps` have parallelism="source".

    There is no source if the step comes after state.
    """

    source: str = ""
    tasks: int = 0
    steps: tuple[str, ...] = ()
    may_reorder: bool = True  # False if it may pass early results to a sink, where more tasks are refused
    follower: str = ""  # the step, if it follows its input because their tasks match. Then `source` may be a bolt
    spreading: str = ""  # how to stop that step from following


@dataclass(frozen=True, slots=True)
class ComponentTerms:
    """`below` are the components that its tuples can reach. It `waits` if it has windows, timers or ordered input.

    It `divides` if more tasks are allowed and would share its work. `batch_s` is how long it may wait for a full batch.
    """

    below: frozenset[str] = frozenset()
    is_sink: bool = False
    is_step: bool = False  # of a stream, so its options are arguments and not attributes of a class
    waits: bool = False
    combines: bool = False  # its senders combine the rows of each key
    divides: bool = True
    most_tasks: int = sys.maxsize  # that a rebalance accepts
    batch_s: float = 0.0
    shuffles_to: tuple[str, ...] = ()
    in_order: SourceTerms | None = None  # if more tasks of its own would lose the order of its rows
    tolerance: float = 0.0  # topology.health.tolerance.percent, as a fraction
    stores_letters: bool = True  # False if a bolt subscribes to its dead letters


@dataclass(frozen=True, slots=True)
class Terms:
    """`timeout_s` is topology.message.timeout.secs. With `times_out`, a row that takes longer fails."""

    components: Mapping[str, ComponentTerms] = field(default_factory=dict)
    timeout_s: float = 30.0
    times_out: bool = True
    has_state: bool = False
    checkpoint_interval_s: float = 1.0
    find_refusal: FindRefusal | None = None
    replays_failed_rows: bool = False  # every spout does, without the user's code
    bolts_at_risk: frozenset[str] = frozenset()  # the rows that wait in them are lost if this local run ends
    divide: Callable[[int], DivisionTerms] = lambda count: DivisionTerms()
    repeating_functions: Mapping[str, str] = field(default_factory=dict)  # of 0.19.0, and the bolts that count twice

    def of(self, component: str) -> ComponentTerms:
        return self.components.get(component) or ComponentTerms()


USUAL_TERMS = Terms()
