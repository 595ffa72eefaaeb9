"""Callers move money while their job is killed, paused, rescaled and deployed. No answered change is lost or doubled.

    make soak WHAT=bank

The moves of each account must be answered with 1, 2, 3 and so on, and a read must see each one that was answered. The
audit must get each move once, and once its release by a timer. A move that raises must leave nothing.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import json
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random
from threading import Event

from faults.served_calls import LIMIT_S, Server

from kit.chaos import PROJECT, wait
from rainband import LocalCluster, Running
from rainband.drpc import DRPCClient, DRPCError, DRPCTimeout
from rainband.drpc.client import DRPCUnavailable
from rainband.packaging.userfile import load_topology
from rainband.ui.access import Role
from rainband.ui.tokens import TokenFile

ACCOUNTS = [f"account {number}" for number in range(4)]
CALLERS = 6
MOVES_BETWEEN_EVENTS = 20
PAUSE_S = 4  # longer than a hold
EVENTS = ("kill_worker", "kill_server", "pause", "rescale", "deploy", "deploy_on_disk")


class Callers:
    """The callers, and what they were told."""

    def __init__(self, clients: list[DRPCClient]) -> None:
        self.clients = clients
        self.answers: dict[str, dict[str, int]] = {account: {} for account in ACCOUNTS}  # by id
        self.wrong: list[str] = []
        self.stop = Event()

    def call(self, random: Random, function: str, request: dict[str, object]) -> int | None:
        """Retry with any server until there is an answer. Returns None if the function has raised."""
        until = time.monotonic() + LIMIT_S
        while time.monotonic() < until:
            try:
                return int(random.choice(self.clients).execute(function, json.dumps(request), random.choice((0.1, 3))))
            except DRPCTimeout, DRPCUnavailable:
                time.sleep(0.1)
            except DRPCError as error:
                if "raised ValueError" not in str(error):
                    raise
                return None
        raise AssertionError(f"{function} has not answered {request}")

    def run(self, caller: int) -> None:
        random = Random(caller)
        for number in itertools.takewhile(lambda _: not self.stop.wait(0.1), itertools.count()):
            account = random.choice(ACCOUNTS)
            answers = self.answers[account]
            is_repeat = bool(answers) and random.random() < 0.15
            name = random.choice(list(answers)) if is_repeat else f"{caller}-{number}"
            fails = not is_repeat and random.random() < 0.03
            answer = self.call(random, "move", {"account": account, "id": name, "fails": fails})
            if (answer is None) != fails or (answer is not None and answers.setdefault(name, answer) != answer):
                self.wrong.append(f"the move {name} of {account} was answered with {answer}")
            known = max(list(answers.values()), default=0)
            if (moves := self.call(random, "read", {"account": account})) is None or moves < known:
                self.wrong.append(f"{account} was read as {moves}, after the answer {known}")

    def count_moves(self) -> int:
        return sum(map(len, self.answers.values()))

    def await_moves(self) -> None:
        goal = self.count_moves() + MOVES_BETWEEN_EVENTS
        wait(lambda: self.count_moves() >= goal, LIMIT_S, "the moves are not answered")

    def check_account(self, running: Running, account: str) -> None:
        """Call it once the callers have stopped."""
        answers = self.answers[account]
        if sorted(answers.values()) != list(range(1, running.state("account", account).get("moves", 0) + 1)):
            self.wrong.append(f"the moves of {account} have a gap or a repeat")
        records = {f"{what} {name}": 1 for name in answers for what in ("moved", "released")}
        try:
            wait(lambda: running.state("audit", account).get("records", {}) == records, LIMIT_S)
        except AssertionError:
            self.wrong.append(f"the audit of {account} differs from its answers")


class Bank:
    """The job and its servers, with a method for each of the EVENTS."""

    def __init__(self, cluster: LocalCluster, servers: list[Server], random: Random) -> None:
        self.cluster = cluster
        self.servers = servers
        self.random = random
        self.topology = load_topology(PROJECT / "bank.py", "topology", [server.address for server in servers])
        self.running = cluster.submit(self.topology)

    def kill_worker(self) -> None:
        self.cluster.kill_worker(port=self.random.choice(self.running.wait_running(LIMIT_S).workers).port)

    def kill_server(self) -> None:
        server = self.random.choice(self.servers)
        server.kill()
        server.start()

    def pause(self) -> None:
        self.running.deactivate()
        time.sleep(PAUSE_S)
        self.running.activate()

    def rescale(self) -> None:
        self.running.rebalance(parallelism={"account": self.random.choice((2, 5))}, timeout_s=LIMIT_S)

    def deploy(self) -> None:
        self.running = self.cluster.submit(self.topology, replace=True)

    def deploy_on_disk(self) -> None:
        self.running = self.cluster.submit(self.topology, replace=True, config={"topology.state.memory.mb": 16})


def soak(directory: Path, rounds: int, seed: int) -> tuple[int, list[str]]:
    """Each round has all EVENTS, in a random order. Returns the number of moves, and what was wrong."""
    tokens = TokenFile(directory / "tokens.json")
    token, random = tokens.create("soak", Role.CALL), Random(seed)
    with contextlib.ExitStack() as stack:
        servers = [Server(tokens), Server(tokens)]
        for server in servers:
            stack.callback(server.kill)
        callers = Callers([stack.enter_context(DRPCClient(server.address, token=token)) for server in servers])
        bank = Bank(stack.enter_context(LocalCluster(processes=True, raise_errors=False)), servers, random)
        threads = stack.enter_context(ThreadPoolExecutor(CALLERS))
        stack.callback(callers.stop.set)
        results = [threads.submit(callers.run, caller) for caller in range(CALLERS)]
        callers.await_moves()
        for _ in range(rounds):
            for event in random.sample(EVENTS, len(EVENTS)):
                getattr(bank, event)()
                callers.await_moves()
        callers.stop.set()
        for result in results:
            result.result()
        for account in ACCOUNTS:
            callers.check_account(bank.running, account)
    return callers.count_moves(), callers.wrong


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        moves, wrong = soak(Path(directory), options.rounds, options.seed)
    print(*wrong, f"{len(wrong)} faults in {moves:,} moves, through {options.rounds * len(EVENTS)} events", sep="\n")
    sys.exit(bool(wrong))


if __name__ == "__main__":
    main()
