"""Errors of user code in one line, with the line that raised, and the same one once."""

from __future__ import annotations

import json
import traceback
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest

from rainband import LocalCluster
from rainband.cli.main import run
from rainband.cli.text.failures import FirstErrors, describe_error, group_errors, place
from rainband.records.heartbeats import ErrorRecord
from rainband.records.statistics import ComponentStatistics, Statistics

TRACE = """Traceback (most recent call last):
  File "rainband/worker/tasks.py", line 244, in turn
  File "/home/me/.rainband/topologies/web-1-2/code/app/web.py", line 17, in execute
  File "/usr/lib/python3.11/json/__init__.py", line 346, in loads
ValueError: no"""

FAILING = """
from rainband import Bolt, ReliableSpout, TopologyBuilder
class Lines(ReliableSpout):
    outputs = ("line",)
    max_retries = 0
    def open(self, context):
        self.rows = iter("abc")
    def next_tuple(self):
        row = next(self.rows, None)
        self.emit([row], message_id=row) if row else self.finish()
class Parse(Bolt):
    def execute(self, tup):
        int(tup["line"])
class Opens(Parse):
    def prepare(self, context):
        raise ValueError("no database")
def build(bolt="Parse"):
    builder = TopologyBuilder("failing")
    builder.set_spout("lines", Lines())
    builder.set_bolt("parse", globals()[bolt]()).shuffle_grouping("lines")
    return builder.create_topology()
topology = build()
"""


def record(component: str, error: str, trace: str = TRACE, count: int = 1) -> ErrorRecord:
    return ErrorRecord(component, 3, "h", 6700, 0.0, error, trace, "Tuple(line='a')", count)


def test_the_place_is_the_innermost_line_of_the_users_own() -> None:
    assert place(record("parse", "ValueError: no")) == "app/web.py:17"
    assert place(record("parse", "ValueError: no", "")) == ""
    try:
        int("x")
    except ValueError:
        here = place(record("parse", "ValueError: no", traceback.format_exc()))
    assert here.partition(":")[0].endswith(Path(__file__).name)


def test_what_one_line_raised_is_told_once() -> None:
    errors = [record("parse", f"ValueError: {n}", count=n) for n in (1, 2)]
    errors += [record("store", "OSError: full"), record("store", "KeyError: 'a'")]
    parse, store = ComponentStatistics("parse", errors=9), ComponentStatistics("store", errors=9)
    statistics = Statistics("web", components={"parse": parse, "store": store})
    lines = [describe_error(*one) for one in group_errors(errors, statistics)]
    assert lines == [
        "parse: ValueError: 2 (app/web.py:17, 9 times) on Tuple(line='a')",
        "store: OSError: full (app/web.py:17) on Tuple(line='a')",
        "store: KeyError: 'a' (app/web.py:17) on Tuple(line='a')",
    ]


def test_errors_that_were_counted_without_a_traceback_are_told_with_the_others() -> None:
    """Only the first errors of a cause have one. A notice that explains them has the count 0."""
    errors = [
        msgspec.structs.replace(record("ask", "OSError: away", trace, count), cause="OSError in web.py:17")
        for trace, count in ((TRACE, 20), ("", 80))
    ]
    statistics = Statistics("web", components={"ask": ComponentStatistics("ask", errors=101)})
    lines = [describe_error(*one) for one in group_errors([*errors, record("ask", "all fail", "", 0)], statistics)]
    assert lines == [
        "ask: OSError: away (app/web.py:17, 101 times) on Tuple(line='a')",
        "ask: all fail on Tuple(line='a')",
    ]


def test_the_first_error_of_each_component_is_told_at_once() -> None:
    class Running:
        records: tuple[ErrorRecord, ...] = ()

        def errors(self) -> tuple[ErrorRecord, ...]:
            return self.records

    said: list[str] = []
    running, statistics, first = Running(), Statistics("web"), FirstErrors(said.append)
    first.update(running, statistics)  # type: ignore[arg-type]
    running.records = (record("a", "E: 1"), record("a", "E: 2"), record("b", "E: 3"))
    first.update(running, statistics)  # type: ignore[arg-type]
    assert said == [], "nothing new was counted"
    first.update(running, msgspec.structs.replace(statistics, restarts=1))  # type: ignore[arg-type]
    assert [line[:7] for line in said] == ["a: E: 1", "b: E: 3"]


def test_local_tells_each_error_once_with_its_line(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "failing_case.py"
    file.write_text(FAILING)
    assert run(["local", str(file)]) == 1
    out, err = capsys.readouterr()
    first, given_up, summary, all_given_up = err.splitlines()
    assert first.startswith("parse: ValueError: invalid literal for int() with base 10: 'a' (")
    assert f"{file.name}:13, 3 times) on Tuple(line='c'" in summary
    assert given_up.startswith("lines: dead-lettered a row: failed after 0 replays: 'parse' task ")
    assert "(3 times)" in all_given_up
    assert "; 3 rows dead-lettered; " in out


REFUSED = FAILING.replace('iter("abc")', 'iter("121")').replace("int(tup", "return  # int(tup")


def test_a_row_whose_emit_is_refused_ends_local_with_1(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "refused_case.py"
    file.write_text(REFUSED)
    assert run(["local", str(file)]) == 1
    out, err = capsys.readouterr()
    assert "lines: EmitRefused: message id '1' is already pending; this row is dead-lettered: ['1']." in err
    assert "; 1 row dead-lettered; " in out


def test_an_outage_is_told_at_once_although_its_bolt_has_had_an_error_before() -> None:
    class Running:
        def errors(self) -> tuple[ErrorRecord, ...]:
            return record("ask", "ConnectionError: away"), record("ask", "'ask' is out: 10 rows", "", 0)

    said: list[str] = []
    first = FirstErrors(said.append)
    for errors in (1, 2):
        first.update(Running(), Statistics("web", errors=errors))  # type: ignore[arg-type]
    assert [line.partition(" (")[0] for line in said] == [
        "ask: ConnectionError: away", "ask: 'ask' is out: 10 rows on Tuple(line='a')",
    ]  # fmt: skip


def test_local_ends_when_prepare_raises(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "failing_case.py"
    file.write_text(FAILING)
    assert run(["local", f"{file}:build", "--", "Opens"]) == 1
    first, last = capsys.readouterr().err.splitlines()
    assert first.startswith("parse: ValueError: no database (")
    assert last == "error: failing cannot start, because open or prepare raised an error"


NOTICING = """
from rainband import Spout, TopologyBuilder


class Noticing(Spout):
    def open(self, context):
        context.report_notice("the file is old")

    def next_tuple(self):
        self.finish()


builder = TopologyBuilder("noticing")
builder.set_spout("rows", Noticing())
topology = builder.create_topology()
"""


def test_the_notices_of_a_local_run_are_among_its_warnings(tmp_path, capsys):
    (tmp_path / "noticing.py").write_text(NOTICING)
    assert run(["local", str(tmp_path / "noticing.py"), "--json"]) == 0
    assert "rows: the file is old" in json.loads(capsys.readouterr().out)["warnings"]


@pytest.mark.parametrize("is_started", [True, False])
def test_an_interrupt_during_the_submit_has_a_summary_if_anything_ran(is_started, tmp_path, monkeypatch, capsys):
    submit = LocalCluster.submit

    def interrupted(*arguments, **options):
        if is_started:
            submit(*arguments, **options)
        raise KeyboardInterrupt

    monkeypatch.setattr(LocalCluster, "submit", interrupted)
    (tmp_path / "interrupted.py").write_text(FAILING)
    assert run(["local", str(tmp_path / "interrupted.py"), "--json"]) == 130
    assert ('"acked"' in capsys.readouterr().out) == is_started


def test_the_outage_of_a_spout_without_errors_is_reported_once():
    spout = SimpleNamespace(kind="spout", outage="cannot list the folder", errors=0)
    statistics = SimpleNamespace(components={"orders": spout}, labels={})
    printed = []
    first_errors = FirstErrors(printed.append)
    first_errors.report_silent_outages(statistics)
    first_errors.report_silent_outages(statistics)
    assert printed == ["orders is down: cannot list the folder"]
