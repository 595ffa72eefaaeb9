import sys
from types import SimpleNamespace

import click
import pytest

from kit.connectors import piped
from kit.players import scoring
from rainband import LocalCluster
from rainband.cli import options as cli_options
from rainband.cli.main import run
from rainband.client.deploys.previews import review_submit
from rainband.client.deploys.review import repeated
from rainband.client.savepoints import Adjustments
from rainband.sinks import PrintSink
from rainband.sources import IterableSpout, PostgresChanges


def warnings(spout):
    return [line for line in repeated(piped("job", spout, PrintSink()).plan, "noon") if line.startswith("spout rows")]


def test_a_rollback_with_state_names_the_spouts_that_cannot_go_back():
    (failing,) = warnings(PostgresChanges("orders", url="postgresql://127.0.0.1/shop", outputs=["id"]))
    (skipping,) = warnings(IterableSpout(lambda: iter([(1,)]), outputs=["id"]))
    assert "fails if it has read anything since noon" in failing
    assert "lacks its rows since noon" in skipping
    assert warnings(IterableSpout([(1,)], outputs=["id"])) == []


@pytest.mark.parametrize(("answer", "options", "left"), [(False, [], 2), (True, [], 1), (False, ["--yes"], 1)])
def test_forgetting_asks_first_in_a_terminal(monkeypatch, capsys, answer, options, left):
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(scoring([("ann", 3)])).wait_drained(60)
        running = cluster.submit(scoring([("ann", 3)]), replace=True)
        running.wait_drained(60)
        client = SimpleNamespace(topology=lambda *_, **__: running, close=lambda: None)
        monkeypatch.setattr(cli_options, "connect", lambda *_: client)
        monkeypatch.setattr(click, "confirm", lambda _: answer)
        for stream in sys.stdin, sys.stdout:
            monkeypatch.setattr(stream, "isatty", lambda: True)
        assert run(["versions", "games", "--forget", *options]) == 0
        assert len(running.versions()) == left


def test_a_submit_after_a_kill_says_how_to_get_the_state_back():
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(scoring([("ann", 3)]))
        running.wait_drained(60)
        running.kill()
        review, _ = review_submit(cluster, scoring([]), False, None, Adjustments())
        assert "rainband rollback games --to 1 --with-state" in review.notices[0]
        running = cluster.submit(scoring([]))
        running.wait_drained(60)
        assert running.state("scores", "ann") == {}
        running.rollback(1, with_state=True)
        assert running.state("scores", "ann")["points"] == 3
