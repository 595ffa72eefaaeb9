"""Plain loops that give the right results. A model takes the rows of the inputs `a`, `b` and `c`."""

from collections import Counter, defaultdict
from itertools import pairwise
from operator import attrgetter

from kit.any_clock.inputs import WITHIN_S


def by_key(rows):
    groups = defaultdict(list)
    for row in sorted(rows, key=attrgetter("t")):
        groups[row.k].append(row)
    return groups


def looked_up(rows, table):
    return [(row.n, table.get(row.k)) for row in rows]


def newest(rows):
    return {row.k: row.n for row in rows}


def totals(rows):
    return {key: sum(row.n for row in group) for key, group in by_key(rows).items()}


def model_latest(a, b, c):
    return looked_up(a, newest(b))


def model_asof(a, b, c):
    table = by_key(b)
    return [(row.n, max([entry.n for entry in table[row.k] if entry.t <= row.t], default=None)) for row in a]


def model_left_join(a, b, c):
    table = by_key(b)
    partners = [[other.n for other in table[row.k] if WITHIN_S[0] <= other.t - row.t <= WITHIN_S[1]] for row in a]
    return [(row.n, n) for row, numbers in zip(a, partners, strict=True) for n in numbers or [None]]


def model_join(a, b, c):
    return [pair for pair in model_left_join(a, b, c) if pair[1] is not None]


def model_outer_join(a, b, c):
    pairs = model_left_join(a, b, c)
    matched = {n for _, n in pairs}
    return pairs + [(None, row.n) for row in b if row.n not in matched]


def count_windows(rows, size_s, every_s):
    starts = [(row.k, int(row.t // every_s * every_s) - back) for row in rows for back in range(0, size_s, every_s)]
    return [(key, start, count) for (key, start), count in Counter(starts).items()]


def model_sessions(a, b, c):
    sessions = []
    for key, rows in by_key(a + b).items():
        for before, row in zip([None, *rows], rows, strict=False):
            if before is None or row.t >= before.t + 30.1:
                sessions.append([key, int(row.t), 0])
            sessions[-1][2] += 1
    return sessions


def model_silences(a, b, c):
    ends = [(key, [row.t for row in rows] + [float("inf")]) for key, rows in by_key(a + b).items()]
    return [(key, at + 20.1) for key, times in ends for at, following in pairwise(times) if following > at + 20.1]


def model_totals(a, b, c):
    return looked_up(a, totals(b))


def model_last_window(a, b, c):
    return looked_up(a, {key: count for key, _, count in sorted(count_windows(b, 60, 60))})


def model_joined_windows(a, b, c):
    right = {(key, start): count for key, start, count in count_windows(b, 60, 60)}
    return [
        (key, start, count, right[key, start])
        for key, start, count in count_windows(a, 60, 60)
        if (key, start) in right
    ]
