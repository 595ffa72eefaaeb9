"""A seeded drill: destroy Nimbus, a host or everything at a random moment, restore as the manual says, and compare.

CI runs one disaster, with a folder and SQLite. RAINBAND_LONG=1 runs each kind, with S3 and ZooKeeper too.
"""

import contextlib
import json
import os
import shutil
import signal
import threading
import time
from collections import Counter
from pathlib import Path
from random import Random

import fsspec
import psycopg
import pytest

from kit import zookeeper
from kit.chaos import Arena, wait
from rainband.cli.main import run
from rainband.supervisor import processes

pytestmark = pytest.mark.usefixtures("without_pandas")
CODE = Path(__file__).parent / "project" / "drilled.py"
NAMES = ("classes", "streams", "sql")
PLAYERS = 12
LONG = bool(os.environ.get("RAINBAND_LONG"))
FIRST_SEED = int(os.environ.get("RAINBAND_SEED", "1"))
PLACES = [("folder", "sqlite"), ("s3", "zookeeper"), ("s3", "sqlite"), ("folder", "zookeeper")]
DRILLS = [(*place, seed) for seed, place in enumerate(PLACES if LONG else PLACES[:1], FIRST_SEED)]


class Scores:
    """Appends rows to a file on a thread, and knows the true results."""

    def __init__(self, path, seed):
        self.path, self.rows, self.random = path, [], Random(seed)
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.append)
        path.touch()

    def append(self):
        while not self.stopping.wait(0.05):
            player, points = f"p{self.random.randrange(PLAYERS)}", self.random.randint(-50, 50)
            self.rows.append({"id": len(self.rows), "player": player, "points": points})
            with self.path.open("a") as file:
                file.write(json.dumps(self.rows[-1]) + "\n")

    def stop(self):
        self.stopping.set()
        self.thread.join()

    def truth(self):
        ledger, balances = [], Counter()
        for row in self.rows:
            balances[row["player"]] += row["points"]
            ledger.append((row["id"], row["player"], balances[row["player"]]))
        best = sorted(balances.items(), key=lambda pair: (-pair[1], pair[0]))[:3]
        games = Counter(row["player"] for row in self.rows)
        return {"ledger": ledger, "games": sorted(games.items()), "best": sorted(best)}


class Drill:
    def __init__(self, folder, url, stores, database, seed, capsys):
        self.folder, self.url, self.stores, self.database, self.capsys = folder, url, stores, database, capsys
        self.random, self.suffix = Random(seed), f"_{seed}"
        self.scores = Scores(folder / "scores.jsonl", seed)
        self.backup = folder / "cluster.backup"
        self.arena = None
        self.clusters = 0

    def start_cluster(self):
        """With empty disks and an empty store."""
        self.clusters += 1
        nimbus = {"nimbus.state": self.stores(self.clusters), "nimbus.supervisor.timeout.secs": 15}
        arena = Arena(self.folder / f"cluster-{self.clusters}", supervisors=2, slots=4, extra={"nimbus": nimbus})
        self.arena = arena.__enter__()

    def destroy_cluster(self):
        if self.arena is not None:
            self.arena.close()
            for name in self.arena.names:
                shutil.rmtree(self.arena.state(name), ignore_errors=True)
            self.arena = None

    def rainband(self, command, *words):
        self.capsys.readouterr()
        code = run([command, "--nimbus", self.arena.address, "-c", "nimbus.client.timeout.secs=60", *map(str, words)])
        printed = self.capsys.readouterr()
        assert code == 0, printed
        return printed

    def submit(self, name, *options):
        settings = [f"state.url={self.url}/state", f"savepoint.url={self.url}/savepoints", "savepoint.interval.secs=20"]
        arguments = self.scores.path, self.database, self.suffix
        self.rainband(
            "submit", f"{CODE}:{name}", *[f"-ctopology.{one}" for one in settings], *options, "--", *arguments
        )

    def tables(self):
        columns = {"ledger": "id, player, balance", "games": "key, value", "best": "player, points"}
        found = {}
        with psycopg.connect(self.database, autocommit=True) as connection:
            for table, names in columns.items():
                found[table] = []
                with contextlib.suppress(psycopg.errors.UndefinedTable):
                    found[table] = sorted(connection.execute(f"SELECT {names} FROM {table}{self.suffix}"))
        return found

    def run_for_a_while(self):
        """Until new rows have reached the tables, and then up to a random moment."""
        rows = len(self.scores.rows) + 1

        def has_caught_up():
            tables = self.tables()
            has_ledger = tables["ledger"] and tables["ledger"][-1][0] >= rows
            return has_ledger and sum(games for _, games in tables["games"]) >= rows and tables["best"]

        wait(has_caught_up, 120, self.explain)
        wait(lambda: all(self.arena.client.topology(name).checkpoints() for name in NAMES), 120, self.explain)
        time.sleep(2 * self.random.random())

    def findings(self, kind):
        healths = [self.arena.client.topology(name).statistics().health for name in NAMES]
        return [one.text for health in healths for one in health.findings if kind in ("", one.kind)]

    def explain(self):
        return f"{self.findings('')}\n{self.arena.worker_logs()[-3000:]}"

    def restore(self, what):
        self.start_cluster()
        printed = self.rainband("restore", what, "--json")
        return {line["name"]: line for line in map(json.loads, printed.out.splitlines())}

    # The disasters

    def everything(self):
        self.destroy_cluster()
        restored = self.restore(self.random.choice([self.backup, f"{self.url}/state"]))
        assert {name: (one["source"], one["tables"]) for name, one in restored.items()} == dict.fromkeys(
            NAMES, ("checkpoint", [])
        )

    def nimbus(self):
        """The workers go on without it, until the operator stops them."""
        self.arena.kill("nimbus")
        time.sleep(1 + 3 * self.random.random())
        self.everything()

    def host(self):
        """Nimbus moves its tasks by itself."""
        name = self.random.choice(self.arena.names[1:])
        self.arena.kill(name)
        for worker in processes.found_workers(self.arena.topologies(name)):
            with contextlib.suppress(ProcessLookupError):
                os.kill(worker.identity.pid, signal.SIGKILL)
        shutil.rmtree(self.arena.state(name), ignore_errors=True)
        self.arena.start(name)

    def everything_in_a_deploy(self):
        self.submit(self.random.choice(NAMES), "--replace")
        self.everything()

    def everything_and_the_checkpoints(self):
        self.destroy_cluster()
        files, root = fsspec.core.url_to_fs(f"{self.url}/state", skip_instance_cache=True)
        files.rm(root, recursive=True)
        restored = self.restore(self.backup)
        assert "checkpoint" not in [one["source"] for one in restored.values()]
        assert "is emptied and rewritten" in restored["sql"]["tables"][0]
        assert f"'ledger{self.suffix}' of `store` may contain duplicates" in restored["classes"]["tables"][0]

    def check(self, has_gone_back):
        self.scores.stop()

        def tables():
            found = self.tables()
            return {**found, "ledger": sorted({*found["ledger"]})} if has_gone_back else found

        truth = self.scores.truth()
        with contextlib.suppress(AssertionError):  # the comparison below shows the difference
            wait(lambda: tables() == truth, 120)
        assert tables() == truth, self.explain()
        assert len(self.findings("suspect_table")) == has_gone_back


@pytest.fixture
def url(storage, tmp_path, monkeypatch):
    if storage == "folder":
        yield (tmp_path / "shared").as_uri()
        return
    from moto.server import ThreadedMotoServer

    server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    server.start()
    options = {"endpoint_url": "http://{}:{}".format(*server.get_host_and_port()), "key": "key", "secret": "secret"}
    (settings := tmp_path / ".config" / "fsspec").mkdir(parents=True)
    (settings / "conf.json").write_text(json.dumps({"s3": options}))
    monkeypatch.setenv("HOME", str(tmp_path))  # where the daemons and workers find these settings
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setitem(fsspec.config.conf, "s3", options)
    fsspec.filesystem("s3").mkdir(bucket := f"drill-{server.get_host_and_port()[1]}")
    yield f"s3://{bucket}"
    server.stop()


@pytest.fixture
def stores(store, tmp_path_factory):
    if store == "sqlite":
        yield lambda cluster: "sqlite"
        return
    zookeeper.require()
    with zookeeper.ensemble(tmp_path_factory.mktemp("zookeeper")) as ensemble:
        yield lambda cluster: ensemble.url(f"/cluster{cluster}")


@pytest.mark.parametrize(("storage", "store", "seed"), DRILLS)
def test_all_tables_are_exact_after_a_restore(stores, url, seed, postgres, tmp_path, capsys):
    drill = Drill(tmp_path, url, stores, postgres.url, seed, capsys)
    disasters = [drill.everything]
    if LONG:
        disasters += [drill.nimbus, drill.host, drill.everything_in_a_deploy]
    drill.random.shuffle(disasters)
    goes_back = LONG and seed % 2 == 0
    if goes_back:  # last, because the ledger may have rows twice afterwards
        disasters.append(drill.everything_and_the_checkpoints)
    drill.scores.thread.start()
    try:
        drill.start_cluster()
        for name in NAMES:
            drill.submit(name)
        drill.rainband("backup", drill.backup)
        for disaster in disasters:
            drill.run_for_a_while()
            if disaster == drill.everything_and_the_checkpoints:
                ids = [row[0] for row in drill.tables()["ledger"]]
                assert len(ids) == len({*ids})
            disaster()
        drill.run_for_a_while()
        drill.check(goes_back)
    finally:
        drill.scores.stop()
        drill.destroy_cluster()
