"""A question for one key's state over HTTP, against an empty request to the same server, in turns on one connection.

The topology takes a steady load, and then as much as its worker can. The server is `rainband ui`.
"""

from __future__ import annotations

import contextlib
import http.client
import json
import statistics
import sys
import time

from benchmarks.harness import READY_S, TOPOLOGIES, Cluster
from benchmarks.peers.processes import Group
from benchmarks.results import WrongCount
from rainband.build import optimisation
from rainband.packaging.bundle import load_topology

CALLS = 300
PLAYERS = 20_000
RATES = {"steady": 20_000, "saturated": 0}


def timed(connection: http.client.HTTPConnection, path: str, body: object = None) -> tuple[float, bytes]:
    data = None if body is None else json.dumps(body).encode()
    began = time.perf_counter()
    connection.request("GET" if data is None else "POST", path, data, {"content-type": "application/json"})
    answer = connection.getresponse().read()
    return time.perf_counter() - began, answer


def measure(address: str, name: str, calls: int) -> tuple[float, float]:
    """The median milliseconds of the empty request and of the question."""
    empty, asked = [], []
    with contextlib.closing(http.client.HTTPConnection(address.removeprefix("http://"))) as connection:
        for call in range(calls):
            player = call * 7919 % PLAYERS
            empty.append(timed(connection, "/api/me")[0])
            took, answer = timed(
                connection, f"/api/topologies/{name}/state", {"component": "stats", "keys": [[player]]}
            )
            asked.append(took)
            if [state.get("number") for state in json.loads(answer).get("states", ())] != [player]:
                raise WrongCount(f"the state of player {player} was {answer!r}")
    return 1000 * statistics.median(empty), 1000 * statistics.median(asked)


def compare(rounds: int) -> dict[str, object]:
    found: dict[str, object] = {"build": optimisation()}
    with Cluster() as cluster, contextlib.ExitStack() as stack:
        argv = [sys.executable, "-P", "-m", "rainband", "ui", "--port", "0", "--nimbus", cluster.daemons.address]
        argv += ["--json", "-c", f"state.dir={cluster.directory}"]
        server = Group(argv, cluster.directory / "ui.log", talk=True)
        stack.callback(server.stop)
        address = json.loads(server.pipes()[1].readline())["page"]
        for load, rate in RATES.items():
            cluster.fresh_directory()
            topology = load_topology(TOPOLOGIES / "players.py", "topology", [str(PLAYERS), str(rate)])
            with cluster.running(topology, {}) as running:
                running.wait_until(lambda now: now.components["stats"].executed > 2 * PLAYERS, READY_S)
                empty_ms, query_ms = measure(address, running.name, rounds * CALLS)
            found |= {f"{load}_empty_ms": round(empty_ms, 3), f"{load}_query_ms": round(query_ms, 3)}
            found[f"{load}_ratio"] = round(query_ms / empty_ms, 2)
    return found
