"""A request that crashes its worker is given up after three crashes, and the job goes on."""

import json

import pytest

from rainband import LocalCluster
from rainband.drpc import DRPCError, LocalDRPC
from rainband.packaging.userfile import load_topology

JOB = """
import os
import signal
from dataclasses import dataclass

from rainband import State, StatefulBolt, TopologyBuilder
from rainband.drpc import serve
from rainband.sources import GeneratedSpout

@dataclass
class Request:
    card: str
    log: str = ""

    def __post_init__(self):
        if self.log:
            with open(self.log, "a") as log:
                log.write("crash ")
            os.kill(os.getpid(), signal.SIGSEGV)

class Cards(StatefulBolt):
    rows = State(0)

    def execute(self, row):
        self.rows += 1

    @serve(of=Request)
    def greet(self, request):
        return request.card

def topology(server):
    builder = TopologyBuilder("cards", {"topology.drpc.servers": [server]})
    builder.set_spout("payments", GeneratedSpout(outputs=["card"], choices={"card": ["ann"]}, rate=5))
    builder.set_bolt("cards", Cards()).fields_grouping("payments", ["card"])
    return builder.create_topology()
"""


def test_a_request_whose_validator_crashes_costs_three_workers(tmp_path):
    (job := tmp_path / "crashing_cards.py").write_text(JOB)
    log = tmp_path / "crashes"
    with LocalDRPC() as server, LocalCluster(processes=True, raise_errors=False) as cluster:
        cluster.submit(load_topology(job, "topology", [server.address]))
        assert server.execute("greet", '{"card": "ann"}', timeout_s=120) == '"ann"'
        with pytest.raises(DRPCError, match="greet raised"):
            server.execute("greet", json.dumps({"card": "ann", "log": str(log)}), timeout_s=120)
        assert server.execute("greet", '{"card": "ann"}', timeout_s=120) == '"ann"'
    assert log.read_text().split() == ["crash"] * 3
