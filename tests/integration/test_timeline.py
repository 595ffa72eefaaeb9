"""After a bad deploy, a rollback and a crash, the commands still show what happened."""

import json
import os
import signal
import subprocess
import sys

import pytest

from kit.patience import PATIENCE
from rainband import Client
from rainband.cli.main import run

JOB = """
import logging, os

from rainband import Bolt, Spout, TopologyBuilder

log = logging.getLogger("shop")

class Orders(Spout):
    outputs = ("cents",)
    def next_tuple(self):
        self.emit([0], message_id=1)
        self.finish()

class Bill(Bolt):
    def prepare(self, context):
        log.debug("preparing in %d", os.getpid())
    def execute(self, tup):
        print(PRICE)

builder = TopologyBuilder("shop")
builder.set_spout("orders", Orders())
builder.set_bolt("bill", Bill()).shuffle_grouping("orders")
topology = builder.create_topology()
"""
BAD_LINE = "5 // tup['cents']"
TIMEOUT_S = 60 * PATIENCE
COMMAND = [sys.executable, *(["-P"] if sys.flags.safe_path else []), "-m", "rainband"]


@pytest.fixture
def address(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    arguments = ["up", "--slots", "2", "--port", "0", "--state", str(tmp_path / "state"), "--json"]
    with subprocess.Popen([*COMMAND, *arguments], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as up:
        try:
            yield json.loads(up.stdout.readline())["nimbus"]
        finally:
            up.terminate()


def test_the_past_of_a_topology_outlasts_a_rollback_and_a_kill(address, tmp_path, capsys):
    def command(*arguments):
        assert run([*arguments, "--nimbus", address]) == 0
        return capsys.readouterr()

    def submit(price):
        (tmp_path / "project").mkdir(exist_ok=True)
        (tmp_path / "project" / "job.py").write_text(JOB.replace("PRICE", price))
        arguments = ["submit", "job.py", "--replace", "--nimbus", address]
        subprocess.run([*COMMAND, *arguments], cwd=tmp_path / "project", capture_output=True, check=False)

    with Client(address) as client:
        submit("5")
        running = client.topology("shop")
        submit(BAD_LINE)
        bad_run = running.wait_until(lambda _: running.errors(), TIMEOUT_S).topology_id
        running.rollback()
        [worker] = running.wait_running(TIMEOUT_S).workers

        errors = command("errors", "shop", "-v").out
        assert errors.startswith(f"no errors in shop\n\nErrors of earlier versions:\nversion 2 ({bad_run}): ")
        assert BAD_LINE in errors
        assert command("errors", "shop", "--json").out == ""
        [earlier] = json.loads(command("errors", "shop", "--json", "--earlier").out)["earlier"]
        assert (earlier["version"], BAD_LINE in earlier["error"]["traceback"]) == (2, True)
        assert bad_run in command("logs", "shop").err
        assert BAD_LINE in command("logs", bad_run).out

        command("loglevel", "shop", "debug", "--logger", "shop")
        os.kill(worker.pid, signal.SIGKILL)
        restarted = running.wait_until(lambda now: now.workers_running and now.workers[0].pid != worker.pid, TIMEOUT_S)
        assert f"preparing in {restarted.workers[0].pid}" in command("logs", "shop").out
        running.kill(0)

    events = [json.loads(line) for line in command("events", "shop", "--json", "--since", "1h").out.splitlines()]
    kinds = ["submitted", "deployed", "error", "rolled_back", "worker_died", "killed"]
    assert [event["kind"] for event in events] == kinds
    assert BAD_LINE in command("events", "shop", "-v").out
    assert "died: signal 9 (SIGKILL)" in command("monitor", "shop", "--since", "1h").out
    for misspelled in ["events", "shpo"], ["monitor", "shpo", "--since", "1h"]:
        assert run([*misspelled, "--nimbus", address]) != 0
        assert "no topology is named 'shpo'" in capsys.readouterr().err
