"""When a deploy fails its verification, and how many rows are blamed on it."""

from types import SimpleNamespace

import pytest

from rainband.client.verification import count_blamed_rows, only_failures, watch
from rainband.errors import NotReached
from rainband.records.health import Finding, Verdict
from rainband.records.heartbeats import ErrorRecord


def finding(rows, rollback_to=1):
    return Finding(Verdict.FAILING, "errors", "it fails", rows=rows, rollback_to=rollback_to)


def error(component, count, is_new=True, cause=""):
    return ErrorRecord(component, 1, "host", 1, 0.0, "KeyError", count=count, is_new=is_new, cause=cause)


class Recorded:
    """A topology that has these findings, one list for each second."""

    def __init__(self, seconds):
        self.history = []
        for uptime_s, findings in enumerate(seconds):
            health = SimpleNamespace(verdict=findings[0].verdict if findings else None, findings=findings)
            self.history.append(SimpleNamespace(uptime_s=uptime_s, health=health, components={}))

    def wait_until(self, condition, seconds):
        for statistics in self.history:
            if condition(statistics):
                return statistics
        raise NotReached("the time is over")

    def statistics(self):
        return self.history[-1]


@pytest.mark.parametrize(("seconds", "reason"), [("xxxxxx.", "it fails"), ("xxxxx.xxxxx.", ""), ("..x", "it fails")])
def test_a_deploy_fails_after_five_bad_seconds_in_a_row_or_at_the_end(seconds, reason):
    assert watch(Recorded([finding(1)] if mark == "x" else [] for mark in seconds), 60)[0] == reason


def test_the_worst_blame_is_remembered_after_health_has_forgotten_it():
    running = Recorded([[finding(2)], [finding(7), finding(50, rollback_to=0)], [finding(3)], []])
    assert watch(running, 60) == ("", [finding(7)])


@pytest.mark.parametrize(
    ("errors", "acked", "emitted", "fails"), [(1, 0, 0, True), (0, 0, 0, False), (1, 1, 0, False), (1, 0, 1, False)]
)
def test_a_component_that_has_only_raised_has_not_passed(errors, acked, emitted, fails):
    components = {"parse": SimpleNamespace(errors=errors, acked=acked, emitted=emitted)}
    assert bool(only_failures(SimpleNamespace(components=components))) == fails


@pytest.mark.parametrize(
    ("errors", "changes", "rows"),
    [
        pytest.param([error("parse", 1), error("store", 9, is_new=False)], {}, 20, id="another bolt's old errors"),
        pytest.param([error("parse", 1), error("parse", 3, is_new=False)], {}, 5, id="its own old errors"),
        pytest.param([error("parse", 1), error("rows", 33, cause="by 'parse'")], {}, 33, id="dead letters"),
        pytest.param([error("parse", 1), error("rows", 33, cause="by 'store'")], {}, 20, id="another bolt's letters"),
        pytest.param([error("parse", 1), error("rows", 33, False, "by 'parse'")], {}, 20, id="old letters"),
        pytest.param([error("parse", 1)], {"failed": 1000}, 90, id="at most the findings"),
        pytest.param([error("parse", 1)], {"checkpoints": True}, 90, id="with state"),
        pytest.param([error("parse", 1)], {"failed": 0}, 90, id="untracked"),
        pytest.param([error("rows", 1)], {}, 90, id="a spout"),
    ],
)
def test_retries_and_older_errors_are_not_blamed(errors, changes, rows):
    kinds = {"rows": "spout", "parse": "bolt", "store": "bolt"}
    components = {name: SimpleNamespace(kind=kind, errors=50) for name, kind in kinds.items()}
    totals = {"checkpoints": None, "failed": 100, "replayed": 60} | changes
    assert count_blamed_rows([finding(90)], SimpleNamespace(components=components, **totals), errors) == rows
