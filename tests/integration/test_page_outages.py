"""The pages say when their figures are old, and show served functions in full. The tests share one `rainband up`."""

import json
import os
import signal
import subprocess
import sys
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from servers import free_port

from kit.browser import Browser, chromium
from kit.connectors import until
from kit.editing import User
from kit.own_network import own_network
from rainband import Client
from rainband.messaging.keys import key_file
from rainband.nimbus.deploys.killed import KEPT_S
from rainband.ui.access import Role
from rainband.ui.tokens import TokenFile

JOB = """
from rainband import State, StatefulBolt, TopologyBuilder
from rainband.drpc import serve
from rainband.sources import FileSpout


class Spend(StatefulBolt):
    cents = State(0)

    def execute(self, tup):
        self.cents += int(tup["cents"])
        print(tup["who"], "has spent")

    @serve
    def balance(self, request):
        return self.cents // request.get("parts", 1)

    @serve(once="id")
    def charge(self, request):
        self.cents += 1


builder = TopologyBuilder("shop", {"topology.checkpoint.interval.secs": 0.2})
builder.set_spout("rows", FileSpout("ROWS", follow=True))
builder.set_bolt("spend", Spend()).fields_grouping("rows", ["who"])
topology = builder.create_topology()
"""
SILENT = "The server is not responding"
VERDICTS = (
    "[...document.querySelectorAll('.verdict, .sentence, .status.active')].filter((one) => one.checkVisibility())"
)


class Operator(User):
    def __init__(self, home, browser):
        super().__init__(browser)
        self.home = home
        self.variables = {**os.environ, "HOME": str(home), "RAINBAND_KEYS_DIR": str(key_file().parent)}
        self.drpc = f"127.0.0.1:{free_port()}"
        self.tokens = TokenFile(home / "tokens.json")
        self.rows = home / "rows.csv"
        self.rows.write_text("who,cents\nann,5\n")
        (home / "shop").mkdir()
        (home / "shop" / "job.py").write_text(JOB.replace("ROWS", str(self.rows)))

    def start(self):
        options = (
            "--port=0",
            "-cui.port=0",
            f"-ctopology.drpc.servers={self.drpc}",
            f"-cui.tokens.file={self.tokens.path}",
        )
        command = [sys.executable, "-P", "-m", "rainband"]
        self.process = subprocess.Popen(
            [*command, "up", "--json", *options], stdout=subprocess.PIPE, env=self.variables
        )
        self.about = json.loads(self.process.stdout.readline())
        self.submit()
        self.log_in(self.about["token"])

    def submit(self, *options):
        command = [sys.executable, "-P", "-m", "rainband", "submit", "shop/job.py", f"--nimbus={self.about['nimbus']}"]
        subprocess.run([*command, *options], env=self.variables, cwd=self.home, check=True)

    def stop(self):
        self.process.send_signal(signal.SIGINT)
        self.process.wait()

    def log_in(self, token):
        self.browser.log_in(f"{self.about['page']}/#token={token}")
        self.browser.until_true(f"sessionStorage.getItem('token') === '{token}'")

    def visit(self, path, text):
        self.browser.open(f"{self.about['page']}/#/{path}")
        self.browser.until_text(text)

    def call(self, function, **request):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(f"http://{self.drpc}/drpc/{function}", json.dumps(request).encode()) as answer:
                return answer.status
        except urllib.error.HTTPError as error:
            with error:
                return error.code

    def add_row(self, who):
        with self.rows.open("a") as file:
            file.write(f"{who},1\n")

    def until_stale(self, reason):
        self.browser.until_text(reason)
        self.browser.until_text("Last updated at")
        assert self.browser.run(f"{VERDICTS}.length") == 0

    def look(self, name):
        if folder := os.environ.get("RAINBAND_PICTURES"):
            self.browser.picture(Path(folder, f"{name}.png"), whole=True)


@pytest.fixture(scope="module")
def operator(tmp_path_factory):
    with own_network(), Browser(chromium()) as browser:
        operator = Operator(tmp_path_factory.mktemp("home"), browser)
        try:
            operator.start()
            yield operator
        finally:
            with operator.process:
                operator.stop()
        expected = ("the server responded with a status of", "net::ERR_")
        assert [line for line in browser.console if not any(part in line for part in expected)] == []


def test_served_functions_have_their_urls_tokens_latency_and_errors(operator):
    browser = operator.browser
    until(lambda: operator.call("balance", who="ann") == 200)
    assert (operator.call("balance", who="ann", parts=0), operator.call("charge", who="ann", id=1)) == (500, 401)
    operator.visit("topology/shop/", f"POST http://{operator.drpc}/drpc/balance")
    browser.until_text("not needed on this machine")
    browser.until_text("needed: it changes state")
    browser.until_text("Function balance: ZeroDivisionError")
    cell = "document.querySelector('.functions [data-name=\"{}\"]').innerText"
    browser.until_true(f"{cell.format('p99 now')} === '–' && {cell.format('Calls')} !== '0'")
    assert browser.run(cell.format("Latency p50")).endswith("s")
    operator.look("functions")
    until(lambda: operator.call("balance", who="ann", parts=0) and browser.run("!!document.querySelector('.degraded')"))
    assert "balance" in browser.run("document.querySelector('.finding.degraded').innerText")
    operator.look("failing-function")
    operator.visit("settings/shop/", f'["{operator.drpc}"]')


def test_dialogs_say_what_follows_and_explain_wrong_numbers(operator):
    browser = operator.browser
    operator.visit("topology/shop/spend", "State of a key")
    for button, text in ("Kill", f"for {KEPT_S / 86400:g} days"), ("Deactivate", "Calls that change state wait"):
        operator.trigger(button)
        browser.until_text(text)
        operator.trigger("Cancel")
    operator.trigger("Rebalance")
    for field, number in ("parallelism", "0"), ("parallelism", "2.5"), ("parallelism", "1e9"):
        operator.enter(field, number)
        browser.until_text(f"{number} is not valid for Parallelism.\nEnter a whole number from 1 to 1,000.")
    operator.look("rebalance")
    operator.enter("parallelism", "2")
    browser.until_text("Uses 2\N{NO-BREAK SPACE}workers")
    operator.trigger("Cancel")
    operator.enter("key", "ann 7200")
    operator.trigger("Look up")
    browser.until_text("Its keys have 1 part: who")


def test_the_filters_of_the_logs_are_in_their_address(operator):
    browser = operator.browser
    filters = "[...document.querySelectorAll('.seek :is(input, select)')].map((one) => one.value).join('|')"
    operator.visit("logs/shop/spend", "ann has spent")
    browser.run("document.querySelector('[type=search]').focus()")
    browser.type("100% a/b")
    browser.until_text("No matching log entries")
    browser.reload()
    browser.until_text("No matching log entries")
    browser.until_true(f"{filters} === '100% a/b|spend|'")
    operator.trigger("Logs")
    browser.until_true(f"{filters} === '||'")
    browser.until_text("ann has spent")


@pytest.mark.parametrize("role", [Role.READ, Role.OPERATE])
def test_another_link_takes_nothing_from_a_bookmarked_tab(operator, role):
    browser = operator.browser
    browser.run("sessionStorage.clear()")
    operator.visit("topology/shop/", "Kill")
    with browser.second_tab():
        operator.log_in(operator.tokens.create("guest", role))
        browser.until_text("read-only" if role is Role.READ else "shop")
    operator.visit("topology/shop/", "Kill")
    operator.tokens.revoke("guest")
    operator.visit("topology/shop/", "Kill")


def test_revoking_a_token_ends_the_live_page_and_its_tap(operator):
    browser = operator.browser
    browser.run("localStorage.clear(); sessionStorage.clear()")
    operator.log_in(operator.tokens.create("anna", Role.OPERATE))
    operator.visit("topology/shop/spend", "Show live tuples")
    operator.trigger("Show live tuples")
    until(lambda: operator.add_row("ben") or browser.run("document.body.innerText.includes('ben')"))
    operator.tokens.revoke("anna")
    operator.add_row("secret")
    with Client(operator.about["nimbus"]) as client:
        until(lambda: client.topology("shop").state("spend", "secret"))
    operator.until_stale("rainband token create")
    assert "secret" not in browser.text()
    operator.look("revoked")
    operator.log_in(operator.about["token"])


@pytest.mark.parametrize("path", ["topology/shop/", "settings/shop/"])
def test_a_server_that_hangs_is_reported_until_it_answers_again(operator, path):
    operator.visit(path, "active")
    operator.browser.until_true("!!document.querySelector('table')")
    operator.process.send_signal(signal.SIGSTOP)
    try:
        operator.until_stale(SILENT)
    finally:
        operator.process.send_signal(signal.SIGCONT)
    operator.browser.until_true(f"{VERDICTS}.length > 0 && !document.querySelector('.stale')")


@pytest.mark.parametrize("path", ["", "cluster", "events/shop/", "letters/shop/", "logs/shop/", "versions/shop/"])
def test_each_page_marks_its_figures_when_requests_fail(operator, path):
    operator.visit(path, "shop")
    operator.browser.until_true("!!document.querySelector('table, .topologies dl, .events, .log, option[value=spend]')")
    operator.browser.run("""window.fetch = () => Promise.reject(new TypeError());
        for (const hidden of [true, false]) {
          Object.defineProperty(document, "hidden", { value: hidden, configurable: true });
          document.dispatchEvent(new Event("visibilitychange"));
        }""")
    operator.until_stale(SILENT)


@pytest.mark.skipif(not os.environ.get("RAINBAND_LONG"), reason="set RAINBAND_LONG=1")
def test_a_rollback_from_the_beginning_warns_of_the_changes_by_calls(operator):
    operator.submit("--replace")
    operator.visit("versions/shop/1", "Start from the beginning")
    assert "calls" not in operator.browser.run("document.querySelector('dialog').innerText")
    operator.trigger(selector="[name=start-over]")
    operator.browser.until_true("document.querySelector('dialog .finding')?.innerText.includes('calls')")
    operator.look("rollback")


def test_the_live_page_stays_stale_after_the_cluster_has_stopped(operator):
    """It comes last."""
    browser = operator.browser
    operator.visit("topology/shop/", "active")
    operator.stop()
    operator.until_stale(SILENT)
    browser.requests.clear()
    until(lambda: browser.run("true") and sum(url.endswith("/live") for url in browser.requests) >= 2)
    operator.until_stale(SILENT)
    operator.look("stopped")
