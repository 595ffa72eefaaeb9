"""Which ports a supervisor takes when it is told a number of slots: those it had, except what others have by now."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest

from rainband import Client
from rainband.cli.commands.daemons import announce
from rainband.core.config.settings import Config
from rainband.errors import Refused, UsageError
from rainband.records.placement import Assignment, Executor, Placement, Slot, TopologyStatus
from rainband.supervisor.disk import SupervisorDisk, WorkerRecord
from rainband.supervisor.embedded import EmbeddedCluster
from rainband.supervisor.processes import ProcessIdentity
from rainband.supervisor.slots import ports
from rainband.supervisor.slots.ports import slot_ports

HOST = "127.0.0.1"


def test_ports_are_kept_except_those_that_strangers_have(tmp_path: Path) -> None:
    disk = SupervisorDisk(tmp_path)
    config = Config.layer({"supervisor.host": HOST})
    disk.memory.ports = taken, kept, worked, assigned = ports.choose_ports(4, HOST)
    disk.memory.workers[worked] = WorkerRecord("t-1", ProcessIdentity(1, 1, "boot"))
    placement = Placement(Executor("a", 1, 2), Slot(disk.memory.supervisor, assigned), 1)
    disk.memory.assignments["t-1"] = Assignment("t-1", 1, TopologyStatus.ACTIVE, (placement,), {})
    assert slot_ports(config, disk, 4) == disk.memory.ports
    with (
        socket.create_server((HOST, taken)),
        socket.create_server((HOST, worked)),
        socket.create_server((HOST, assigned)),
    ):
        found = slot_ports(config, disk, 4)
        assert found[:3] == (kept, worked, assigned)
        assert found[3] not in disk.memory.ports
        assert slot_ports(config, disk, None) == tuple(config["supervisor.slots.ports"])
    disk.close()


def test_a_number_of_slots_takes_the_ports_that_are_configured(tmp_path: Path) -> None:
    disk = SupervisorDisk(tmp_path)
    others = ports.choose_ports(2, HOST)
    named = ports.choose_ports(3, HOST, frozenset(others))
    config = Config.layer({"supervisor.host": HOST, "supervisor.slots.ports": named})
    disk.memory.ports = (*others, named[2])
    assert slot_ports(config, disk, 1) == (named[2],)
    with socket.create_server((HOST, named[0])):
        assert slot_ports(config, disk, 2) == (named[2], named[1])
    assert set(slot_ports(config, disk, 3)) == set(named)
    with pytest.raises(UsageError, match=r"4 slots need 4 ports, but supervisor\.slots\.ports has 3"):
        slot_ports(config, disk, 4)
    disk.close()


def test_up_says_how_many_slots_cannot_be_used(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    taken, free = ports.choose_ports(2, HOST)
    with (
        socket.create_server((HOST, taken)),
        EmbeddedCluster(tmp_path, slots=2, slot_ports=(taken, free)) as cluster,
    ):
        announce(cluster, as_json=False, known=True, page=None)
    assert "1 slot(s) cannot be used: other processes are using their ports" in capsys.readouterr().err


def test_ports_of_a_cluster_are_not_chosen_while_their_processes_are_away(tmp_path: Path) -> None:
    with EmbeddedCluster(tmp_path, slots=1) as cluster, Client(cluster.address) as client:
        (supervisor,) = client.cluster().supervisors
        assert all(map(ports.is_claimed, supervisor.ports))
        cluster.children["nimbus"].kill()
        cluster.children["nimbus"].reap()
        with pytest.raises(Refused, match="only 0 free ports"):
            ports.choose_ports(1, HOST, frozenset(range(65536)) - {cluster.port})
        cluster.stop(grace_s=0)
    assert not ports.is_claimed(cluster.port)
