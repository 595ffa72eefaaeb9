"""Follows the advice of each error about a damaged file. It must help, and must never cost any state."""

import json
import re
import shutil
from pathlib import Path

import pytest
from integration.test_recovery import CODE, rainband, read_up_to

from kit.chaos import Arena, kill_at_once, wait
from rainband import LocalCluster, RainbandError
from rainband.cli.main import run
from rainband.packaging.userfile import load_topology

SUPERVISOR = "supervisor-1"


@pytest.fixture
def arena(tmp_path):
    """A cluster whose topology has read 100 numbers."""
    (tmp_path / "limit").write_text("0")
    with Arena(tmp_path / "cluster", slots=2) as made:
        assert rainband(made, "submit", CODE, "--", tmp_path) == 0
        read_up_to(tmp_path, 100)
        yield made


def refusal_of(arena, name):
    """The last error of a daemon that refuses to start."""
    arena.start(name)
    wait(lambda: not arena.children[name].alive(), 60)
    arena.children.pop(name).close()
    return arena.logged(name, "error: ")[-1]


def move_away(path):
    Path(path).rename(f"{path}.damaged")


def assert_it_continues(tmp_path):
    (tmp_path / "read").unlink()
    read_up_to(tmp_path, 200)
    assert min(map(int, (tmp_path / "read").read_text().split())) == 100


@pytest.mark.parametrize("has_id", [True, False])
def test_the_memory_of_a_supervisor(arena, tmp_path, has_id):
    state, workers = arena.state(SUPERVISOR), arena.workers()
    arena.kill(SUPERVISOR)
    (state / "supervisor.json").write_text("")
    if not has_id:  # the whole host has failed
        kill_at_once(workers.values())
        (state / "supervisor.id").write_bytes(b"\0" * 12)

    refusal = refusal_of(arena, SUPERVISOR)
    assert "Move that file away, and start the supervisor again" in refusal
    move_away(re.search(r"cannot read (\S+):", refusal)[1])
    assert ("add -c supervisor.id=ID" in refusal) is not has_id
    if not has_id:
        arena.extra[SUPERVISOR] = {"supervisor.id": arena.client.cluster().supervisors[0].supervisor}
    arena.start(SUPERVISOR)
    assert_it_continues(tmp_path)


def test_the_store_of_nimbus(arena, tmp_path):
    assert rainband(arena, "backup", tmp_path / "backup") == 0
    (home,) = arena.homes(SUPERVISOR)
    arena.kill("nimbus")
    for path in arena.state("nimbus").glob("nimbus/state.db*"):
        path.write_bytes(b"rubbish" * 1000)

    advice = re.search(r"Move (\S+) away and start again.*rainband restore BACKUP", refusal_of(arena, "nimbus"))
    move_away(advice[1])
    arena.start("nimbus")
    wait(lambda: arena.logged(SUPERVISOR, "cluster id mismatch", "move its supervisor.json away"), 60)
    arena.terminate(SUPERVISOR)
    move_away(arena.state(SUPERVISOR) / "supervisor.json")
    arena.start(SUPERVISOR)
    arena.wait_supervisors(1)
    wait(lambda: not arena.workers(), 60)
    assert rainband(arena, "restore", tmp_path / "backup") == 0
    assert_it_continues(tmp_path)
    wait(lambda: arena.logged(SUPERVISOR, f"keeping {home}"), 60)
    assert any((home / "state").iterdir())


def test_savepoints_backups_and_earlier_versions(arena, tmp_path, capsys):
    def error_of(command, *words):
        capsys.readouterr()
        assert rainband(arena, command, *words) != 0
        return capsys.readouterr().err

    def damaged_copy(path):
        (copy := path.with_name("damaged")).write_bytes(path.read_bytes()[:-30])
        return copy

    savepoint, backup = tmp_path / "savepoint", tmp_path / "backup"
    first_version = list(arena.state("nimbus").glob("nimbus/blobs/**/*"))
    (tmp_path / "code").mkdir()
    code = shutil.copy(CODE, tmp_path / "code")
    assert rainband(arena, "submit", code, "--replace", "--", tmp_path) == 0
    for path in filter(Path.is_file, first_version):
        path.write_bytes(b"rubbish")
    assert "deploy that code from its source with: submit --replace" in error_of("rollback", "totals")
    assert rainband(arena, "backup", backup, "--json") != 0
    assert json.loads(capsys.readouterr().out)["lost_versions"] == {"totals": [1]}
    assert rainband(arena, "submit", CODE, "--replace", "--", tmp_path) == 0

    assert rainband(arena, "savepoint", "totals", savepoint) == 0
    assert rainband(arena, "kill", "totals", "--yes", "--drop-state") == 0
    assert "Take another savepoint" in error_of("submit", CODE, "--from", damaged_copy(savepoint), "--", tmp_path)
    assert "Use another backup" in error_of("restore", damaged_copy(backup))
    assert rainband(arena, "submit", CODE, "--from", savepoint, "--", tmp_path) == 0
    assert_it_continues(tmp_path)


def test_the_state_of_a_local_run(tmp_path):
    def run_locally():
        with LocalCluster(state=tmp_path / "state") as cluster:
            cluster.submit(load_topology(CODE, "topology", [str(tmp_path)]))
            read_up_to(tmp_path, 100)

    (tmp_path / "limit").write_text("0")
    run_locally()
    for path in (tmp_path / "state").rglob("checkpoint*"):
        path.write_bytes(b"rubbish")
    with pytest.raises(RainbandError, match="is damaged") as refusal:
        run_locally()
    move_away(re.fullmatch(r"To start from the beginning, move (\S+) away", refusal.value.fix)[1])
    (tmp_path / "totals.db").unlink()
    run_locally()


def test_the_file_of_tokens(tmp_path, capsys):
    create = ["token", "create", "-c", f"ui.tokens.file={tmp_path}/tokens.json"]
    (tmp_path / "tokens.json").write_text("[{")
    assert run(create) != 0
    assert "delete it and create new tokens" in capsys.readouterr().err
    (tmp_path / "tokens.json").unlink()
    assert run(create) == 0


def test_a_deploy_lists_its_settings_and_keeps_the_schedule(arena, tmp_path, capsys):
    def deploy(*words):
        capsys.readouterr()
        assert rainband(arena, "submit", CODE, "--replace", *words, "--", tmp_path) == 0
        return capsys.readouterr().out

    url = tmp_path / "savepoints"
    said = deploy(f"-ctopology.savepoint.url={url}", "-ctopology.savepoint.interval.secs=1", "-capp.limit=3")
    assert f'setting topology.savepoint.url changes from none to "{url}"' in said
    assert json.loads(deploy("--dry-run", "--json"))["changed_settings"] == {"app.limit": {"old": 3, "new": None}}
    assert f'setting topology.savepoint.url stays "{url}"' in deploy()
    before = set(url.glob("totals/*.savepoint"))
    wait(lambda: set(url.glob("totals/*.savepoint")) - before, 60)
    wait(lambda: arena.client.topology("totals").statistics().savepoint_age_s is not None, 60)
    assert f'changes from "{url}" to none' in deploy("-ctopology.savepoint.url=none")
    assert arena.client.topology("totals").statistics().savepoint_age_s is None
