"""Questions about state reach real workers, and wait through a deploy and a kill."""

import json
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest

from kit.players import scoring
from rainband import Client, LocalCluster, MapState, Refused, StatefulBolt, TopologyBuilder
from rainband.cli.main import run
from rainband.sources import IterableSpout

pytestmark = pytest.mark.usefixtures("reachable_local_clusters")

ROWS = [(f"p{n}", n + 1) for n in range(2500)]


def test_no_answer_is_wrong_or_missing_during_a_deploy_and_a_kill(capsys):
    settings = {"state_memory_mb": 1, "tap_mask": ["email"]}
    with LocalCluster(processes=True, supervisors=2, slots=1) as cluster, ThreadPoolExecutor() as threads:
        running = cluster.submit(scoring([*ROWS, ("p0", 0)], **settings))
        running.wait_drained(120)
        address, is_over = cluster._processes.cluster.address, Event()

        def keep_asking():
            with Client(address) as client:
                answers, reader = set(), client.topology("games").state_reader("scores", masked=True, timeout_s=120)
                while not is_over.wait(0.05):
                    answers.add(
                        tuple(state.get("points") for state in reader.of_keys([[name] for name, _ in ROWS[:9]]))
                    )
                return answers

        asking = threads.submit(keep_asking)
        try:
            cluster.submit(scoring([*ROWS, ("p0", 0)], tasks=4, **settings), replace=True)
            running.wait_drained(120)
            cluster.kill_worker("scores")
            found = {key[0]: state["points"] for key, state in running.scan("scores", timeout_s=120)}
        finally:
            is_over.set()
        assert asking.result() == {tuple(range(1, 10))}
        assert found == dict(ROWS)
        capsys.readouterr()
        assert run(["state", "games", "scores", "--all", "--json", "--nimbus", address]) == 0
        lines = list(map(json.loads, capsys.readouterr().out.splitlines()))
        (first,) = [line["state"] for line in lines if line["key"] == ["p0"]]
        assert (len(lines), first["contact"]["email"]) == (len(ROWS), "***")
        assert run(["state", "games", "scores", "--all", "--nimbus", address]) == 0
        assert "'p1': points = 2" in capsys.readouterr().out.splitlines()


def test_an_answer_of_many_slices_arrives_or_is_refused_as_too_large():
    class Stock(StatefulBolt):
        items = MapState()

        def execute(self, tup):
            self.items.update({n: {"sizes": {"s"}, "note": "x" * 100} for n in range(60_000)})

    builder = TopologyBuilder("stock")
    builder.set_spout("shops", IterableSpout(["large"], outputs=["shop"]))
    builder.set_bolt("stock", Stock()).fields_grouping("shops", ["shop"])
    with LocalCluster(processes=True, supervisors=1, slots=1) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_drained(120)
        reader = running.state_reader("stock", masked=False, timeout_s=120)
        *unknown, large = reader.of_keys([*[[n] for n in range(20_000)], ["large"]])
        assert (unknown, list(large["items"])) == ([{}] * 20_000, list(range(60_000)))
        with pytest.raises(Refused, match="more than 12 MB"):
            reader.of_keys([["large"]] * 1000)
