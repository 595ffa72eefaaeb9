"""Log files are found by topology and read on across turns."""

from __future__ import annotations

from pathlib import Path

import pytest

from rainband.cli.commands.logs import Tail, find_logs
from rainband.cli.main import run


def write(path: Path, text: str) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("a") as file:
        file.write(text)
    return path


def test_finds_runs_of_one_topology_in_both_layouts(tmp_path: Path) -> None:
    below = write(tmp_path / "supervisor-2/logs/wc-10-99/worker-6701.log", "a\n")
    own = write(tmp_path / "logs/wc-9-99/worker-6700.log", "a\n")
    write(tmp_path / "logs/wc-extra-1-99/worker-6700.log", "a\n")
    write(tmp_path / "logs/wc-1-99/other.log", "a\n")
    assert list(find_logs(tmp_path, "wc").items()) == [("wc-9-99", [own]), ("wc-10-99", [below])]
    assert find_logs(tmp_path, "wc-9-99") == {"wc-9-99": [own]}


def test_shows_the_newest_run_and_names_the_older_ones(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write(tmp_path / "a/logs/wc-7-50/worker-6700.log", "killed\n")
    write(tmp_path / "a/logs/wc-1-99/worker-6701.log", "new\n")  # of a Nimbus that began anew
    write(tmp_path / "b/logs/wc-1-99/worker-6702.log", "new\n")
    assert run(["logs", "wc", "--state", str(tmp_path)]) == 0
    out, err = capsys.readouterr()
    assert out == "wc-1-99/worker-6701: new\nwc-1-99/worker-6702: new\n"
    assert err == "showing wc-1-99; there are older runs: wc-7-50\n"
    assert run(["logs", "wc-7-50", "--state", str(tmp_path)]) == 0
    assert capsys.readouterr() == ("wc-7-50/worker-6700: killed\n", "")


def test_a_run_that_is_chosen_by_its_id_names_those_before_it(tmp_path, capsys):
    for run_id in *[f"wc-{number}-50" for number in range(1, 8)], "wc-extra-1-50":
        write(tmp_path / "logs" / run_id / "worker-6700.log", "line\n")
    assert run(["logs", "wc-6-50", "--state", str(tmp_path)]) == 0
    older = "wc-3-50, wc-4-50, wc-5-50, and 2 before those"
    assert capsys.readouterr().err == f"showing wc-6-50; there are older runs: {older}\n"


def test_tail_reads_complete_lines_only_once(tmp_path: Path) -> None:
    path = write(tmp_path / "t/worker-1.log", "one\ntwo\nthr")
    tail = Tail(path)
    assert tail.last(1) == ["two"]
    write(path, "ee\n")
    assert list(tail.read()) == ["three"]
    assert list(tail.read()) == []


def test_tail_starts_anew_when_the_file_was_turned_over(tmp_path: Path) -> None:
    path = write(tmp_path / "t/worker-1.log", "old line\n")
    tail = Tail(path)
    tail.last(5)
    path.rename(tmp_path / "t/worker-1.log.1")
    write(path, "a new and longer line\n")
    assert list(tail.read()) == ["a new and longer line"]


def rotate(path: Path) -> None:
    """Copy and truncate, as a worker does."""
    Path(f"{path}.1").write_bytes(path.read_bytes())
    path.write_text("")


def test_tail_reads_the_rest_of_a_rotated_file_first(tmp_path: Path) -> None:
    path = write(tmp_path / "t/worker-1.log", "seen\n")
    tail = Tail(path)
    tail.last(0)
    unread = [f"line {number}" for number in range(40_000)]
    write(path, "\n".join([*unread, ""]))
    rotate(path)
    write(path, "after\n")
    assert [line for lines in iter(tail.read, []) for line in lines] == [*unread, "after"]


def test_tail_reports_lines_that_a_second_rotation_has_overwritten(tmp_path: Path, caplog) -> None:
    path = write(tmp_path / "t/worker-1.log", "seen\n")
    tail = Tail(path)
    tail.last(0)
    for text in "lost\n", "kept\n":
        write(path, text)
        rotate(path)
    assert tail.read() == ["kept"]
    assert "skipped" in caplog.text


def test_a_file_that_went_away_is_no_error(tmp_path: Path) -> None:
    assert Tail(tmp_path / "gone.log").last(3) == []


def test_what_is_shown_keeps_lines_and_tabs_but_commands_no_terminal(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    write(tmp_path / "logs/wc-1-99/worker-6700.log", "a\tb\r\n\x1b[2Jc\x07\n")
    assert run(["logs", "wc", "--state", str(tmp_path)]) == 0
    name = "wc-1-99/worker-6700"
    assert capsys.readouterr().out == f"{name}: a\tb\n{name}: \\x1b[2Jc\\x07\n"
