"""Decides how many calls a task may make in one turn."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from mypy_extensions import i64

from rainband.topology.tuples import Tuple

SLOW_CALL_S: Final = 0.1
TURN_S: Final = 0.004
TURN_MAX: Final = 4096  # more than a pass brings, so that no inbox grows while its task is fast
PIECES: Final = 8
PIECE_MAX: Final = 512  # calls of a bolt in one piece of a turn
CALLS_PER_LOOK: Final = 16  # at the clock, where tuples can time out, because quick calls may suddenly become slow
OnError = Callable[[int, BaseException, "Tuple | None"], None]
OnFailedTry = Callable[[int, BaseException, "Tuple | None", bool, bool], None]  # ..., is_first, is_last


def adapted_budget(budget: i64, calls: i64, spent: float) -> i64:
    """How many calls the next turn may make, after one with `calls` calls that took `spent` seconds."""
    if spent > TURN_S:
        fitting: i64 = int(TURN_S * int(calls) / spent)
        return max(1, min(budget // 2, fitting))
    if spent < TURN_S / 2 and calls == budget and budget < TURN_MAX:
        return budget * 2
    return budget
