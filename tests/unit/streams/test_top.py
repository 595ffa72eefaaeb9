"""`top(n)` ranks its counts in batches, which changes neither its results nor its dead letters."""

import random
from collections import Counter

import pytest

from kit import window_jobs as jobs
from rainband import LocalCluster, Tumbling
from rainband.streams import StreamBuilder, run_stream
from rainband.streams.running.stateful import TopWindow


def expected(keys, n):
    return sorted(Counter(keys).items(), key=lambda pair: (-pair[1], pair[0]))[:n]


@pytest.mark.parametrize("n", [1, 2, 7, 59, 1000])
def test_the_ranking_matches_a_counter(n):
    keys = random.Random(n).choices(range(60), k=200)
    windows = StreamBuilder("top").source(keys, event_time=lambda _: 0).key_by(int).window(Tumbling(60), lateness_s=0)
    assert [list(top) for top in run_stream(windows.top(n))] == [expected(keys, n)]


def test_counts_are_sorted_once_per_n_keys_and_never_more_than_twice_n(monkeypatch):
    def add_and_measure(bolt, tup, execute=TopWindow.execute):
        sizes.append((len(bolt.best), len(bolt._tuples)))
        execute(bolt, tup)

    sizes = []
    monkeypatch.setattr(TopWindow, "execute", add_and_measure)
    source = StreamBuilder("top").source(list(range(100)), event_time=lambda _: 0)
    run_stream(source.key_by(int).window(Tumbling(60), lateness_s=0).top(10))
    assert max(sizes) == (10, 10)
    assert [candidates for _, candidates in sizes].count(0) == 10


def refuse(top):
    raise ValueError("not yet")


KEYS = [*range(8), 5, 5, 7]
ROWS = [*[(key, 1, 0) for key in KEYS], (0, 100, 0)]


def topology(after):
    builder = StreamBuilder("top")
    windows = builder.source(jobs.Rows(ROWS, False)).key_by("key").window(Tumbling(60), lateness_s=0)
    windows.top(5).map(after)
    return builder.create_topology()


@pytest.mark.slow
def test_a_failed_ranking_is_replayed_whole():
    with LocalCluster(virtual_clock=True, record=True, raise_errors=False) as cluster:
        cluster.submit(topology(refuse))
        cluster.advance(20)
        running = cluster.submit(topology(list), replace=True)
        cluster.advance(1)
        running.replay_dead_letters()
        assert [list(row[0]) for row in running.emitted("top")] == [expected(KEYS, 5)]
