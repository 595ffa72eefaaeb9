"""The tutorial works as printed: its files are saved, its changes are applied and its commands are typed, in order."""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import sqlite3
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import psutil

from kit.browser import Browser, chromium
from kit.connectors import until
from kit.editing import User, rainband_edit
from kit.own_network import own_network
from kit.patience import PATIENCE

TUTORIAL = Path(__file__).resolve().parents[2] / "docs" / "start" / "tutorial.md"
IN_THE_TERMINAL, IN_THE_EDITOR = TUTORIAL.read_text().split("\n## 11. ")
FILE_OR_BLOCK = re.compile(r"(?:as|Change) `(?P<file>\w+\.\w+)`|^```(?P<language>\w*)\n(?P<text>.*?)^```$", re.M | re.S)
VARYING = re.compile(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d|\d+\.\d+ ?s\b|pid \d+")
QUESTION = re.compile(r"rainband state |rainband dead-letters \w+$|sort ")  # the reader is told to repeat these
LIMIT_S = 120 * PATIENCE
QUICK = "-ctopology.checkpoint.interval.secs=0.2"


def patched(program: str, diff: str) -> str:
    lines = diff.splitlines(keepends=True)
    old, new = ("".join(line[1:] for line in lines if line[0] != other) for other in "+-")
    assert program.count(old) == 1, f"the change does not fit:\n{diff}"
    return program.replace(old, new)


def is_as_shown(printed: str, shown: str) -> bool:
    lines = VARYING.sub("#", shown).splitlines(keepends=True)
    pattern = "".join(r"(?:.*\n)*" if line == "...\n" else re.escape(line) for line in lines)
    return re.fullmatch(pattern, VARYING.sub("#", printed)) is not None


def type_in(command: str, shown: str) -> None:
    deadline = time.monotonic() + LIMIT_S
    while True:
        line = ["sh", "-c", f"exec 2>&1; {command}"]  # a reader sees warnings too
        done = subprocess.run(line, capture_output=True, text=True, timeout=LIMIT_S, check=False)
        if done.returncode == 0 and is_as_shown(done.stdout, shown):
            return
        may_repeat = QUESTION.match(command) and time.monotonic() < deadline
        assert may_repeat, f"$ {command}\n{done.stdout}"
        time.sleep(0.2)


@contextlib.contextmanager
def second_terminal(command: str) -> Iterator[None]:
    """Runs the cluster on a free port, because other tests run beside this one."""
    with subprocess.Popen([*shlex.split(command), "--port", "0"], stdout=subprocess.PIPE, text=True) as up:
        try:
            assert any(line.startswith("next:") for line in up.stdout)
            yield
        finally:
            below = psutil.Process(up.pid).children(recursive=True)
            up.terminate()
            for process in psutil.wait_procs(below, timeout=LIMIT_S)[1]:
                process.kill()


def test_a_reader_gets_what_the_tutorial_shows(tmp_path, monkeypatch):
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    typed = []
    with contextlib.ExitStack() as terminals:
        for found in FILE_OR_BLOCK.finditer(IN_THE_TERMINAL):
            if found["file"]:
                file = Path(found["file"])
            elif found["language"] == "diff":
                file.write_text(patched(file.read_text(), found["text"]))
            elif found["language"] != "console":
                file.write_text(found["text"])
            else:
                for command, shown in re.findall(r"^\$ (.*)\n((?:[^$].*\n)*)", found["text"], re.M):
                    if command == "rainband up":
                        terminals.enter_context(second_terminal(command))
                    else:
                        type_in(command, shown)
                    typed.append(command)
    assert typed == re.findall(r"^\$ (.*)", IN_THE_TERMINAL, re.M)
    assert typed[-1] == "rainband kill sales"


def counts_of_windows(database: Path) -> list[int]:
    with (
        contextlib.suppress(sqlite3.OperationalError),
        contextlib.closing(sqlite3.connect(f"file:{database}?mode=ro", uri=True)) as reader,
    ):
        return [n for (n,) in reader.execute("SELECT sum(n) FROM output GROUP BY window_start ORDER BY window_start")]
    return []


def test_a_reader_builds_deploys_and_changes_a_flow_in_the_editor(tmp_path, monkeypatch):
    """What the tutorial has in bold is clicked, and what it has in backticks is entered, in its order."""
    monkeypatch.setattr("kit.browser.PATIENCE_S", LIMIT_S)
    program, flows = chromium(), tmp_path / "flows"
    to_click = iter(re.findall(r"\*\*(.+?)\*\*", IN_THE_EDITOR))
    to_enter = iter(re.findall(r"`(\w+)`", IN_THE_EDITOR.partition("$ rainband edit flows\n")[2]))
    with own_network(), rainband_edit(flows, tmp_path, QUICK) as editor, Browser(program) as browser:
        user = User(browser)

        def click(times):
            for _ in range(times):
                user.click(next(to_click))

        browser.open(editor.page)
        user.enter("name", next(to_enter))
        click(4)
        user.enter("size", next(to_enter))
        user.select("size unit", next(to_enter).removesuffix("s"))
        click(5)
        browser.until_true("document.querySelectorAll('.results .legend li').length === 4")
        until(lambda: 20 in counts_of_windows(flows / "shop.db"))

        user.choose_step(next(to_click))
        click(2)
        user.select("column", next(to_enter))
        user.enter("value", next(to_enter))
        browser.until_text("The flow that you see differs from it")
        click(2)
        browser.until_text("It is the flow that you see")
        until(lambda: max(counts_of_windows(flows / "shop.db")[-2:]) < 20)
        click(2)
        browser.until_text("is stopped")
        assert browser.run("document.querySelector('.sql textarea').value") == (flows / "shop.sql").read_text()
    assert (list(to_click), list(to_enter)) == ([], [])
