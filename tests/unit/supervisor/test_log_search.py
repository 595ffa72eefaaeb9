"""Finding what workers wrote, in files as they leave them."""

from __future__ import annotations

from pathlib import Path

import pytest

from rainband.records.logs import LogQuery
from rainband.runtime.host.directories import submission_order
from rainband.supervisor.logs import search as log_search
from rainband.supervisor.logs.search import entries_in, find_entries

WRITTEN = """\
of the user
2026-12-18 17:21:11,654 INFO rainband.worker: ready
counted 12
2026-12-18 17:21:12,000 ERROR rainband.worker: component count, task 2, tuple Tuple(word='rain')
Traceback (most recent call last):
  File "count.py", line 12, in execute
    raise KeyError("x")
KeyError: 'x'

The above exception was the direct cause of the following exception:

Traceback (most recent call last):
  File "count.py", line 14, in execute
ValueError: no word

2026-12-18 17:21:13,000 ERROR rainband.worker: component split, task 7, tuple Tuple(line='')
ValueError: empty
printed at the end
"""


@pytest.fixture
def logs(tmp_path: Path) -> Path:
    for run in ("wc-1-100", "wc-2-200", "wc-x-1-300"):
        (tmp_path / run).mkdir()
        (tmp_path / run / "worker-6700.log").write_text(WRITTEN.replace("ready", run))
    (tmp_path / "wc-2-200" / "worker-6701.log").write_text("2026-12-18 17:21:12,500 WARNING mine: slow\n")
    return tmp_path


def texts(logs: Path, **wanted: object) -> list[str]:
    query = LogQuery("wc", **wanted)  # type: ignore[arg-type]
    return [entry.text.splitlines()[0] for entry in find_entries(logs, "a", query)]


def test_a_traceback_belongs_to_what_was_logged_and_a_print_stands_alone() -> None:
    found = [entry for entry in entries_in(WRITTEN, "a", 6700, 1.0) if entry.text]
    assert [(entry.level, entry.component, entry.task) for entry in found] == [
        ("", "", 0), ("INFO", "", 0), ("", "", 0), ("ERROR", "count", 2), ("ERROR", "split", 7), ("", "", 0),
    ]  # fmt: skip
    assert found[0].at == found[1].at == found[2].at < found[3].at
    assert found[3].text.endswith("ValueError: no word")
    assert found[4].text.endswith("\nValueError: empty")


def test_a_warning_that_quotes_its_component_belongs_to_it() -> None:
    text = "2026-12-18 17:21:12,000 WARNING rainband.worker: component 'count', task 2: a call took 3.0 s\n"
    assert [(entry.component, entry.task) for entry in entries_in(text, "a", 6700, 1.0)] == [("count", 2)]


def test_the_newest_run_is_searched_on_all_its_workers_in_order_of_time(logs: Path) -> None:
    found = texts(logs)
    assert found[1] == "rainband.worker: wc-2-200"
    assert found.index("mine: slow") == 4
    assert len(found) == 7


def test_filters(logs: Path) -> None:
    assert texts(logs, level="warning")[1] == "mine: slow"
    assert len(texts(logs, text="NO WORD")) == 1
    assert texts(logs, text="WARNING") == ["mine: slow"]
    assert not [text for text in texts(logs, component="count") if "split" in text]
    assert not [text for text in texts(logs, task=7) if "task 2" in text]
    assert texts(logs, places=("a:6701",)) == ["mine: slow"]
    assert texts(logs, places=("b:6701",)) == []


def test_one_more_than_wanted_says_that_there_are_older_ones(logs: Path) -> None:
    assert len(texts(logs, lines=1)) == 2
    assert len(texts(logs, text="printed", lines=1)) == 1


def test_a_large_file_is_read_from_its_end_and_the_one_before_it_too(
    logs: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(log_search, "FIRST_BYTES", 64)
    path = logs / "wc-2-200" / "worker-6701.log"
    path.with_name("worker-6701.log.1").write_text("first\n")
    path.write_text("".join(f"line {number}\n" for number in range(100)))
    assert texts(logs, lines=1, places=("a:6701",)) == ["line 98", "line 99"]
    assert texts(logs, text="line 3", places=("a:6701",))[0] == "line 3"
    assert texts(logs, places=("a:6701",))[0] == "first"


def test_runs_are_those_of_one_name() -> None:
    assert submission_order("wc-3-100", "wc") == (100, 3)
    assert submission_order("wc-3-100", "wc-3-100") == (100, 3)
    assert submission_order("wc-x-3-100", "wc") is None
    assert submission_order("removed", "removed") is None
