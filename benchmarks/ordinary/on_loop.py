"""The job "rolling" as a plain loop with deques, which neither sorts nor saves. Arguments: JOB FOLDER SECONDS"""

import sys
from collections import Counter, defaultdict, deque
from itertools import count
from typing import Any

from jobs import ROLLING, ROWS_PER_S, VALUES, Meter, count_first_rows, keys_and_values


class Recent:
    """The rows of one key that are in range, and their totals."""

    def __init__(self) -> None:
        self.rows: deque[tuple[float, float]] = deque()
        self.lows: deque[tuple[float, float]] = deque()
        self.highs: deque[tuple[float, float]] = deque()
        self.counts: Counter[float] = Counter()
        self.total = 0.0

    def add(self, at: float, value: float, range_s: float) -> dict[str, Any]:
        rows, lows, highs, counts = self.rows, self.lows, self.highs, self.counts
        while rows and rows[0][0] < at - range_s:
            old = rows.popleft()
            self.total -= old[1]
            counts[old[1]] -= 1
            if not counts[old[1]]:
                del counts[old[1]]
            if lows[0] is old:
                lows.popleft()
            if highs[0] is old:
                highs.popleft()
        while lows and lows[-1][1] >= value:
            lows.pop()
        while highs and highs[-1][1] <= value:
            highs.pop()
        row = at, value
        rows.append(row)
        lows.append(row)
        highs.append(row)
        counts[value] += 1
        self.total += value
        n, total = len(rows), self.total
        return {"n": n, "sum": total, "mean": total / n, "min": lows[0][1], "max": highs[0][1], "distinct": len(counts)}


def main(job: str, folder: str, seconds: str) -> None:
    meter = Meter(folder, float(seconds), count_first_rows(job))
    keys, values = keys_and_values(job)
    range_s = ROLLING[job].range_s
    recent: defaultdict[str, Recent] = defaultdict(Recent)
    for n in count():
        if n % 100 == 0:
            meter.note(n)
        row = {"key": keys[n % len(keys)], "value": values[n % VALUES], "at": n / ROWS_PER_S}
        row |= recent[row["key"]].add(row["at"], row["value"], range_s)


if __name__ == "__main__":
    main(*sys.argv[1:4])
