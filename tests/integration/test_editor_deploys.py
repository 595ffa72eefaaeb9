"""What the editor shows is what runs, whatever the browser does. The tests share a cluster, and one flow in turn."""

import json
import os
import socket
import sqlite3
import subprocess
import sys
import time
from contextlib import closing, suppress
from pathlib import Path

import pytest

from kit.browser import PATIENCE_S, Browser, chromium
from kit.editing import User, rainband_edit
from kit.own_network import own_network
from rainband.ui.editor.topology_names import make_unique_name

pytestmark = pytest.mark.usefixtures("without_pandas")
NAME = "my shop"
TOPOLOGY = make_unique_name(NAME)
STAGES = ("checking", "submitting", "loading", "starting")
LONG = bool(os.environ.get("RAINBAND_LONG"))
# Each process that imports it waits, or fails, while the test says so.
MODULE = """
import sys, time
from pathlib import Path

marks = {{"--dry-run": "checking", "submit ": "submitting", "load_check": "loading", "editor/__main__": "previewing"}}
stage = next((stage for mark, stage in marks.items() if mark in " ".join(sys.orig_argv)), "starting")
gate = Path({home!r}, stage)
if gate.exists():
    gate.with_suffix(".reached").touch()
    while gate.exists():
        if gate.read_text():
            raise RuntimeError(gate.read_text())
        time.sleep(0.02)

def same(cents: int) -> int:
    return cents
"""
TEXT = """CREATE FUNCTION same AS 'gates.same' LANGUAGE PYTHON;
CREATE TABLE orders (customer INT, cents INT) WITH (connector = 'file', path = '{home}/o.csv', follow = true);
CREATE TABLE customers (id INT, name VARCHAR) WITH (connector = 'file', path = '{home}/customers.csv');
CREATE VIEW paid AS SELECT * FROM orders WHERE cents > 0;
CREATE VIEW named AS SELECT * FROM paid JOIN customers ON customer = id;
CREATE VIEW totals AS SELECT name, sum(same(cents)) AS cents FROM named GROUP BY ALL;
CREATE TABLE output (PRIMARY KEY (name)) WITH (connector = 'sqlite', url = 'sqlite:///{home}/out.db');
INSERT INTO output SELECT * FROM totals;
"""
BROKEN_WORDS = r"""(() => {
  const shown = document.querySelector('dialog[open]') ?? document.body;
  const texts = document.createTreeWalker(shown, NodeFilter.SHOW_TEXT);
  const words = /(?<!\S)[a-z]{2,20}(?!\S)/gi;
  const broken = [];
  while (texts.nextNode()) for (const {0: word, index} of texts.currentNode.data.matchAll(words)) {
    const range = new Range();
    range.setStart(texts.currentNode, index);
    range.setEnd(texts.currentNode, index + word.length);
    if (new Set([...range.getClientRects()].map(({top}) => top)).size > 1) broken.push(word);
  }
  return broken;
})()"""
OUT_OF_REACH = """[...document.querySelectorAll('button, a')]
  .filter((one) => !one.closest('.board, .room, .body') && one.getBoundingClientRect().right > 420)
  .map((one) => one.innerText)"""
EDGES = "[...document.querySelectorAll('.edge title')].map((one) => one.textContent)"

GROUPINGS = "[...document.querySelectorAll('.grouping')].map((one) => one.innerText)"


def until(condition):
    end = time.monotonic() + 3 * PATIENCE_S
    while not condition():
        assert time.monotonic() < end
        time.sleep(0.05)


class Shop:
    def __init__(self, home, served, browser):
        self.home, self.served, self.browser, self.user = home, served, browser, User(browser)
        self.file = Path(served.flows) / f"{NAME}.sql"
        self.text = TEXT.format(home=home)

    def open(self, path=f"flows/{NAME}"):
        self.browser.open(f"{self.served.address}/#/{path}")

    def version(self):
        versions = self.served.post("/api/flows/running", {"name": NAME})[1]["versions"]
        return versions[-1]["number"] if versions else 0

    def ensure_runs(self):
        if not self.version():
            assert self.served.post("/api/flows/deploy", {"name": NAME, "text": self.text, "overwrite": True})[0] == 200

    def type(self, text):
        self.user.click("Both")
        self.browser.run("document.querySelector('.sql textarea').select()")
        self.browser.type(text)
        self.user.settle()

    def hold(self, stage):
        """Deploy, up to that stage."""
        if stage != "checking":
            self.user.click("Deploy")
            self.browser.until_text("The cluster would accept this flow")
        (self.home / stage).touch()
        self.user.click(selector="button.sure")
        until((self.home / f"{stage}.reached").exists)
        (self.home / f"{stage}.reached").unlink()

    def stored(self):
        with suppress(sqlite3.OperationalError), closing(sqlite3.connect(self.home / "out.db")) as reader:
            return dict(reader.execute("SELECT name, cents FROM output"))

    def dialog(self):
        return self.browser.run("document.querySelector('dialog[open]').innerText")

    def look(self, name):
        """At a narrow window. With RAINBAND_PICTURES=FOLDER, it also takes pictures."""
        for width, dark in ((420, True), (1280, False)):
            self.browser.resize(width, 900, dark=dark)
            self.user.settle()
            if folder := os.environ.get("RAINBAND_PICTURES"):
                self.browser.picture(Path(folder, f"{name}-{width}.png"))
            if width == 420:
                assert self.browser.run("document.documentElement.scrollWidth") <= width
                assert (self.browser.run(BROKEN_WORDS), self.browser.run(OUT_OF_REACH)) == ([], [])


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    chromium()
    home = tmp_path_factory.mktemp("home")
    (home / "o.csv").write_text("customer,cents\n1,1\n1,100\n2,5\n")
    (home / "customers.csv").write_text("id,name\n1,ann\n2,ben\n")
    with (
        pytest.MonkeyPatch.context() as patch,
        own_network(),
        rainband_edit(home / "flows", home, "-ctopology.checkpoint.interval.secs=0.2") as served,
        Browser(chromium()) as browser,
    ):
        patch.setattr("kit.browser.PATIENCE_S", 3 * PATIENCE_S)  # a deploy starts several processes in turn
        (home / "flows" / "gates.py").write_text(MODULE.format(home=str(home)))
        browser.open(served.page)
        browser.until_text("empty canvas")
        yield Shop(home, served, browser)
        expected = ("the server responded with a status of 4", "a dialog: beforeunload")
        assert [line for line in browser.console if not any(part in line for part in expected)] == []


@pytest.mark.skipif(not LONG, reason="set RAINBAND_LONG=1")
def test_a_deploy_that_fails_after_a_reload_is_reported_with_its_text(shop):
    shop.open()
    shop.type(shop.text)
    shop.hold("submitting")
    shop.browser.reload()
    shop.browser.until_text("A deploy is in progress")
    (shop.home / "submitting").write_text("no luck")
    shop.browser.until_text("no luck")
    (shop.home / "submitting").unlink()
    assert "not running" in shop.browser.text()
    shop.user.click("Open its SQL")
    assert shop.user.steps() == ["orders", "customers", "paid", "named", "totals", "output"]
    shop.user.click("Save")


@pytest.mark.parametrize(
    ("stage", "how"),
    [(stage, how) for stage in STAGES for how in ("reload", "close")] if LONG else [("starting", "reload")],
)
def test_a_deploy_is_completed_or_not_begun_when_the_page_goes(shop, stage, how):
    if stage == "loading":  # only a new version is loaded before it starts
        shop.ensure_runs()
    before, text = shop.version(), f"{shop.text}-- {stage} {how}\n"
    with shop.browser.second_tab():  # which needs no token
        shop.open()
        shop.type(text)
        shop.hold(stage)
        if how == "reload":
            shop.browser.reload()
            shop.browser.until_text("Deploy" if stage == "checking" else "A deploy is in progress")
            (shop.home / stage).unlink()
            if stage != "checking":
                shop.browser.until_text("No undeployed changes")
                shop.user.click("Both")
                shop.browser.until_text(f"-- {stage} {how}")
    (shop.home / stage).unlink(missing_ok=True)
    if stage != "checking":
        until(lambda: shop.file.read_text() == text and shop.stored() == {"ann": 101, "ben": 5})
        shop.open()
        shop.browser.until_text(f"Version {before + 1} has been running since")
    assert shop.version() == before + (stage != "checking")


def test_the_page_and_the_canvas_show_the_same_steps_on_a_narrow_screen_too(shop):
    shop.ensure_runs()
    if shop.version() > 1:  # the page counts the rows of the running version, and an earlier one has read them all
        again = {"name": NAME, "text": shop.text, "overwrite": True, "replace": True, "drop_state": ["*"]}
        assert shop.served.post("/api/flows/deploy", again)[0] == 200
    browser, names = shop.browser, {"orders", "customers", "paid", "named", "totals", "output"}
    shop.open(f"topology/{TOPOLOGY}/")
    browser.until_text("read once")
    assert set(browser.run("[...document.querySelectorAll('.node strong')].map((one) => one.innerText)")) == names
    assert "customers → named" in browser.run(EDGES)
    assert [name for name in ("output-", "result-") if name in browser.text()] == []
    until(lambda: shop.stored() == {"ann": 101, "ben": 5})
    browser.until_text("3 out")
    browser.until_true("/3 in, [2-9] out/.test(document.body.innerText)")  # a total may have been updated on the way
    assert {"fused", "fields (name)"} <= set(browser.run(GROUPINGS))
    shop.look("page")
    shop.user.click("Components")
    assert "customers → paid, named → totals" in browser.run(EDGES)
    shop.look("components")
    shop.user.click("Open in the editor")
    browser.until_true("document.querySelectorAll('.step .live').length === 6")
    browser.until_text("sample: 3")
    browser.until_text("3 out")
    shop.look("canvas")
    shop.user.click("Stop")
    browser.until_text("is stopped")
    shop.user.click("Start")
    browser.until_text("has been running since")
    shop.type(shop.text.replace("cents > 0", "cents > 50"))
    browser.until_text("Undeployed changes: paid (changed).")
    shop.user.click("Undo")
    browser.until_text("No undeployed changes")

    shop.user.click("Deploy")  # the choices of a dialog that is canceled change nothing
    shop.user.click(selector="[name=start-over]")
    shop.user.click(selector="[name=empty]")
    shop.user.element("[name=empty]:checked")
    shop.user.click("Cancel")
    assert "owns_table" not in browser.run("document.querySelector('.sql textarea').value")


@pytest.mark.skipif(not LONG, reason="set RAINBAND_LONG=1")
def test_a_refused_state_is_kept_through_a_deploy_and_a_rollback(shop):
    shop.ensure_runs()
    browser, user = shop.browser, shop.user
    until(lambda: shop.stored() == {"ann": 101, "ben": 5})
    shop.open()
    shop.type(shop.text.replace("output", "results").replace("'sqlite',", "'sqlite', table = 'output',"))
    user.click("Canvas")
    user.click("Deploy")
    browser.until_text("Keep that state, drop it, or start from the beginning.")
    shop.look("keep")
    user.click("Keep its state")
    browser.until_text("The cluster would accept this flow")
    assert "Starting without state" not in shop.dialog()
    user.click("In a terminal")
    assert "--rename-state output-totals=results-totals" in shop.dialog()
    shop.look("kept")
    user.click("Replace")
    browser.until_text("No undeployed changes")

    user.click("Roll back")
    browser.until_text("The change applies only to new rows")
    assert "Starting without state" not in shop.dialog()
    user.click("Roll back")
    browser.until_text("a rollback to version")
    assert not shop.served.post("/api/flows/running", {"name": NAME})[1]["has_started_over"]


@pytest.mark.skipif(not LONG, reason="set RAINBAND_LONG=1")
def test_a_change_starts_over_and_is_rolled_back(shop):
    shop.ensure_runs()
    browser, user = shop.browser, shop.user
    until(lambda: shop.stored() == {"ann": 101, "ben": 5})
    shop.open()
    shop.type(shop.text.replace("cents > 0", "cents > 50").replace("sum(", "max("))
    browser.until_text("Undeployed changes: paid (changed), totals (changed)")
    user.click("Canvas")
    user.click("Deploy")
    browser.until_text("state of totals refused")
    assert [word for word in ("output-", "partial", "HUGEINT", "bolt") if word in shop.dialog()] == []
    shop.look("refused")
    user.click(selector="[name=start-over]")
    user.click(selector="[name=empty]")
    shop.look("start-over")
    user.click("Replace")
    browser.until_text("No undeployed changes")
    until(lambda: shop.stored() == {"ann": 100})
    assert shop.served.post("/api/flows/running", {"name": NAME})[1]["has_started_over"]

    user.click("Roll back")
    user.click("Drop its state")
    browser.until_text("The change applies only to new rows")
    assert "A step that starts over loses the rows it has seen so far" in shop.dialog()
    assert "Starting without state: totals." in shop.dialog()
    shop.look("rollback")
    user.click(selector="[name=start-over]")
    user.click("Roll back")
    browser.until_text("a rollback to version")
    browser.until_text("paid (changed), totals (changed), output (changed)")
    until(lambda: shop.stored() == {"ann": 101, "ben": 5})
    browser.until_text("2\u00a0rows in total")
    browser.until_text("This table already had rows when the flow started")
    user.click("Table")
    browser.reload()
    browser.until_text("2\u00a0rows in total")  # the sink is still the chosen step
    user.element(".results [aria-pressed=true]", "Table")
    shop.look("differs")
    user.click("Differences")
    assert "- CREATE VIEW paid AS SELECT * FROM orders WHERE cents > 0;" in shop.dialog()
    shop.look("differences")
    user.click("Open the running version")
    browser.until_text("No undeployed changes")
    user.click("Save")

    module = shop.file.with_name("gates.py")
    module.write_text(module.read_text() + "# changed\n")
    browser.until_text("gates.py (changed)")
    shop.open(f"versions/{TOPOLOGY}/")
    user.click("Roll back")
    user.element("[name=start-over]")


@pytest.mark.skipif(not LONG, reason="set RAINBAND_LONG=1")
def test_a_finished_flow_says_that_a_change_has_no_effect(shop):
    text = shop.text.replace(", follow = true", "").replace("out.db", "finished.db")
    assert shop.served.post("/api/flows/deploy", {"name": "finished", "text": text})[0] == 200
    shop.open("flows/finished")
    shop.browser.until_text("Version 1 has finished")
    shop.user.element(".status", "finished")
    shop.type(text.replace("cents > 0", "cents > 50"))
    shop.user.click("Deploy")
    shop.browser.until_text("the results will not change unless you start from the beginning")
    shop.user.click("Cancel")
    shop.type(text.replace("KEY (name)", "KEY (shop)").replace("SELECT name,", "SELECT 1 AS shop, name,"))
    shop.user.click("Deploy")
    shop.browser.until_text("output: 1 of these rows replace an earlier one with the same shop")
    shop.browser.until_text("output: Its table keeps the key (name)")
    shop.look("warnings")


@pytest.mark.skipif(not LONG, reason="set RAINBAND_LONG=1")
def test_the_dialog_asks_for_parameters(shop):
    text = """CREATE TABLE orders (customer INT, cents INT) WITH (connector = 'file', path = $folder || '/o.csv');
CREATE TABLE kept WITH (connector = 'sqlite', url = 'sqlite:///' || $folder || '/kept.db');
INSERT INTO kept SELECT cents, $note AS note FROM orders WHERE customer = 2;
"""
    assert shop.served.post("/api/flows/save", {"name": "staged", "text": text})[0] == 200
    shop.open("flows/staged")
    shop.browser.until_text("$folder has no value")
    shop.user.click("Deploy")
    shop.user.enter("parameter folder", str(shop.home))
    shop.user.enter("parameter note", "it's <b>")
    shop.user.click("Use these values")
    shop.browser.until_text("The cluster would accept this flow")
    shop.look("parameters")
    shop.user.click(selector="button.sure")
    shop.browser.until_text("Version 1 has finished")
    with closing(sqlite3.connect(shop.home / "kept.db")) as reader:
        assert reader.execute("SELECT cents, note FROM kept").fetchall() == [(5, "it's <b>")]
    assert shop.served.post("/api/flows/running", {"name": "staged", "text": text})[1]["differences"] == []


def test_edit_says_that_its_nimbus_does_not_answer(tmp_path):
    command = [sys.executable, "-P", "-m", "rainband", "edit", str(tmp_path), "--json", "--port=0"]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "env": {**os.environ, "HOME": str(tmp_path)}}
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        seed = f"127.0.0.1:{unused.getsockname()[1]}"
        with subprocess.Popen([*command, f"-cnimbus.seeds={json.dumps([seed])}"], text=True, **pipes) as process:
            try:
                assert f"no Nimbus is responding at {seed}" in process.stderr.readline()
            finally:
                process.terminate()
