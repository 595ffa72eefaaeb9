"""The guide to the editor works as written, in a real browser."""

import contextlib
import os
import re
import sqlite3
from pathlib import Path

import pytest

from kit.browser import Browser, chromium
from kit.connectors import until
from kit.editing import User, rainband_edit
from kit.own_network import own_network
from kit.pages import DOCS, LIMIT_S

pytestmark = pytest.mark.usefixtures("without_pandas")
STEPS = (DOCS / "guide" / "editor.md").read_text().partition("\nrainband edit flows\n")[2]
QUICK = "-ctopology.checkpoint.interval.secs=0.2"


def counts_of_windows(database: Path) -> list[int]:
    with (
        contextlib.suppress(sqlite3.OperationalError),
        contextlib.closing(sqlite3.connect(f"file:{database}?mode=ro", uri=True)) as reader,
    ):
        return [n for (n,) in reader.execute("SELECT sum(n) FROM output GROUP BY window_start ORDER BY window_start")]
    return []


class Steps:
    """Clicks the words in bold and enters the words in backticks, in the order in which the page has them."""

    def __init__(self, user):
        self.user = user
        self.to_click = iter(re.findall(r"\*\*(.+?)\*\*", STEPS))
        self.to_enter = iter(re.findall(r"`(\w+)`", STEPS))

    def click(self, times):
        for _ in range(times):
            self.user.click(next(self.to_click))

    def draw_the_flow(self):
        self.user.enter("name", next(self.to_enter))
        self.click(4)
        self.user.enter("size", next(self.to_enter))
        self.user.select("size unit", next(self.to_enter).removesuffix("s"))
        self.click(3)


@pytest.mark.skipif(not os.environ.get("RAINBAND_LONG"), reason="test_editor.py has these steps; set RAINBAND_LONG=1")
def test_a_reader_builds_deploys_and_changes_a_flow_in_the_editor(tmp_path, monkeypatch):
    monkeypatch.setattr("kit.browser.PATIENCE_S", LIMIT_S)
    program, flows = chromium(), tmp_path / "flows"
    with own_network(), rainband_edit(flows, tmp_path, QUICK) as editor, Browser(program) as browser:
        user = User(browser)
        steps = Steps(user)
        click, to_click, to_enter = steps.click, steps.to_click, steps.to_enter

        browser.open(editor.page)
        steps.draw_the_flow()
        click(2)
        browser.until_true("document.querySelectorAll('.results .legend li').length === 4")
        until(lambda: 20 in counts_of_windows(flows / "shop.db"))

        user.choose_step(next(to_click))
        click(2)
        user.select("column", next(to_enter))
        user.enter("value", next(to_enter))
        browser.until_text("Undeployed changes")
        click(2)
        browser.until_text("No undeployed changes")
        until(lambda: max(counts_of_windows(flows / "shop.db")[-2:]) < 20)
        click(2)
        browser.until_text("is stopped")
        assert browser.run("document.querySelector('.sql textarea').value") == (flows / "shop.sql").read_text()
    assert (list(to_click), list(to_enter)) == ([], [])
