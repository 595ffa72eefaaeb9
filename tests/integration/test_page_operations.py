"""An operator's work in a real browser, in front of `rainband up` with two supervisors."""

import json
import os
import signal
import subprocess
import sys
import urllib.request
from contextlib import suppress
from pathlib import Path

import pytest
from servers import free_port

from kit.browser import Browser, chromium
from kit.connectors import until
from kit.editing import User
from kit.own_network import own_network
from rainband import Client
from rainband.messaging.keys import key_file

long_only = pytest.mark.skipif(not os.environ.get("RAINBAND_LONG"), reason="set RAINBAND_LONG=1")
JOBS = """
import logging
from pathlib import Path

from rainband import State, StatefulBolt, TopologyBuilder
from rainband.sources import Block, FileSpout, Reader, Source, SourceSpout, WebhookSpout


class Spend(StatefulBolt):
    cents = State(0)

    def execute(self, tup):
        self.cents += tup["cents"]
        logging.getLogger("shop").warning("%s has spent %d", tup["who"], self.cents)


class Expired(Source):
    def open(self, partition, position):
        return ExpiredReader(self, position or 0)


class ExpiredReader(Reader):
    def __init__(self, source, position):
        self.source = source
        self.position = position

    def read(self, limit):
        rows = [] if self.position else [{"who": "ann", "cents": 5}]
        if rows:
            self.source.context.report_gap("a row has expired", 1)
        self.position = 1
        return Block(rows, self.source.context.decoder.decode, str)


def topology(name: str, port: int = 0, file: Path | None = None):
    fields = ["who", "cents"]
    builder = TopologyBuilder(name, {"topology.checkpoint.interval.secs": 0.2})
    if port:
        builder.set_spout("rows", WebhookSpout(port, outputs=fields))
    else:
        builder.set_spout("rows", FileSpout(file, follow=True) if file else SourceSpout(Expired(), outputs=fields))
    builder.set_bolt("spend", Spend(), parallelism=2).fields_grouping("rows", ["who"])
    return builder.create_topology()
"""


class Operator(User):
    def __init__(self, home, browser):
        super().__init__(browser)
        self.home = home
        self.variables = {**os.environ, "HOME": str(home), "RAINBAND_KEYS_DIR": str(key_file().parent)}
        self.ports = f"--port={free_port()}", f"-cui.port={free_port()}"
        (home / "shop").mkdir()
        (home / "shop" / "jobs.py").write_text(JOBS)

    def start(self):
        command = [sys.executable, "-P", "-m", "rainband", "up", "--supervisors=2", "--slots=2", "--json", *self.ports]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, env=self.variables, cwd=self.home)
        self.about = json.loads(self.process.stdout.readline())
        self.link = f"{self.about['page']}/#token={self.about['token']}"

    def stop(self):
        with self.process:
            self.process.send_signal(signal.SIGINT)

    def run(self, *words, check=True):
        command = [sys.executable, "-P", "-m", "rainband", *words]
        done = subprocess.run(command, capture_output=True, text=True, env=self.variables, cwd=self.home)
        assert not (check and done.returncode), done
        return done.stdout + done.stderr

    def visit(self, path=""):
        self.browser.open(f"{self.about['page']}/#/{path}")

    def confirm(self, text):
        self.browser.until_true(f"document.querySelector('dialog[open]')?.innerText.includes({json.dumps(text)})")
        self.look(text.replace(" ", "-"))
        self.trigger(selector="dialog .sure")

    def look_up(self, key, shown):
        self.browser.run(f"{self.element('.lookup input')}.value = {json.dumps(key)}")
        self.trigger("Look up")
        self.browser.until_true(f"document.querySelector('.lookup td code')?.innerText === {json.dumps(shown)}")

    def look(self, name):
        if folder := os.environ.get("RAINBAND_PICTURES"):
            self.browser.picture(Path(folder, f"{name}.png"))


@pytest.fixture(scope="module")
def operator(tmp_path_factory):
    chromium()
    with own_network(), Browser(chromium()) as browser:
        operator = Operator(tmp_path_factory.mktemp("home"), browser)
        operator.start()
        try:
            yield operator
        finally:
            operator.stop()
        expected = ("the server responded with a status of", "net::ERR_")
        assert [line for line in browser.console if not any(part in line for part in expected)] == []


def test_the_token_survives_a_dead_link_a_closed_tab_and_a_restart(operator):
    browser, bookmark = operator.browser, operator.link
    operator.visit("cluster")
    browser.until_text("A token is needed")
    with browser.second_tab():
        browser.log_in(bookmark)
        browser.until_true("!!localStorage.getItem('token')")
    browser.until_text("0 of 4 slots in use")
    browser.log_in(f"{operator.about['page']}/#token=dead")
    operator.trigger("Cluster")
    browser.until_text("0 of 4 slots in use")

    operator.stop()
    operator.start()
    assert (operator.home / ".rainband" / "ui-link").stat().st_mode & 0o077 == 0
    browser.run("localStorage.clear(); sessionStorage.clear()")
    browser.log_in(bookmark)
    operator.trigger("Cluster")
    browser.until_text("0 of 4 slots in use")


@long_only
def test_a_gap_is_accepted_by_name_on_a_page_that_gets_its_token_later(operator):
    browser = operator.browser
    operator.run("submit", "shop/jobs.py", "--", "name=gapped", check=False)
    browser.log_in(json.loads(operator.run("token", "create", "--json"))["link"])
    browser.until_text("read-only")
    browser.run("sessionStorage.clear()")
    operator.visit("topology/gapped/spend")
    browser.until_text("a row has expired")
    operator.look("read-only")
    assert "Kill" not in browser.text()
    assert "--accept-gaps" in operator.run("activate", "gapped", check=False)
    with browser.second_tab():
        browser.log_in(operator.link)
        browser.until_true(f"localStorage.getItem('token') === '{operator.about['token']}'")
    operator.trigger("Accept the gap")
    operator.confirm("activate gapped --accept-gaps")
    with Client(operator.about["nimbus"]) as client:
        until(lambda: not client.topology("gapped").failure() and client.topology("gapped").state("spend", "ann"))
    operator.look_up("'ann'", "5")
    operator.run("kill", "gapped", "--drop-state")


@long_only
def test_a_source_that_confirms_rows_on_two_supervisors_through_a_scale_down_a_restart_and_a_kill(operator):
    browser, port, people = operator.browser, free_port(), ["ann", "ben", "cat", "dan", "eve", "New York"]

    def post(who):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with suppress(OSError), opener.open(f"http://127.0.0.1:{port}/", json.dumps({"who": who, "cents": 5}).encode()):
            return True

    operator.run("submit", "shop/jobs.py", "-n", "3", "--", f"port={port}", "name=hooks")
    for who in people:
        until(lambda who=who: post(who))
    browser.log_in(operator.link)
    operator.visit("topology/hooks/spend")
    operator.look_up("New York", "5")
    operator.look("lookup")
    operator.trigger("Rebalance")
    operator.enter("parallelism", "9")
    browser.until_text("need as many slots, but the cluster has only 4")
    operator.look("slots")
    operator.trigger("Cancel")
    operator.run("rebalance", "hooks", "-n", "1")
    assert operator.run("logs", "hooks", "--component", "spend").count("has spent 5") == len(people)
    operator.visit("logs/hooks/spend")
    for who in people:
        browser.until_text(f"{who} has spent 5")

    operator.stop()
    operator.start()
    with Client(operator.about["nimbus"]) as client:
        assert client.topology("hooks").wait_running(120).restarts == 0
    operator.visit("topology/hooks/spend")
    operator.trigger("Kill")
    operator.confirm("It waits while rows move")
    operator.trigger("Roll back to run it again")
    operator.confirm("It continues where it was killed")
    browser.until_text("Rolled back to version 1")
    until(lambda: post("ann"))
    assert "cents = 10" in until(lambda: "10" in (said := operator.run("state", "hooks", "spend", "ann")) and said)
    operator.run("kill", "hooks", "--drop-state")


@long_only
def test_a_rollback_that_was_reviewed_before_another_submit_is_refused(operator):
    browser, rows = operator.browser, operator.home / "rows.csv"
    rows.write_text("who,cents\nann,5\n")
    submit = "submit", "shop/jobs.py", "--", "filed", f"file={rows}"
    operator.run(*submit)
    operator.run("kill", "filed")
    browser.log_in(operator.link)
    operator.visit("versions/filed/1")
    browser.until_text("It continues where it was killed")
    assert "rainband rollback filed --to 1 --with-state" in operator.run(*submit)
    operator.confirm("It continues where it was killed")
    browser.until_text("Version 2 of filed has started since")
    browser.until_text("Restore its state")
    operator.look("outdated-rollback")
    assert "It continues where it was killed" not in browser.text()
    operator.run("kill", "filed", "--drop-state")


@long_only
def test_the_dead_letters_are_asked_for_again_after_an_error(operator):
    browser, rows = operator.browser, operator.home / "wrong.csv"
    rows.write_text("who,cents\nann,many\n")
    operator.run("submit", "shop/jobs.py", "--", "wrong", f"file={rows}", check=False)
    browser.log_in(operator.link)
    browser.run("""window.isStarting = true;
        window.fetch = ((send) => (path, options) => (isStarting && path.endsWith("/dead-letters")
            ? Promise.resolve(Response.json({ message: "no worker answers" }, { status: 504 })) : send(path, options)
        ))(fetch); location.hash = "#/letters/wrong/";""")
    browser.until_text("o worker answers")
    browser.run("isStarting = false")
    browser.until_true("!document.body.innerText.includes('o worker answers')")
    browser.until_text("many")
    operator.look("letters")
    operator.run("kill", "wrong", "--drop-state")


@long_only
def test_the_words_for_a_start_and_for_a_partial_drop(operator):
    def show(module, call):
        return operator.browser.run(f"import('./{module}.js').then((module) => JSON.stringify({call}))")

    operator.browser.log_in(operator.link)
    for cure, word in [("", "starting"), ("See: rainband errors shop", "degraded")]:
        health = {"verdict": "degraded", "findings": [{"verdict": "degraded", "kind": "missing_workers", "cure": cure}]}
        assert f'"{word}"' in show("words", f"module.verdict({json.dumps(health)})")
    outcomes = [{"component": "spend", "result": result, "why": "spend.last"} for result in ("dropped", "continues")]
    for some, words in [(outcomes, " loses part of its state"), (outcomes[:1], " dropped")]:
        view = f"new module.Handover().view({json.dumps({'components': some})}, {{ components: {{}} }})"
        assert words in show("handover", view)
