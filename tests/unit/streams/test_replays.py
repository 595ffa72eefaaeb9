"""A function that fails after a keyed step loses nothing, also if the key gets more elements before the replay."""

from types import SimpleNamespace

import pytest

from rainband import Last, LocalCluster, Sessions, Sliding, Tumbling
from rainband.patterns import Pattern
from rainband.sources import PushSource
from rainband.streams import StreamBuilder

WORLD = SimpleNamespace()


def deliver(result):
    if WORLD.is_broken:
        raise KeyError("no price")
    WORLD.delivered.append(repr(result))


def add(total, row):
    return total + row["cents"]


STEPS = {
    "debounce": lambda rows: rows.debounce(1).values(),
    "panes": lambda rows: rows.window(Sliding(20, every_s=10), 0).sum("cents"),
    "runs": lambda rows: rows.window(Sliding(20, every_s=10), 0).aggregate(0, add, int.__add__),
    "collect": lambda rows: rows.window(Tumbling(10), 0).collect(),
    "sessions": lambda rows: rows.window(Sessions(gap_s=10), 0).count(),
    "last": lambda rows: rows.window(Last(1)).collect(),
    "top": lambda rows: rows.window(Tumbling(10), 0).top(1),
    "left_join": lambda rows: rows.left_join(rows, (1, 2), 0),
    "asof_join": lambda rows: rows.asof_join(rows, 0),
    "match": lambda rows: rows.match(Pattern("any", bool).without(lambda row: False), 10, 0),
}


def delivered_by(step, is_broken):
    vars(WORLD).update(is_broken=is_broken, delivered=[])
    source = PushSource(event_time="at")
    builder = StreamBuilder("carts", {"topology.spout.wait.ms": 200})
    step(builder.source(source).key_by("cart")).map(deliver, gives_up_on=(KeyError,))
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        for at in (0, 100):
            source.put({"cart": "ann", "cents": at + 1, "at": at})
            cluster.advance(2)
        assert bool(running.dead_letters().kept) == is_broken
        WORLD.is_broken = False
        source.put({"cart": "ann", "cents": 7, "at": 101.5})
        cluster.advance(0.5)
        running.replay_dead_letters(force=True)
        source.end()
        running.wait_drained(30)
        assert running.dead_letters().kept == 0
    return sorted(WORLD.delivered)


@pytest.mark.slow
@pytest.mark.parametrize("name", STEPS)
def test_a_replay_gives_the_results_of_a_run_without_failures(name):
    assert delivered_by(STEPS[name], is_broken=True) == delivered_by(STEPS[name], is_broken=False)
