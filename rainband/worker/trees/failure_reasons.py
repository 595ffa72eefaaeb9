"""The reasons why a tree can fail."""

from __future__ import annotations

from typing import Final

FAILED: Final = 0
TIMED_OUT: Final = 1
LOST: Final = 2
DEAD_LETTERED: Final = 3  # by a bolt or sink in a stateful topology, so the spout must not replay the row
