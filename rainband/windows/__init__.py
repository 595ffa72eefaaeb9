"""Event-time windows, built on stateful bolts.

`kinds` decides which windows a tuple belongs to. `operator` keeps a record for each window, and closes it at its end.
"""

from rainband.windows.bolt import WindowedBolt
from rainband.windows.kinds import (
    Aligned,
    Days,
    Last,
    Months,
    Sessions,
    Sliding,
    Tumbling,
    Weeks,
    Window,
    before,
    describe,
)
from rainband.windows.operator import WindowOperator

__all__ = [
    "Aligned", "Days", "Last", "Months", "Sessions", "Sliding", "Tumbling", "Weeks", "Window", "WindowOperator",
    "WindowedBolt", "before", "describe",
]  # fmt: skip
