"""How long a call of a served function takes over HTTP: a read at 500 a second, and a change at 100 a second.

The calls are sent when they are due, whether or not earlier ones have been answered, and are timed from then. Each is
measured beside a trickle of rows, and behind an endless backlog. The server is a process of its own.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from statistics import median, quantiles
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from benchmarks.harness import TOPOLOGIES, Cluster, Wish, cpu_of
from benchmarks.results import Result, WrongCount, result
from rainband.packaging.userfile import load_topology
from rainband.ui.access import Role
from rainband.ui.tokens import TokenFile

RATES = {"score": 500, "reserve": 100}
NAMES = {"score": "read", "reserve": "once"}
CARDS = 1000
WARM_UP_S = 1.0


class Server(NamedTuple):
    address: str
    token: str
    pid: int


class Caller:
    """Sends calls on connections that it keeps. It parses little, because it shares the machine with the cluster."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.idle: list[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = []
        self.reserved: defaultdict[str, list[int]] = defaultdict(list)
        self.count = 0

    async def call(self, function: str, due_at: float) -> float:
        """Return the seconds from `due_at` to the answer. Raises WrongCount."""
        self.count += 1
        card, url = f"card-{self.count % CARDS}", urlsplit(self.server.address)
        body = json.dumps({"card": card, "id": self.count})
        # The oldest comes first, or the server would close it for being idle.
        reader, writer = self.idle.pop(0) if self.idle else await asyncio.open_connection(url.hostname, url.port)
        head = f"POST /drpc/{function} HTTP/1.1\r\nhost: {url.netloc}\r\nauthorization: Bearer {self.server.token}"
        writer.write(f"{head}\r\ncontent-length: {len(body)}\r\n\r\n{body}".encode())
        headers = await reader.readuntil(b"\r\n\r\n")
        answer = json.loads(await reader.readexactly(int(headers.partition(b"content-length:")[2].split()[0])))
        self.idle.append((reader, writer))
        if answer.get("card") != card:
            raise WrongCount(f"{function} has answered {answer} for {card}")
        if function == "reserve":
            self.reserved[card].append(answer["reserved"])
        return asyncio.get_running_loop().time() - due_at

    async def call_steadily(self, function: str, seconds: float) -> list[float]:
        loop = asyncio.get_running_loop()
        began_at, calls = loop.time(), []
        for number in range(round(seconds * RATES[function])):
            await asyncio.sleep(began_at + number / RATES[function] - loop.time())
            # Timers are up to a millisecond late, which is no fault of the cluster. Any further delay counts.
            due_at = min(loop.time(), began_at + number / RATES[function] + 0.001)
            calls.append(asyncio.create_task(self.call(function, due_at)))
        try:
            return await asyncio.gather(*calls)
        finally:
            while self.idle:
                self.idle.pop()[1].close()


@contextlib.contextmanager
def running_server(cluster: Cluster) -> Iterator[Server]:
    tokens = TokenFile(cluster.directory / "tokens.json")
    token = tokens.create("benchmark", Role.CALL)
    command = [sys.executable, "-m", "rainband", "drpc", "--port=0", "--json", f"-cui.tokens.file={tokens.path}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            yield Server(json.loads(process.stdout.readline())["address"], token, process.pid)
        finally:
            process.terminate()


def measure(cluster: Cluster, wish: Wish, server: Server, load: str) -> dict[str, Any]:
    topology = load_topology(TOPOLOGIES / "served.py", "topology", [load])
    figures, caller = {}, Caller(server)
    cluster.rounds += 1
    with cluster.running(topology, {**wish.config, "topology.drpc.servers": [server.address]}) as running:
        running.wait_until(lambda now: bool(now.components["card"].drpc_servers), 60)
        for function, name in NAMES.items():
            asyncio.run(caller.call_steadily(function, WARM_UP_S))
            cpu_s = cpu_of([server.pid])[server.pid]
            waits_ms = [1000 * wait_s for wait_s in asyncio.run(caller.call_steadily(function, wish.seconds))]
            figures[name] = {
                "p50_ms": round(median(waits_ms), 2),
                "p99_ms": round(quantiles(waits_ms, n=100)[-1], 2),
                "server_cpu_ms": round(1000 * (cpu_of([server.pid])[server.pid] - cpu_s) / len(waits_ms), 2),
            }
        figures["rows"] = {"per_s": round(running.statistics().components["card"].executed_per_s)}
    if any(sorted(numbers) != list(range(1, len(numbers) + 1)) for numbers in caller.reserved.values()):
        raise WrongCount("a change was lost, or has counted twice")
    return {f"{load}_{name}_{figure}": value for name, found in figures.items() for figure, value in found.items()}


def served(cluster: Cluster, wish: Wish) -> Result:
    """Reads and changes through a DRPC server, beside a trickle of rows and behind a backlog."""
    with running_server(cluster) as server:
        figures = measure(cluster, wish, server, "trickle") | measure(cluster, wish, server, "backlog")
    return result("served", workers=wish.workers, acking=True, lost=0, seconds=wish.seconds, **figures)
