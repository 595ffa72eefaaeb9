"""CI's sample of costly cases rotates, and spares the tests with real processes and stored data."""

from pathlib import Path
from typing import NamedTuple

import pytest

from kit.quick_sample import draw_fixed_sample
from kit.sampling import draw_sample


class Case(NamedTuple):
    nodeid: str
    marker: str
    path: Path = Path()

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


def test_the_slow_tests_of_a_file_take_turns_unless_they_read_an_earlier_release():
    slow = [Case(f"tests/unit/test_joins.py::test_{number}", "slow") for number in range(12)]
    stored = Case("tests/unit/test_joins.py::test_the_state_of_an_earlier_release", "slow")
    quick = Case("tests/unit/test_joins.py::test_a_pair", "")
    sample = draw_sample([*slow, stored, quick], "commit", is_repeat=False)
    assert len(sample.intersection(slow)) == 2
    assert sample.issuperset([stored, quick])


def test_a_commit_repeats_its_sample_and_others_run_the_rest():
    cases = list_cases("simulation/test_streams.py", "")
    samples = [draw_sample(cases, str(commit), is_repeat=False) for commit in range(40)]
    assert samples[0] == draw_sample(cases, "0", is_repeat=False)
    assert set().union(*samples) == set(cases)


@pytest.mark.parametrize(
    ("folder", "text", "count"),
    [("unit", "with LocalCluster():", 3), ("unit", "assert plus(1, 2) == 3", 18), ("integration", "LocalCluster", 18)],
)
def test_outside_ci_only_the_quick_tests_with_an_engine_are_sampled(tmp_path, folder, text, count):
    (path := tmp_path / "test_it.py").write_text(text)
    cases = [case._replace(path=path) for case in list_cases(f"{folder}/test_it.py", "")]
    assert len(draw_fixed_sample(cases)) == count
    assert draw_fixed_sample(cases[::-1]) == draw_fixed_sample(cases)
