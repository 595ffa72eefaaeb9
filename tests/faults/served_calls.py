"""Callers use two DRPC servers, and retry with the same id, while workers and servers are killed. No answer is wrong.

    make soak WHAT=served-calls

The changes of each card must be answered with 1, 2, 3 and so on, and a read must see each change that was answered.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import json
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random
from threading import Event

from servers import free_port

from kit.chaos import PROJECT, wait
from kit.patience import PATIENCE
from rainband import LocalCluster
from rainband.drpc import DRPCClient, DRPCTimeout
from rainband.drpc.client import DRPCUnavailable
from rainband.packaging.userfile import load_topology
from rainband.ui.access import Role
from rainband.ui.tokens import TokenFile

CARDS = ["ann", "ben", "cy", "dee"]
CALLERS = 24
LIMIT_S = 120 * PATIENCE


class Server:
    """A `rainband drpc` that keeps its port when it is restarted."""

    def __init__(self, tokens: TokenFile) -> None:
        self.port = free_port()
        self.address = f"127.0.0.1:{self.port}"
        self.command = [sys.executable, "-m", "rainband", "drpc", f"--port={self.port}"]
        self.command.append(f"-cui.tokens.file={tokens.path}")
        self.start()

    def start(self) -> None:
        self.process = subprocess.Popen(self.command, stdout=subprocess.DEVNULL)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


class Callers:
    def __init__(self, clients: list[DRPCClient]) -> None:
        self.clients = clients
        self.changes: defaultdict[str, list[int]] = defaultdict(list)
        self.highest = dict.fromkeys(CARDS, 0)
        self.wrong: list[str] = []
        self.answered: list[None] = []
        self.stop = Event()

    def call(self, random: Random, function: str, request: dict[str, str]) -> int:
        """Most attempts are patient, but some give up before a checkpoint can complete."""
        until = time.monotonic() + LIMIT_S
        while time.monotonic() < until:
            try:
                client, timeout_s = random.choice(self.clients), random.choice((0.02, 2, 2, 2))
                answer = int(client.execute(function, json.dumps(request), timeout_s))
            except DRPCTimeout, DRPCUnavailable:
                time.sleep(0.05)
            else:
                self.answered.append(None)
                return answer
        raise AssertionError(f"{function} has not answered {request}")

    def run(self, caller: int) -> None:
        random, card = Random(caller), CARDS[caller % len(CARDS)]
        for number in itertools.takewhile(lambda _: not self.stop.is_set(), itertools.count()):
            request = {"card": card, "id": f"{caller}-{number}"}
            answer = self.call(random, "change", request)
            self.changes[card].append(answer)
            known = self.highest[card] = max(self.highest[card], answer)
            function = random.choice(("read", "change"))
            again = self.call(random, function, request)
            if again < known if function == "read" else again != answer:
                self.wrong.append(f"{function} has answered {again} to {request}, after {answer} and {known}")

    def await_answers(self, count: int) -> None:
        goal = len(self.answered) + count
        wait(lambda: len(self.answered) >= goal, LIMIT_S, "the calls are not answered")

    def list_wrong(self) -> list[str]:
        gaps = [card for card, all_ in self.changes.items() if sorted(all_) != list(range(1, len(all_) + 1))]
        return [*self.wrong, *[f"the changes of {card} have a gap or a repeat" for card in gaps]]


def soak(directory: Path, calls: int, kills: int) -> tuple[int, list[str]]:
    """Every third kill is that of a server. Returns the number of answers, and what was wrong."""
    tokens = TokenFile(directory / "tokens.json")
    token, random = tokens.create("soak", Role.CALL), Random(1)
    with contextlib.ExitStack() as stack:
        servers = [Server(tokens), Server(tokens)]
        for server in servers:
            stack.callback(server.kill)
        callers = Callers([stack.enter_context(DRPCClient(server.address, token=token)) for server in servers])
        cluster = stack.enter_context(LocalCluster(processes=True))
        topology = load_topology(PROJECT / "served.py", "topology", [server.address for server in servers])
        running = cluster.submit(topology)
        threads = stack.enter_context(ThreadPoolExecutor(CALLERS))
        stack.callback(callers.stop.set)
        results = [threads.submit(callers.run, caller) for caller in range(CALLERS)]
        for kill in range(kills):
            callers.await_answers(calls // kills)
            if kill % 3 == 1:
                server = random.choice(servers)
                server.kill()
                server.start()
            else:
                cluster.kill_worker(port=random.choice(running.wait_running(LIMIT_S).workers).port)
        callers.await_answers(4 * CALLERS)
        callers.stop.set()
        for result in results:
            result.result()
    return len(callers.answered), callers.list_wrong()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--calls", type=int, default=10_000)
    parser.add_argument("--kills", type=int, default=50)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        answered, wrong = soak(Path(directory), options.calls, options.kills)
    print(*wrong, f"{len(wrong)} wrong of {answered:,} answers, through {options.kills} kills", sep="\n")
    sys.exit(bool(wrong))


if __name__ == "__main__":
    main()
