import json
import os
from itertools import count

import pytest

from rainband.core.logs.lines import Origin, json_line
from rainband.supervisor.logs.copier import LogCopier
from rainband.supervisor.logs.search import entries_in

MOMENTS = count(1)


@pytest.fixture
def log(tmp_path):
    path = tmp_path / "my-shop-1-1700000000" / "worker-6700.log"
    path.parent.mkdir()
    path.touch()
    return path


def append(log, text):
    with log.open("a") as file:
        file.write(text)


def rotate(log, truncate=True):
    old = log.with_name(f"{log.name}.1")
    old.write_bytes(log.read_bytes())
    os.utime(old, (0, next(MOMENTS)))
    if truncate:
        log.write_bytes(b"")


def copier_of(log, as_json=False):
    """A function that copies all there is, and returns the lines."""
    lines = []
    copier = LogCopier(log.parents[1], "a", as_json, lines.extend)

    def copied():
        lines.clear()
        while copier.copy():
            pass
        return [line.removeprefix("my-shop a:6700 | ") for line in lines]

    return copied


def test_each_new_line_is_copied_once_also_over_a_restart(log):
    append(log, "long ago\n")
    copied = copier_of(log)
    append(log, "one\ntw")
    assert copied() == ["one"]
    append(log, "o\n")
    assert copier_of(log)() == ["two"]


def test_the_rest_of_a_rotated_file_comes_first(log):
    copied = copier_of(log)
    append(log, "one\n")
    assert copied() == ["one"]
    append(log, "two\nthree\n")
    rotate(log)
    append(log, "one\nfour\n")
    assert copied() == ["two", "three", "one", "four"]
    assert copied() == []


def test_nothing_is_repeated_while_a_file_is_being_rotated(log):
    copied = copier_of(log)
    append(log, "one\n")
    rotate(log, truncate=False)
    assert copied() == ["one"]
    log.write_text("2\n")
    assert copied() == ["2"]


def test_lines_that_were_overwritten_are_reported(log, caplog):
    copied = copier_of(log)
    append(log, "one\n")
    copied()
    for text in ("two\n", "three\n"):
        append(log, text)
        rotate(log)
    assert copied() == ["three"]
    assert "may lack lines" in caplog.text


def test_lines_of_child_processes_become_objects_without_passwords(log):
    copied = copier_of(log, as_json=True)
    own = json_line(5.0, "INFO", "stdout", Origin("my-shop", "a:6700", "bill", 3), "paid")
    append(log, f'{own}\n{{"time": "redis://ada:hunter2@db"}}\n')
    first, second = copied()
    assert first == own
    wanted = {"topology": "my-shop", "worker": "a:6700", "task": None, "message": '{"time": "redis://ada:***@db"}'}
    assert wanted.items() <= json.loads(second).items()


def test_the_page_finds_lines_in_json_by_task_and_level():
    origin = Origin("shop", "a:6700", "bill", 3)
    lines = [json_line(5.0, "ERROR", "shop", origin, "a\nb\u2028c"), json_line(6.0, "INFO", "stdout", origin, "paid")]
    found = entries_in("\n".join([*lines, "from C\n"]), "a", 6700, 9.0)
    assert [(entry.at, entry.level, entry.task, entry.text) for entry in found] == [
        (5.0, "ERROR", 3, "shop: a\nb\u2028c"),
        (6.0, "", 3, "paid"),
        (6.0, "", 0, "from C"),
    ]
