"""`CallLimits`: the `rate=` and `cost=` of a component. Pure."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from math import inf
from numbers import Real
from typing import Any

from rainband.errors import InvalidTopology

Rate = float | Sequence[float]
Cost = Callable[[Any], Any]


@dataclass(frozen=True)
class CallLimits:
    """How much all tasks of a component may use per second. A call uses what `cost` returns for it, or else 1.

    For several limits, such as requests and tokens, `rate` has a number for each, and so has the result of `cost`.
    """

    rate: tuple[float, ...]
    cost: Cost | None = None

    @classmethod
    def of(cls, who: str, rate: Any, cost: Any) -> CallLimits | None:
        """None if neither is given. Raises InvalidTopology."""
        if rate is None and cost is None:
            return None
        if rate is None:
            raise InvalidTopology(f"{who} was given cost= without rate=", "Pass the budget per second as rate=")
        rates = _numbers(rate)
        if not rates or not all(rates):
            raise InvalidTopology(f"{who} was given rate={rate!r:.80}", "Pass calls per second, such as 500 / 60")
        if not callable(cost) and (cost is not None or len(rates) > 1):
            fix = "Pass a function that returns a number for each rate, given the argument of a call"
            raise InvalidTopology(f"{who} was given cost={cost!r:.80}", fix)
        return cls(rates, cost)

    def seconds(self, argument: Any) -> float:
        """For how long a call with this argument uses up the tightest limit. Raises ValueError for a wrong cost."""
        cost = 1 if self.cost is None else self.cost(argument)
        costs = _numbers(cost)
        if len(costs) != len(self.rate):
            raise ValueError(f"cost returned {cost!r:.80}, but must return a number of at least 0 for each rate")
        return max([used / rate for used, rate in zip(costs, self.rate, strict=True)])


def _numbers(given: Any) -> tuple[float, ...]:
    """One number or several, none below 0. Anything else gives ()."""
    values: Sequence[Any] = given if isinstance(given, list | tuple) else [given]
    are_good = all(isinstance(one, Real) and type(one).__name__ != "bool" and 0 <= float(one) < inf for one in values)
    return tuple(map(float, values)) if are_good else ()


def limits_of(bolt: object) -> CallLimits | None:
    """They are kept under a name of their own, because `rate` and `cost` are common names in users' bolts."""
    limits: CallLimits | None = getattr(bolt, "__dict__", {}).get("__limits__")
    return limits
