"""The bolt that runs `match`."""

from __future__ import annotations

from typing import Any

from rainband import Tuple
from rainband.patterns import Match, PatternBolt
from rainband.streams.running.bolts import Steps


class Matching(Steps, PatternBolt):
    always_needs_watermark = True

    def functions(self) -> list[Any]:
        return [condition for step in self.pattern.steps for condition in (step.condition, *step.forbidden)]

    def element_of(self, tup: Tuple) -> Any:
        return self.chain.read_shared(tup)  # the operator has copied it

    def match(self, match: Match[Any, Any]) -> None:
        self.chain.push(match)
