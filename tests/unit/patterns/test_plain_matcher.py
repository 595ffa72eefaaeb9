"""Patterns give what a plain matcher finds in the sorted input, whatever the disorder, and although a worker dies."""

import os
from collections import Counter
from math import inf
from random import Random

import pytest

from rainband import ListState, LocalCluster, StatefulBolt
from rainband.patterns import Pattern, attempts, bundles, operator
from rainband.streams import StreamBuilder, run_stream
from rainband.windows import Tumbling

LATENESS_S = 4


def end_of_attempt(steps, events, start, within_s):
    """Follows one attempt. If it matches, returns when, as (time, index of the event), and its elements.

    A step is (kinds, least, most, is_strict, forbidden kinds), and an event (number, key, kind, time).
    """
    taken = [[events[start]]] + [[] for _ in steps[1:]]
    place, deadline = 0, events[start][3] + within_s

    def is_full():
        return all(len(found) >= step[1] for found, step in zip(taken, steps, strict=True))

    if is_full() and not steps[-1][4]:
        return (events[start][3], start), taken
    for at in range(start + 1, len(events)):
        event = events[at]
        if event[3] > deadline:
            break
        reachable = [place]
        while reachable[-1] + 1 < len(steps) and len(taken[reachable[-1]]) >= steps[reachable[-1]][1]:
            reachable.append(reachable[-1] + 1)
        if any(event[2] in steps[one][4] for one in reachable if one == place or steps[one][1] == 0):
            return None
        for one in reversed(reachable):
            kinds, _, most, is_strict, _ = steps[one]
            if event[2] in kinds and len(taken[one]) < most and (not is_strict or taken[place][-1] is events[at - 1]):
                place = one
                taken[one].append(event)
                break
        if is_full() and not steps[-1][4]:
            return (event[3], at), taken
    return ((deadline, len(events)), taken) if is_full() else None


def plain_matches(steps, events, within_s, overlap):
    found = []
    for key in {event[1] for event in events}:
        own = sorted([event for event in events if event[1] == key], key=lambda event: event[3])
        starts = [at for at, event in enumerate(own) if event[2] in steps[0][0]]
        complete = [(end[0], at, end[1]) for at in starts if (end := end_of_attempt(steps, own, at, within_s))]
        ended_at = (float("-inf"), 0)
        for end, start, taken in sorted(complete):
            if overlap or (own[start][3], start) > ended_at:
                found.append((key, own[start][3], end[0], [[event[0] for event in some] for some in taken]))
                ended_at = end
    return sorted(found)


def random_job(seed, count, is_burst=False):
    dice = Random(seed)
    steps, pattern = [], None
    for place in range(dice.randint(1, 4)):
        kinds, forbidden = dice.sample("abcd", dice.randint(1, 3)), dice.sample("abcd", int(dice.random() < 0.3))
        least, most = dice.choice([(1, 1), (1, 1), (2, 2), (1, 3), (2, 4), (0, 2) if place else (3, 3)])
        most = inf if is_burst and dice.random() < 0.5 else most
        is_strict = place > 0 and dice.random() < 0.4
        steps.append((kinds, least, most, is_strict, forbidden))
        add = Pattern if pattern is None else pattern.next if is_strict else pattern.then
        pattern = add(f"step {place}", lambda event, kinds=kinds: event[2] in kinds, times=(least, most))
        if forbidden:
            pattern = pattern.without(lambda event, kinds=forbidden: event[2] in kinds)
    times = [number // 2 + dice.randint(0, LATENESS_S) for number in range(count)]
    events = [(number, dice.choice("xyz"), dice.choice("abcd"), time) for number, time in enumerate(times)]
    within_s, overlap = dice.choice([0, 3, 8, 8, 20, 20]), dice.random() < 0.5
    if is_burst:  # one key, with long runs of a kind
        kinds = [kind for _ in range(count) for kind in dice.choice("abcd") * dice.choice([1, 1, 2, 9, 40])]
        events, within_s = [(number, "x", kinds[number], time) for number, time in enumerate(times)], within_s * 2
    builder = StreamBuilder("patterns", config={"topology.checkpoint.interval.secs": 0.02})
    keyed = builder.source(events, name="events", event_time=lambda event: event[3]).key_by(lambda event: event[1])
    matches = keyed.match(pattern, within_s, LATENESS_S, overlap=overlap, parallelism=2)
    return matches, plain_matches(steps, events, within_s, overlap)


def summary(match):
    return match.key, match.start, match.end, [[event[0] for event in some] for some in match.elements.values()]


class Keep(StatefulBolt):
    rows = ListState()

    def execute(self, tup):
        self.rows.append(tup["value"])


@pytest.mark.parametrize("seed", range(40))
def test_with_disorder(seed):
    matches, expected = random_job(seed, 60)
    assert sorted(map(summary, run_stream(matches))) == expected


@pytest.fixture
def small_bundles(monkeypatch):
    """Compiled modules keep their own sizes."""
    monkeypatch.setattr(bundles, "CHUNK", 3)
    monkeypatch.setattr(operator, "MANY", 2)
    monkeypatch.setattr(attempts, "LONG", 4)


@pytest.mark.parametrize("seed", range(200, 1200 if os.environ.get("RAINBAND_LONG") else 220))
def test_with_bursts(seed, small_bundles):
    matches, expected = random_job(seed, 150, is_burst=True)
    assert sorted(map(summary, run_stream(matches, burst=50))) == expected


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(100, 108))
def test_with_a_kill_and_a_window_below(seed):
    matches, expected = random_job(seed, 200, is_burst=seed > 105)
    matches.map(lambda match: (0, summary(match))).to("kept", Keep(), fields=["key", "value"])
    counts = matches.key_by("key").window(Tumbling(10), lateness_s=0).count()
    counts.map(lambda count: (0, (count.key, count.start, count.value))).to("counts", Keep(), fields=["key", "value"])
    with LocalCluster(virtual_clock=True, seed=seed) as cluster:
        running = cluster.submit(matches.builder.create_topology(), config={"topology.workers": 2})
        running.wait_until(lambda now: now.workers_running == 2, 100)
        kill_at = Random(seed).randint(40, 160)
        while running.statistics().components["events"].emitted < kill_at:
            cluster.advance(0.01)
        assert not running.statistics().drained
        cluster.kill_worker("match")
        running.wait_drained(100)
        assert sorted(running.state("kept", 0).get("rows", [])) == expected
        windows = Counter((key, end // 10 * 10) for key, _, end, _ in expected)
        assert sorted(running.state("counts", 0).get("rows", [])) == sorted((*at, n) for at, n in windows.items())
        assert running.statistics().late == 0
