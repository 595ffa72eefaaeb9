"""What a source is doing, and when an outage has lasted long enough."""

import pytest

from rainband.worker.watermarks.activity import OutageTimer, decide_activity

FACTS = ("has_ended", "is_down", "is_opening", "is_paused", "is_silent")


@pytest.mark.parametrize(
    ("first", "activity"), list(enumerate(["ended", "down", "opening", "paused", "quiet", "behind"]))
)
def test_silence_counts_only_if_nothing_else_explains_it(first, activity):
    assert decide_activity(**{fact: index >= first for index, fact in enumerate(FACTS)}) == activity


def test_outages_that_are_close_together_count_as_one():
    timer = OutageTimer(hold_s=60, gap_s=30)
    failing = {0: True, 20: False, 25: True, 60: True, 61: False, 100: True, 159: True, 160: True}
    assert [now for now, is_failing in failing.items() if timer.update(is_failing, now)] == [60, 160]
