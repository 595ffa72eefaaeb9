"""Keeps a few wrong dates from making the rest of their batch late. `Backlog` protects the later batches.

In SQL, each row has a watermark of its own. Times are microseconds.
"""

from __future__ import annotations

from typing import Any

import numpy as np

from rainband.sources.wrong_dates import CONFIRMING_ROWS
from rainband.sql.plan import END


def find_wrong_dates(times: Any, before: Any, delay: int) -> Any:
    """Return the places of the rows that would make most of the next CONFIRMING_ROWS late.

    `before` is the highest time before each row, and after the last. A row without a time has -END.
    """
    is_late = times < before[:-1] - delay
    if not is_late.any():
        return ()
    has_time = times > -END
    places = np.arange(len(times))
    following = np.minimum(CONFIRMING_ROWS, len(times) - 1 - places)
    late_so_far = np.cumsum(is_late & has_time)
    precedes_late_rows = 2 * (late_so_far[places + following] - late_so_far) > following
    suspects = places[precedes_late_rows & (times > before[0])]
    # Those rows may be late because of an earlier one, so count what each suspect does by itself.
    padded = np.concatenate([np.where(has_time, times, END), np.full(CONFIRMING_ROWS, END)])
    watermarks = times[suspects] - delay
    made_late = sum(padded[suspects + distance] < watermarks for distance in range(1, CONFIRMING_ROWS + 1))
    return suspects[2 * made_late > following[suspects]]
