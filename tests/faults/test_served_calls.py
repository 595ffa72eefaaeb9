"""Served functions give no wrong answer while workers and servers are killed. See served_calls.py."""

import os

from faults.served_calls import soak

CALLS, KILLS = (10_000, 50) if os.environ.get("RAINBAND_LONG") else (300, 2)


def test_no_answer_is_wrong_through_kills_of_workers_and_servers(tmp_path):
    answered, wrong = soak(tmp_path, CALLS, KILLS)
    assert wrong == []
    assert answered >= CALLS
