"""A job of the previous release that serves functions keeps its answers and holds through an upgrade."""

import json
import os
import shutil
import signal
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from servers import free_port

from kit.chaos import QUICK, Arena, wait
from rainband import __version__
from rainband.drpc import DRPCClient, DRPCTimeout
from rainband.drpc.client import DRPCUnavailable
from rainband.ui.access import Role
from rainband.ui.tokens import TokenFile

RAINBAND = [sys.executable, "-P", "-m", "rainband"]
DAEMONS = ["supervisor-1", "nimbus"]
PATIENCE_S = 120
HOLDS = {"ann": "ttl", "ben": "real timer", "cy": "timer"}

pytestmark = [pytest.mark.usefixtures("without_pandas"), pytest.mark.timeout(600)]


class Shop:
    """The job in `upgraded/calls/tickets.py`, its DRPC server and a client."""

    def __init__(self, folder, arena, stack):
        self.folder = folder
        self.arena = arena
        self.tokens = TokenFile(folder / "tokens.json")
        self.port = free_port()
        self.client = stack.enter_context(
            DRPCClient(f"127.0.0.1:{self.port}", token=self.tokens.create("a", Role.CALL))
        )
        self.server = None
        stack.callback(self.stop_server)
        (folder / "code").mkdir()
        shutil.copy(Path(__file__).with_name("upgraded") / "calls" / "tickets.py", folder / "code")
        (folder / "payments.jsonl").touch()
        (folder / "visits.jsonl").write_text("".join(f'{{"show": "opera", "at": {at}}}\n' for at in (1, 20, 21)))

    def start_server(self, prefix):
        options = [f"--port={self.port}", f"-cui.tokens.file={self.tokens.path}"]
        options += [f"-ckeys.dir={self.arena.settings['keys.dir']}"]
        self.server = subprocess.Popen([*prefix, *RAINBAND, "drpc", *options], stdout=subprocess.DEVNULL)

    def stop_server(self):
        if self.server is not None:
            self.server.kill()
            self.server.wait()

    def run(self, prefix, command, *options):
        cluster = ["--nimbus", self.arena.address, f"-ckeys.dir={self.arena.settings['keys.dir']}"]
        words = [*prefix, *RAINBAND, command, *cluster, *options]
        done = subprocess.run(words, cwd=self.folder / "code", capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr

    def submit(self, prefix, *options):
        self.run(prefix, "submit", "tickets.py", *options, "--", self.folder, f"127.0.0.1:{self.port}")

    def call(self, function, **request):
        def attempt():
            with suppress(DRPCTimeout, DRPCUnavailable):
                return [json.loads(self.client.execute(function, json.dumps({"show": "opera", **request}), 10))]

        return wait(attempt, PATIENCE_S, f"{function} does not answer")[0]

    def check_answers(self):
        """The first calls make the changes, and later ones repeat them."""
        seats = [self.call("reserve", id=buyer, hold=hold, seconds=3600) for buyer, hold in HOLDS.items()]
        assert seats == [1, 2, 3]
        wait(lambda: self.call("recent", at=22) == 4, PATIENCE_S, "the visits are not counted")
        assert self.call("visit", id=1) == 4
        assert HOLDS.keys() <= set(self.call("holds"))


def test_a_short_downtime_then_a_deploy_and_a_rollback(tmp_path, previous_release):
    old = previous_release.prefix
    with ExitStack() as stack:
        arena = Arena(tmp_path / "cluster", keys=True, settings=QUICK, prefix=dict.fromkeys(DAEMONS, old))
        shop = Shop(tmp_path, stack.enter_context(arena), stack)
        shop.start_server(old)
        shop.submit(old)
        shop.check_answers()
        assert shop.call("reserve", id="dan", hold="timer", seconds=1) == 4

        shop.stop_server()
        for daemon in DAEMONS:
            arena.terminate(daemon)
        for pid in arena.workers().values():
            os.kill(pid, signal.SIGTERM)
        wait(lambda: not arena.workers(), PATIENCE_S, "the old workers keep running")
        arena.prefix.clear()
        arena.start(*DAEMONS)
        shop.start_server([])
        shop.check_answers()
        assert {worker.release for worker in arena.client.topology("tickets").statistics().workers} == {__version__}
        wait(lambda: shop.call("holds") == sorted(HOLDS), PATIENCE_S, "the short hold does not end")

        shop.submit([], "--replace")
        shop.check_answers()
        shop.run([], "rollback", "tickets")
        shop.check_answers()
        assert shop.call("reserve", id="eve", hold="ttl") == 5
