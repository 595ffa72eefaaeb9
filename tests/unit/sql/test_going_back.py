"""What becomes of a table when its topology returns to an older state."""

import contextlib
import gc
import json
import sqlite3

import pytest

from rainband import LocalCluster
from rainband.sql import Query

pytestmark = pytest.mark.slow

TOP_TWO = "INSERT INTO best SELECT player, sum(points) FROM scores GROUP BY player ORDER BY 2 DESC LIMIT 2;"
TOTALS = "INSERT INTO best SELECT player, sum(points) FROM scores GROUP BY player;"
WORST = "INSERT INTO best SELECT 'worst ' || player, sum(points) FROM scores GROUP BY player ORDER BY 2 LIMIT 1;"
EACH = "INSERT INTO best SELECT 'last ' || player, points FROM scores;"


class Game:
    def __init__(self, cluster, folder):
        self.cluster, self.folder, self.savepoint = cluster, folder, folder / "game.savepoint"
        self.score(ann=100, bob=10)

    def submit(self, inserts=TOP_TWO, owns=", owns_table = true", config=None, **options):
        script = f"""
            CREATE TABLE scores (player TEXT, points BIGINT)
            WITH (connector = 'file', path = '{self.folder}/scores.jsonl', follow = true);
            CREATE TABLE best (player TEXT PRIMARY KEY, points BIGINT)
            WITH (connector = 'sqlite', url = 'sqlite:///{self.folder}/out.db' {owns});
            {inserts}"""
        self.running = self.cluster.submit(Query(script).topology("game"), config=config, **options)

    def score(self, **points):
        with open(self.folder / "scores.jsonl", "a") as file:
            file.writelines(json.dumps({"player": name, "points": value}) + "\n" for name, value in points.items())

    def best(self):
        self.cluster.pause(4)
        with contextlib.closing(sqlite3.connect(self.folder / "out.db")) as database:
            return dict(database.execute("SELECT player, points FROM best"))

    def suspects(self):
        return [one.text for one in self.running.statistics().health.findings if one.kind == "suspect_table"]

    def run_past_savepoint(self, *arguments):
        """Cat enters the top two after the savepoint. A replay reads on at once, so it never sees that."""
        self.submit(*arguments)
        self.best()
        self.running.savepoint(self.savepoint)
        self.score(cat=20)
        assert self.best()["cat"] == 20
        self.running.kill()
        self.score(bob=20, dan=40)


@pytest.fixture
def game(tmp_path):
    with LocalCluster(virtual_clock=True) as cluster:
        yield Game(cluster, tmp_path)


@pytest.mark.parametrize("config", [{}, {"topology.workers": 2, "topology.state.memory.mb": 1}])
def test_an_owned_table_is_rewritten_only_once_the_copy_is_active(game, config):
    game.run_past_savepoint()
    game.submit(start_from=game.savepoint, active=False, config=config)
    assert game.best() == {"ann": 100, "cat": 20}
    assert game.running.table_notes() == ["the table 'best' of `best` is emptied and rewritten once game is active"]
    game.running.activate()
    assert (game.best(), game.suspects()) == ({"ann": 100, "dan": 40}, [])


@pytest.mark.parametrize("after_s", [0.0, 0.05, 1.2])
def test_a_rewrite_resumes_after_a_crash(game, after_s):
    game.run_past_savepoint()
    game.submit(start_from=game.savepoint, config={"topology.workers": 2})
    game.running.wait_running(10)
    game.cluster.pause(after_s)
    game.cluster.kill_worker()
    game.best()
    gc.collect()
    assert game.best() == {"ann": 100, "dan": 40}


def test_a_rollback_with_state_rewrites_many_rows_of_several_tasks(game):
    players = {f"player {number}": 11 + number for number in range(3000)}
    most = TOP_TWO.replace("LIMIT 2", "LIMIT 5000")
    game.score(**players)
    game.submit(most)
    expected = game.best()
    assert len(expected) == 3002
    game.submit(most.replace("SELECT player", "SELECT upper(player)"), replace=True, drop_state=["*"])
    assert "ANN" in game.best()
    game.running.rollback(with_state=True, active=False)
    game.running.rebalance(parallelism={"best-keys": 3})
    game.running.activate()
    assert (game.best(), game.suspects()) == (expected, [])


def test_several_changing_inserts_rewrite_their_table_together(game):
    game.run_past_savepoint(TOP_TWO + WORST)
    game.submit(TOP_TWO + WORST, start_from=game.savepoint)
    assert (game.best(), game.suspects()) == ({"ann": 100, "dan": 40, "worst cat": 20}, [])


@pytest.mark.parametrize(
    ("inserts", "owns", "dropped"),
    [
        (TOP_TWO, "", []),
        (TOP_TWO + EACH, ", owns_table = true", []),
        (TOP_TWO, ", owns_table = true", ["best-keys"]),
    ],
)
def test_any_other_table_keeps_its_rows_and_is_named(game, inserts, owns, dropped):
    game.run_past_savepoint(inserts, owns)
    game.submit(inserts, owns, start_from=game.savepoint, drop_state=dropped)
    assert {"ann", "cat"} <= game.best().keys()
    assert "table 'best'" in "".join(game.running.table_notes())
    game.submit(inserts, owns, replace=True)
    (text,) = game.suspects()
    assert "table 'best'" in text
    game.running.activate(accept_tables=True)
    assert not game.suspects()


def test_a_step_that_a_deploy_has_dropped_never_rewrites_its_table(game):
    game.submit()
    game.best()
    game.submit(replace=True, drop_state=["best-keys"])
    game.best()
    game.running.savepoint(game.savepoint)
    game.running.kill()
    game.submit(start_from=game.savepoint)
    assert game.best() == {"ann": 100, "bob": 10}
    assert game.suspects()


def test_upserts_catch_up_unless_other_code_has_written_them(game):
    game.run_past_savepoint(TOTALS)
    game.submit(TOTALS, start_from=game.savepoint)
    assert (game.best(), game.suspects()) == ({"ann": 100, "bob": 30, "cat": 20, "dan": 40}, [])
    game.submit(TOTALS, replace=True)
    game.running.rollback(with_state=True)
    assert not game.suspects()
    game.submit(TOTALS, replace=True)
    game.score(eve=5)
    assert game.best()["eve"] == 5
    game.running.rollback(with_state=True)
    assert game.suspects()


def test_the_savepoint_of_a_kill_goes_back_only_when_it_is_used_again(game):
    game.submit(owns="")
    game.best()
    game.running.kill(savepoint=game.savepoint)
    game.submit(owns="", start_from=game.savepoint)
    assert not game.suspects()
    game.running.kill()
    game.submit(owns="", start_from=game.savepoint)
    assert game.suspects()
