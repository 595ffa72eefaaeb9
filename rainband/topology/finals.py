"""What the engine knows about a stream's aggregate with `final()`.

Each key that has changed since its last final result has a timer for the end of the input. So checkpoints, rescaling
and state on disk treat a result that is still to come like any other timer.
"""

from __future__ import annotations

from sys import float_info
from typing import Final

FINAL: Final = "final"  # the method, an entry of the aggregate's layout, and the name of its timers
UPDATES_ON: Final = "updates on "  # begins a layout entry for each stream of such an aggregate that bypasses final()
AT_END: Final = float_info.max  # only the end of the input moves a watermark past this time
