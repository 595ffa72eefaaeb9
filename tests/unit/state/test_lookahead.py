"""The lookahead shares the entries of the timers' queue, which takes and compacts them at its own pace."""

import random

import pytest

from rainband.state.backend.tables import Call
from rainband.state.backend.timers import Timers


@pytest.mark.parametrize("seed", range(4))
def test_it_knows_the_earlier_timers_of_each_key(seed):
    draw = random.Random(seed)
    timers = Timers(Call("watchdog"))
    lookahead = timers.start_lookahead()
    times = {}
    for step in range(3000):
        now = step // 10
        place = (draw.randrange(12), draw.choice("ab"))
        times[place] = None if draw.random() < 0.1 else float(now + draw.randrange(-2, 3 + 20 * seed))
        timers.put(place, times[place])
        while step % 7 == 0 and (due := timers.take_due(now - 3)):
            times[due[2:]] = None
            timers.put(due[2:], None)
        key = draw.randrange(12)
        time = now + draw.randrange(10)
        is_expected = any(at is not None and at < time for place, at in times.items() if place[0] == key)
        assert lookahead.has_before(key, time) == is_expected


def test_it_does_not_grow_while_nobody_asks():
    timers = Timers(Call("watchdog"))
    lookahead = timers.start_lookahead()
    for step in range(2000):
        timers.put(("pump", ""), float(step))
    assert len(lookahead.queue.heap) < 300
    assert lookahead.has_before("pump", 2000.0)
