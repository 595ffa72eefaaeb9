"""The spout finds an MQTT broker's limit on unacknowledged messages, and starts no checkpoints for one that it lacks.

Like EMQX, the broker may send fewer messages than its client allows, and only newer ones announce that:
https://github.com/emqx/emqx/commit/cd3cc41f9010c16d327abae9aa5bf3c5f11f852d
"""

import pytest

from rainband.connectors.mqtt.window import Window


def simulate(announced, limit, per_s):
    """Run 10 s in steps of 1 ms, with checkpoints of 10 ms. Returns the longest queue, and the count of checkpoints."""
    window = Window(announced)
    sent = acked = saved = longest = checkpoints = 0
    began_at = -10
    for now in range(10_000):
        if now == began_at + 10 and saved > acked:
            window.note_acks(saved - acked, now / 1000)
            acked = saved
        published = now * per_s // 1000
        while sent < min(published, acked + limit):
            window.note_message(now / 1000)
            sent += 1
        longest = max(longest, published - sent)
        if now >= began_at + (10 if window.is_full else 1000):
            began_at = now
            saved = sent
            checkpoints += 1
    return longest, checkpoints


@pytest.mark.parametrize(("announced", "limit"), [(32, 32), (None, 32), (10, 50), (1000, 32), (None, 5)])
def test_it_keeps_up_with_a_small_window(announced, limit):
    longest, _ = simulate(announced, limit, per_s=300)
    assert longest <= (5 if announced == limit else 310)


@pytest.mark.parametrize("announced", [20, None])
@pytest.mark.parametrize("per_s", [1, 7, 300, 5000])
def test_a_large_window_keeps_the_interval(announced, per_s):
    _, checkpoints = simulate(announced, 65_535, per_s)
    assert checkpoints <= 12
