"""A late tuple never stretches an open session back into one that has given its result."""

import pytest

from rainband import Sessions
from rainband.streams import StreamBuilder, run_stream


@pytest.mark.parametrize(
    ("times", "sessions"),
    [
        ([0, 6, 3], [(0, 5, 1), (6, 11, 1)]),
        ([0, 6, 10, 14, 3], [(0, 5, 1), (6, 19, 3)]),
        ([0, 6, 10, 14, 7], [(0, 5, 1), (6, 19, 4)]),
        ([0, 7, 5], [(0, 5, 1), (5, 12, 2)]),
    ],
)
def test_sessions_of_a_key_do_not_overlap(times, sessions):
    rows = [{"key": "a", "at": at} for at in times]
    keyed = StreamBuilder("s").source(rows, name="rows", event_time="at").key_by("key")
    found = run_stream(keyed.window(Sessions(5), lateness_s=0).count(), {"rows": rows})
    assert sorted((one.start, one.end, one.value) for one in found) == sessions
