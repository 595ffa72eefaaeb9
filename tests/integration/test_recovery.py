"""What an operator does to a whole cluster, with exact results in a keyed sink afterwards."""

import contextlib
import getpass
import json
import os
import shutil
import sqlite3
from pathlib import Path

import pytest

from kit import zookeeper
from kit.chaos import Arena, alive, wait
from rainband import Client
from rainband.cli.main import run
from rainband.client.savepoints import read_savepoint
from rainband.core.config.settings import Config
from rainband.errors import NotAllowed
from rainband.messaging.keys import KEY_FILE, cluster_keys
from rainband.nimbus.store.opening import credentials

CODE = str(Path(__file__).parent / "project" / "gated_totals.py")


def rainband(arena, command, *words):
    keys = ["-c", f"keys.dir={arena.settings['keys.dir']}"] if "keys.dir" in arena.settings else []
    return run([command, "--nimbus", arena.address, "-c", "nimbus.client.timeout.secs=30", *keys, *map(str, words)])


def read_up_to(directory, limit):
    """Let the spout read so many numbers, and wait for their exact sums."""

    def totals():
        with contextlib.suppress(sqlite3.Error), contextlib.closing(sqlite3.connect(directory / "totals.db")) as table:
            return dict(table.execute("SELECT key, total FROM totals"))

    (directory / "limit").write_text(str(limit))
    wait(lambda: totals() == {key: sum(range(key, limit, 10)) for key in range(10)}, 90, lambda: str(totals()))


def orders(arena):
    lines = (arena.state("nimbus") / "nimbus" / "audit.log").read_text().splitlines()
    return [(entry["caller"], entry["order"]) for entry in map(json.loads, lines)]


def test_the_key_is_changed_as_the_manual_says(tmp_path):
    (tmp_path / "limit").write_text("0")
    with Arena(tmp_path / "cluster", slots=2, keys=True) as arena:
        keys, new = arena.directory / "keys", tmp_path / "new"
        assert rainband(arena, "submit", CODE, "--", tmp_path) == 0
        read_up_to(tmp_path, 100)
        old, old_workers = cluster_keys(str(keys)), arena.workers()
        for_zookeeper = credentials(Config({"keys.dir": str(keys)}))

        assert run(["keygen", str(new), "--replaces", str(keys)]) == 0
        arena.terminate("supervisor-1")
        arena.terminate("nimbus")
        (new / KEY_FILE).replace(keys / KEY_FILE)
        arena.start(*arena.names)

        wait(lambda: not any(map(alive, old_workers.values())), 60)
        read_up_to(tmp_path, 200)
        with Client(arena.address, keys=old, timeout_s=1) as client, pytest.raises(NotAllowed):
            client.topologies()
        assert rainband(arena, "deactivate", "totals") == 0
        assert orders(arena) == [(getpass.getuser(), "submit"), (getpass.getuser(), "deactivate")]
    assert credentials(Config({"nimbus.zookeeper.auth.file": str(new / "zookeeper.auth")})) == for_zookeeper


@pytest.fixture(params=["sqlite", "zookeeper"] if os.environ.get("RAINBAND_LONG") else ["sqlite"])
def new_store(request, tmp_path_factory):
    if request.param == "sqlite":
        yield "sqlite"
        return
    zookeeper.require()
    with zookeeper.ensemble(tmp_path_factory.mktemp("zookeeper")) as ensemble:
        yield ensemble.url("/restored")


def test_a_cluster_that_has_lost_all_its_disks_is_restored(tmp_path, new_store, capsys):
    backup, savepoints = tmp_path / "cluster.backup", tmp_path / "savepoints"
    schedule = [f"-ctopology.savepoint.{one}" for one in (f"url={savepoints}", "interval.secs=1", "kept=2")]

    def stored():
        return sorted(savepoints.glob("totals/*.savepoint"))

    def findings():
        return [one.text for one in running.statistics().health.findings if one.kind == "no_savepoint"]

    (tmp_path / "limit").write_text("0")
    with Arena(tmp_path / "old", slots=2) as arena:
        assert rainband(arena, "submit", CODE, *schedule, "--", tmp_path) == 0
        running = arena.client.topology("totals")
        read_up_to(tmp_path, 100)
        assert rainband(arena, "backup", backup) == 0
        read_up_to(tmp_path, 200)
        before = stored()
        wait(lambda: len(now := stored()) == 2 and not {*now} & {*before}, 90)
        # The folder becomes unusable, so the rows from here on are in no savepoint.
        savepoints.rename(tmp_path / "moved")
        savepoints.symlink_to(backup)
        assert "savepoint failed" in wait(findings, 60)[0]
        read_up_to(tmp_path, 300)
    shutil.rmtree(tmp_path / "old")
    savepoints.unlink()
    (tmp_path / "moved").rename(savepoints)
    (tmp_path / "read").unlink()
    assert read_savepoint(stored()[-1]).parts
    (savepoints / "totals" / "2999-01-01T00-00-00.000000Z.savepoint").write_text("damaged")

    with Arena(tmp_path / "new", slots=2, keys=True, extra={"nimbus": {"nimbus.state": new_store}}) as arena:
        assert rainband(arena, "backup", backup) != 0  # a timer must not replace it by an empty one
        for _ in range(2):
            assert rainband(arena, "restore", backup) == 0
        read_up_to(tmp_path, 400)
        assert (getpass.getuser(), "restore") in orders(arena)
    assert (tmp_path / "read").read_text().split()[0] == "200"
    printed = capsys.readouterr()
    assert "totals already exists" in printed.out
    assert "totals cannot use a scheduled savepoint" in printed.err
