"""Streams with joins, windows and state in event time."""

from collections import Counter
from itertools import pairwise
from operator import attrgetter

from kit.any_clock.inputs import WITHIN_S, Job, first_item, numbers, window_count
from kit.any_clock.models import (
    by_key,
    count_windows,
    model_join,
    model_joined_windows,
    model_left_join,
    model_sessions,
    model_silences,
    totals,
)
from rainband import Sessions, Sliding, Tumbling
from rainband.patterns import Pattern


def count_in(run, kind):
    return run.both().window(kind, lateness_s=0).count(parallelism=run.workers).map(window_count)


def interval_join(run, method):
    join = getattr(run.keyed("a", True), method)
    return join(run.keyed("b", True), within_s=WITHIN_S, lateness_s=0, parallelism=run.workers)


def join_windows(run):
    a, b = [run.keyed(name, True).window(Tumbling(60), lateness_s=0).count(name=f"count-{name}") for name in "ab"]
    pairs = a.key_by(attrgetter("key")).join(b.key_by(attrgetter("key")), within_s=(0, 0), lateness_s=0)
    return pairs.map(lambda pair: (*window_count(pair.left), pair.right.value))


def join_finals(run):
    a, b = [run.keyed(name).sum("n", name=f"sum-{name}").final().key_by(first_item) for name in "ab"]
    return a.latest_join(b, name="join").map(lambda pair: (*pair.left, pair.right and pair.right[1]))


def is_any(row):
    return True


JOBS = {
    "join": Job(lambda run: interval_join(run, "join").map(numbers), model_join),
    "left_join": Job(lambda run: interval_join(run, "left_join").map(numbers), model_left_join),
    "tumbling": Job(lambda run: count_in(run, Tumbling(60)), lambda a, b, c: count_windows(a + b, 60, 60)),
    "sliding": Job(lambda run: count_in(run, Sliding(60, every_s=20)), lambda a, b, c: count_windows(a + b, 60, 20)),
    "sessions": Job(lambda run: count_in(run, Sessions(30.1)), model_sessions),
    "windows_joined": Job(join_windows, model_joined_windows),
    "final": Job(
        lambda run: run.both().sum("n", parallelism=run.workers).final(), lambda a, b, c: totals(a + b).items()
    ),
    "finals_joined": Job(
        join_finals, lambda a, b, c: [(key, total, totals(b).get(key)) for key, total in totals(a).items()]
    ),
    "final_of_a_join": Job(
        lambda run: interval_join(run, "left_join").key_by(lambda pair: pair.right is None).count().final(),
        lambda a, b, c: Counter((n is None for _, n in model_left_join(a, b, c))).items(),
    ),
    "sorted_state": Job(
        lambda run: run.both().map_with_state(lambda before, row: (row.t, (before, row.t)), lateness_s=0),
        lambda a, b, c: [
            pair for rows in by_key(a + b).values() for pair in pairwise([None, *[row.t for row in rows]])
        ],
    ),
    "pattern": Job(
        lambda run: run.both().match(Pattern("last", is_any).without(is_any), 20.1, 0).map(attrgetter("key", "end")),
        model_silences,
    ),
}
