"""A DRPC round trip through one worker, against an empty request to the same server, in turns on one connection."""

from __future__ import annotations

import contextlib
import http.client
import json
import statistics
import sys
import time

from benchmarks.harness import TOPOLOGIES, Cluster
from benchmarks.peers.processes import Group
from benchmarks.results import WrongCount
from rainband.build import optimisation
from rainband.packaging.bundle import load_topology

CALLS = 500


def compare(rounds: int) -> dict[str, object]:
    took: dict[str, list[float]] = {"/": [], "/drpc/echo/rain": []}
    with Cluster() as cluster, contextlib.ExitStack() as stack:
        argv = [sys.executable, "-P", "-m", "rainband", "drpc", "--port", "0", "--json"]
        server = Group(argv, cluster.directory / "drpc.log", talk=True)
        stack.callback(server.stop)
        address = json.loads(server.pipes()[1].readline())["address"]
        stack.enter_context(cluster.running(load_topology(TOPOLOGIES / "echo.py", "topology", [address]), {}))
        connection = http.client.HTTPConnection(address.removeprefix("http://"))
        for _ in range(rounds * CALLS):
            for path, times in took.items():
                began = time.perf_counter()
                connection.request("GET", path)
                answer = connection.getresponse().read()
                times.append(time.perf_counter() - began)
            if answer != b"rain":
                raise WrongCount(f"the echo was {answer!r}")
    empty_ms, call_ms = (round(1000 * statistics.median(times), 3) for times in took.values())
    return {"build": optimisation(), "empty_ms": empty_ms, "call_ms": call_ms, "ratio": round(call_ms / empty_ms, 2)}
