"""CI's sample of costly cases rotates, and spares the tests with real processes and stored data."""

from typing import NamedTuple

import pytest

from kit.sampling import draw_sample


class Case(NamedTuple):
    nodeid: str
    marker: str

    def get_closest_marker(self, name):
        return name == self.marker


def list_cases(path, marker):
    return [Case(f"tests/{path}::test_it[{number}]", marker) for number in range(18)]


@pytest.mark.parametrize(
    ("path", "marker", "is_repeat", "count"),
    [
        ("unit/sql/test_joins.py", "slow", False, 3),
        ("unit/sql/test_joins.py", "", False, 18),
        ("unit/sql/test_joins.py", "", True, 3),
        ("unit/test_growth.py", "skipif", True, 18),
        ("unit/promises/test_stored_data.py", "slow", False, 18),
        ("examples/test_guide.py", "slow", False, 18),
        ("integration/test_kafka.py", "", False, 18),
        ("faults/test_kills.py", "", False, 18),
    ],
)
def test_only_costly_or_repeated_cases_are_sampled(path, marker, is_repeat, count):
    assert len(draw_sample(list_cases(path, marker), "commit", is_repeat)) == count


def test_a_commit_repeats_its_sample_and_others_run_the_rest():
    cases = list_cases("simulation/test_streams.py", "")
    samples = [draw_sample(cases, str(commit), is_repeat=False) for commit in range(40)]
    assert samples[0] == draw_sample(cases, "0", is_repeat=False)
    assert set().union(*samples) == set(cases)
