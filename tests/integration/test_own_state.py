"""A local run continues from `NAME.state`, with and without processes, however the last one has ended."""

import json
import signal
import sqlite3
import subprocess
import sys
import time
import urllib.request
from contextlib import closing, suppress

from servers import free_port

JOB = """
from rainband.sinks import SqlSink
from rainband.sources import WebhookSpout
from rainband.streams import StreamBuilder

builder = StreamBuilder("shop")
orders = builder.source(WebhookSpout(port={port}, outputs=["item", "cents"]))
orders.key_by("item").sum("cents").to("totals", SqlSink("totals", url="sqlite:///shop.db", key="key"))
topology = builder.create_topology()
"""


def wait_for(run, look):
    until = time.monotonic() + 90
    while True:
        with suppress(OSError, sqlite3.Error):
            if look():
                return
        assert run.poll() is None, run.stdout.read()
        assert time.monotonic() < until
        time.sleep(0.1)


def test_totals_survive_stops_and_crashes_with_any_number_of_processes(tmp_path):
    port = free_port()
    (tmp_path / "job.py").write_text(JOB.format(port=port))
    body = json.dumps([{"item": item, "cents": 1} for item in "abcd"]).encode()
    request = urllib.request.Request(f"http://127.0.0.1:{port}", body, {"Content-Type": "application/json"})

    def post():
        with urllib.request.urlopen(request, timeout=60) as response:
            return response.status == 200

    def read_totals():
        with closing(sqlite3.connect(tmp_path / "shop.db")) as database:
            return [value for (value,) in database.execute("SELECT value FROM totals")]

    runs = [("2", signal.SIGINT), ("1", signal.SIGKILL), ("2", signal.SIGKILL), ("1", signal.SIGINT)]
    for count, (tasks, ending) in enumerate(runs, 1):
        command = [sys.executable, "-m", "rainband", "local", "job.py", "-p", tasks]
        with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as run:
            try:
                # Until this line, the workers of a crashed run may still have the port.
                assert any(b"shop.state" in line for line in run.stdout)
                wait_for(run, post)
                wait_for(run, lambda count=count: read_totals() == [count] * 4)
            finally:
                run.send_signal(ending)
                run.wait(60)
            assert run.returncode == (130 if ending == signal.SIGINT else -ending), run.stdout.read()
    assert not (tmp_path / "shop.state" / ".daemons").exists()
