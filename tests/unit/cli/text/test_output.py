"""What is printed, to the letter."""

from __future__ import annotations

import json

import pytest

from rainband.cli.commands import monitor
from rainband.cli.text import output
from rainband.errors import Refused
from rainband.records.heartbeats import ErrorRecord
from rainband.records.placement import TopologyStatus
from rainband.records.statistics import TopologySummary


def test_table_pads_and_puts_numbers_right() -> None:
    text = output.format_table([("a", 1, "x"), ("bcd", 12345, "")], ("name", "n", "rest"))
    assert text.splitlines() == ["NAME       N  REST", "a          1  x", "bcd   12,345"]


def test_table_without_rows_is_its_header() -> None:
    assert output.format_table([], ("name", "n")) == "NAME  N"


def test_records_become_json(capsys: pytest.CaptureFixture[str]) -> None:
    output.print_json({"t": TopologySummary("a", "a-1-1", TopologyStatus.ACTIVE, 1, 2, 3, 4.5)})
    written = capsys.readouterr().out
    assert written.count("\n") == 1
    assert json.loads(written)["t"]["status"] == "ACTIVE"


def test_numbers_that_json_has_not_are_null(capsys: pytest.CaptureFixture[str]) -> None:
    output.print_json({"a": [float("nan"), 1.5], "b": float("-inf")})
    assert capsys.readouterr().out == '{"a": [null, 1.5], "b": null}\n'


def test_an_error_is_one_line_or_one_document(capsys: pytest.CaptureFixture[str]) -> None:
    error = Refused("two\nlines", "Fix it")
    assert output.print_error(error, as_json=False) == 3
    assert capsys.readouterr().err == "error: two lines. Fix it\n"
    assert output.print_error(error, as_json=True) == 3
    assert json.loads(capsys.readouterr().err) == {"code": "refused", "message": "two\nlines", "fix": "Fix it"}


HOSTILE = "bad \x1b[2J\n\x1b]0;owned\x07\x9b2J\r\u202e\u2028"


def test_nothing_that_is_shown_commands_a_terminal(capsys: pytest.CaptureFixture[str]) -> None:
    shown = "bad \\x1b[2J\n\\x1b]0;owned\\x07\\x9b2J\\r\\u202e\\u2028"
    output.print_text(f"é\t{HOSTILE}\udcff")
    output.print_note(HOSTILE)
    assert capsys.readouterr() == (f"é\t{shown}\\udcff\n", f"{shown}\n")
    output.print_error(Refused(HOSTILE), as_json=False)
    assert capsys.readouterr().err == "error: bad \\x1b[2J \\x1b]0;owned\\x07\\x9b2J \\u202e\n"
    output.print_json({"a": HOSTILE})
    assert capsys.readouterr().out.isascii()
    assert output.print_error(ValueError(HOSTILE), as_json=False, with_traceback=True) == 1
    assert "\x1b" not in capsys.readouterr().err


def test_one_error_is_one_line() -> None:
    record = ErrorRecord(component="bolt", task=2, error=f"ValueError: {HOSTILE}", host="h", port=1, at=0.0)
    assert "\n" not in monitor._describe(record)


def test_an_error_in_json_has_the_warnings_before_it(capsys):
    with pytest.raises(Refused) as caught, output.keeping_warnings(["a large upload"]):
        raise Refused("no slots")
    output.print_error(caught.value, as_json=True)
    assert json.loads(capsys.readouterr().err)["warnings"] == ["a large upload"]


def test_a_table_aligns_wide_characters_and_keeps_markup_as_text():
    table = output.format_table([("売上", 5), ("[red]x", 1200)], ("name", "rows"))
    assert table.splitlines() == ["NAME     ROWS", "売上        5", "[red]x  1,200"]


def test_a_cell_with_line_breaks_continues_below_itself():
    table = output.format_table([("one\ntwo\tb", 5), ("\x1b[2J", 10)], ("error", "n"))
    assert table.splitlines() == ["ERROR       N", "one         5", "two     b", "\\x1b[2J    10"]
