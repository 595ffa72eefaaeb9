"""Questions for logs, and the answers of supervisors."""

from __future__ import annotations

from rainband.nimbus.reporting.log_requests import KEPT_S, LogRequests
from rainband.records.logs import FoundLogs, LogEntry, LogQuery

QUERY = LogQuery("wc", lines=2)


def entry(at: float, host: str) -> LogEntry:
    return LogEntry(at, host, 6700, f"at {at}")


def test_supervisors_are_asked_once_and_their_answers_are_put_in_order() -> None:
    requests = LogRequests()
    assert requests.ask(QUERY, ["a", "b"], 0.0).silent == ("a", "b")
    assert requests.take() == [(QUERY, frozenset("ab"))]
    requests.hear(FoundLogs(QUERY, "a", (entry(1.0, "a"), entry(3.0, "a"))))
    requests.hear(FoundLogs(QUERY, "stranger", (entry(9.0, "x"),)))
    assert requests.ask(QUERY, ["a", "b"], 1.0).silent == ("b",)
    requests.hear(FoundLogs(QUERY, "b", (entry(2.0, "b"),)))
    logs = requests.ask(QUERY, ["a", "b"], 1.0)
    assert ([found.at for found in logs.lines], logs.truncated, logs.silent) == ([2.0, 3.0], True, ())
    assert requests.take() == []


def test_a_host_that_the_topology_has_left_adds_its_runs_but_not_its_lines():
    requests = LogRequests()
    requests.ask(QUERY, "abc", 0.0)
    requests.hear(FoundLogs(QUERY, "a", (entry(1.0, "a"),), run="wc-9-20", earlier_runs=("wc-1-10",)))
    requests.hear(FoundLogs(QUERY, "b", (entry(2.0, "b"),), run="wc-10-20"))
    requests.hear(FoundLogs(QUERY, "c", (entry(3.0, "c"),)))  # of a release that does not name its run
    logs = requests.ask(QUERY, "abc", 1.0)
    assert [line.host for line in logs.lines] == ["b", "c"]
    assert (logs.run, logs.earlier_runs) == ("wc-10-20", ("wc-1-10", "wc-9-20"))


def test_an_old_answer_is_asked_for_anew_and_one_that_nobody_wants_is_dropped() -> None:
    requests = LogRequests()
    requests.ask(QUERY, ["a"], 0.0)
    requests.hear(FoundLogs(QUERY, "a", (entry(1.0, "a"),)))
    requests.take()
    assert requests.ask(QUERY, ["a"], KEPT_S + 1.0).silent == ("a",)
    assert len(requests.take()) == 1
    requests.hear(FoundLogs(LogQuery("other"), "a", (entry(1.0, "a"),)))
    assert requests.ask(LogQuery("other"), ["a"], KEPT_S + 1.0).lines == ()
