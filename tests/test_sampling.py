"""CI runs the core, and all other costly tests take turns."""

from pathlib import Path
from typing import NamedTuple

import pytest

from kit import always
from kit.quick_sample import draw_fixed_sample
from kit.sampling import draw_sample


class Case(NamedTuple):
    nodeid: str
    marker: str
    path: Path = Path(always.__file__)  # a file that needs no engine

    def get_closest_marker(self, name):
        return name == self.marker


def list_cases(path, marker):
    return [Case(f"tests/{path}::test_it[{number}]", marker) for number in range(18)]


def count_turns(cases, is_repeat=False, changed=frozenset()):
    """Return in how many of six turns each of the cases runs."""
    samples = [draw_sample(cases, str(turn), is_repeat, changed) for turn in range(7, 13)]
    return {sum(case in sample for sample in samples) for case in cases}


@pytest.mark.parametrize(
    ("path", "marker", "is_repeat", "turns"),
    [
        ("unit/sql/test_joins.py", "slow", False, 1),
        ("unit/sql/test_joins.py", "", False, 6),
        ("unit/sql/test_joins.py", "", True, 1),
        ("unit/test_growth.py", "skipif", True, 6),
        ("simulation/test_streams.py", "", False, 1),
        ("integration/test_rpc.py", "", False, 1),
        ("integration/test_earlier_releases.py", "core", False, 6),
        ("faults/test_kills.py", "", False, 6),
    ],
)
def test_each_case_has_its_turns(path, marker, is_repeat, turns):
    assert count_turns(list_cases(path, marker), is_repeat) == {turns}


def test_the_quick_tests_that_make_test_leaves_out_take_turns(tmp_path):
    (path := tmp_path / "test_it.py").write_text("with LocalCluster():")
    cases = [case._replace(path=path) for case in list_cases("unit/test_it.py", "")]
    assert count_turns(cases) == {1, 6}


def test_a_file_with_processes_runs_whole():
    cases = list_cases("integration/test_rpc.py", "")
    assert sorted(len(draw_sample(cases, str(turn), is_repeat=False)) for turn in range(6)) == [0] * 5 + [18]


def test_seeds_that_failed_once_and_guards_run_in_every_turn():
    assert count_turns([Case(f"{start}[0]", "slow") for start in always.SEEDS + always.GUARDS]) == {6}


@pytest.mark.parametrize(
    ("path", "changed", "turns"),
    [
        ("integration/test_rpc.py", "tests/integration/test_rpc.py", 6),
        ("integration/test_kafka_sink.py", "rainband/connectors/kafka/source/spout.py", 6),
        ("integration/connectors/test_mariadb_changes.py", "rainband/connectors/mysql/__init__.py", 6),
        ("unit/connectors/files/test_following.py", "rainband/connectors/files/sink/folders.py", 6),
        ("integration/test_kafka_sink.py", "rainband/connectors/redis/source.py", 1),
    ],
)
def test_a_recent_change_brings_its_tests_into_every_turn(path, changed, turns):
    assert count_turns(list_cases(path, "slow")[:12], changed=frozenset([changed])) == {turns}


def test_connectors_take_turns_if_many_have_changed_together():
    changed = frozenset(f"rainband/connectors/{name}/source.py" for name in ("kafka", "mqtt", "nats", "redis", "sqs"))
    assert count_turns(list_cases("tests/integration/connectors/test_redis.py", "slow"), changed=changed) == {1}


def test_the_cases_of_a_large_catalogue_take_turns_although_its_file_has_changed():
    cases = list_cases("unit/contract/test_any_edit.py", "slow")
    assert count_turns(cases, changed=frozenset(["tests/unit/contract/test_any_edit.py"])) == {1}


@pytest.mark.parametrize("start", always.SEEDS + always.GUARDS + always.CORE)
def test_what_always_runs_exists(start):
    path, _, name = start.partition("::")
    assert f"def {name}" in (always.ROOT / path).read_text()


@pytest.mark.parametrize(
    ("folder", "text", "count"),
    [("unit", "with LocalCluster():", 3), ("unit", "assert plus(1, 2) == 3", 18), ("integration", "LocalCluster", 18)],
)
def test_outside_ci_only_the_quick_tests_with_an_engine_are_sampled(tmp_path, folder, text, count):
    (path := tmp_path / "test_it.py").write_text(text)
    cases = [case._replace(path=path) for case in list_cases(f"{folder}/test_it.py", "")]
    assert len(draw_fixed_sample(cases)) == count
    assert draw_fixed_sample(cases[::-1]) == draw_fixed_sample(cases)
