"""When a server is ready, and how long a client keeps a connection."""

from rainband.core.clock import VirtualClock
from rainband.drpc.client import IDLE_S, IdleConnections
from rainband.drpc.readiness import WORKERS_S, Readiness


def test_a_server_is_ready_from_its_first_workers_until_it_stops():
    readiness = Readiness(now=100)
    obstacles = [
        readiness.find_obstacle(can_serve, now) for can_serve, now in [(False, 101), (True, 102), (False, 103)]
    ]
    assert obstacles == ["waiting for workers", "", ""]
    readiness.is_stopping = True
    assert readiness.find_obstacle(True, 104) == "stopping"


def test_a_server_of_a_cluster_that_serves_nothing_gets_ready_too():
    assert Readiness(now=100).find_obstacle(False, 100 + WORKERS_S) == ""


def test_a_client_takes_its_newest_connection_and_closes_those_that_were_idle_for_long():
    clock, closed = VirtualClock(), []
    idle = IdleConnections(closed.append, clock.now)
    idle.add("old")
    clock.advance(IDLE_S)
    idle.add("new")
    assert (idle.take(), idle.take(), closed) == ("new", None, ["old"])
