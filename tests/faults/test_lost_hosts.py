"""A host is lost with its disk, and its topologies go on exactly, from the copies on another host."""

import subprocess

import pytest
from faults.lost_hosts import ON_DISK, CoinsCase, crash_host, deploying, describe_hosts, list_copies, lose_host

from kit import leftovers, zookeeper
from kit.chaos import SHORT, Arena, wait
from kit.nimbuses import Nimbuses
from kit.placed import LONG
from kit.shared import Shared
from rainband.supervisor import processes

pytestmark = pytest.mark.faults
only_long = pytest.mark.skipif(not LONG, reason="set RAINBAND_LONG=1")


@pytest.fixture
def arena(tmp_path):
    with Arena(tmp_path, supervisors=2, slots=3, settings=SHORT, extra=describe_hosts(2)) as made:
        yield made


def start(*cases):
    for case in cases:
        case.wait_flowing()
        case.wait_copied()


def test_a_queue_and_state_in_memory_or_on_disk_survive_a_loss_under_load(arena):
    cases = [CoinsCase(arena, "memory"), CoinsCase(arena, "queue-on-disk", ON_DISK, workers=1, is_queue=True)]
    start(*cases)
    (lost,) = cases[1].hosts()
    lose_host(arena, lost)
    for case in cases:
        case.wait_flowing()
    for case in cases:
        case.check_exact()
        assert lost not in case.hosts()
        case.running.kill(wait_s=0)
    leftovers.wait_none(lambda: list_copies(arena), 20.0, "copies")


def test_a_loss_during_a_deploy_changes_no_result(arena):
    case = CoinsCase(arena, "deployed", ON_DISK)
    start(case)
    first_id = case.statistics().topology_id

    def has_begun():
        summary = case.running.summary()
        return summary.status != "ACTIVE" or summary.topology_id != first_id

    with deploying(case):
        wait(has_begun, 60.0, case.explain)
        lose_host(arena, case.hosts()[0])
    case.wait_flowing()
    case.check_exact()


@pytest.mark.short_sessions
def test_with_zookeeper_the_host_of_the_leader_may_be_lost_too(tmp_path):
    zookeeper.require()
    with (
        zookeeper.ensemble(tmp_path / "zookeeper") as ensemble,
        Nimbuses(tmp_path / "nimbus", ensemble.url("/lost-hosts"), 2) as nimbuses,
    ):
        nimbuses.start(0, 1)
        nimbuses.wait_members(2)
        hosts = describe_hosts(2)
        with Shared(tmp_path / "hosts", nimbuses, supervisors=2, slots=1, settings=SHORT, extra=hosts) as arena:
            case = CoinsCase(arena, "led", workers=1)
            start(case)
            (lost,) = case.hosts()
            nimbuses.kill(nimbuses.leader())
            lose_host(arena, lost)
            case.wait_flowing()
            case.check_exact()


@only_long
def test_a_topology_with_a_local_file_waits_until_its_host_is_drained(arena):
    case = CoinsCase(arena, "local", workers=1, destination="/var/results")
    start(case)
    (lost,) = case.hosts()
    lose_host(arena, lost)
    wait(lambda: "'results' uses a local path" in case.statistics().diagnosis.text, 30.0, case.explain)
    assert case.hosts() == [lost]
    arena.client.drain(lost)
    case.wait_flowing()
    case.check_exact()


@only_long
@pytest.mark.parametrize("config", [{}, ON_DISK], ids=["in memory", "on disk"])
def test_damaged_files_and_an_empty_disk_are_repaired_from_the_copies(arena, config):
    case = CoinsCase(arena, "repaired", config, workers=1)
    start(case)
    (host,) = case.hosts()
    crash_host(arena, host)
    for path in arena.topologies(host).glob("*/state/*"):
        path.write_bytes(path.read_bytes()[:-20])
    arena.start(host)
    start(case)
    lose_host(arena, host)
    arena.start(host)
    case.wait_flowing()
    case.check_exact()


@only_long
def test_doctor_tests_the_copy_port_of_each_host(arena):
    arena.stop(arena.pid("supervisor-2"))
    command = processes.python_command("rainband", "doctor", "--nimbus", arena.address)
    lines = subprocess.run(command, capture_output=True, text=True, check=False).stdout.splitlines()
    first, second = [line for line in lines if line.split()[1] == "copies"]
    assert first.startswith("ok")
    assert "supervisor-1 takes copies of state at 127.0.0.11:" in first
    assert second.startswith("warn")
    assert "supervisor-2 at 127.0.0.12:" in second
