"""What Nimbus knows about workers that no longer belong to their topology."""

from kit.clusters import WALL, heartbeat, word_count
from rainband.nimbus.core import NimbusCore
from rainband.nimbus.store.blobs import MemoryBlobs
from rainband.nimbus.store.memory_store import MemoryStore
from rainband.records.heartbeats import ErrorRecord, SlotProcess
from rainband.records.requests import GetErrors, GetShutdowns, Shutdowns, Submit

CUT_OFF = ErrorRecord("count", 3, "127.0.0.1", 6701, WALL, "cleanup was cut off", count=0)


def cluster():
    nimbus = NimbusCore(MemoryStore(), MemoryBlobs(), {}, 0.0, require_bundle=False)
    nimbus.handle(heartbeat(ports=(6700,)), 0.0, WALL)
    return lambda request, now=0.0: nimbus.handle(request, now, WALL)


def test_only_unassigned_workers_of_a_responsive_supervisor_are_awaited():
    ask = cluster()
    running = ask(Submit("wc", word_count("wc", 1).encode())).topology_id
    places = (running, 6700), (running, 6701), ("wc-0-1", 6702), ("wc-0-1-1", 6703)
    ask(heartbeat(processes=tuple(SlotProcess(*place) for place in places)))
    assert [ask(GetShutdowns("wc"), now).stopping for now in (1.0, 6.0)] == [2, 0]


def test_a_cut_off_outlives_its_topology_but_is_no_error_of_a_later_one():
    ask, beat = cluster(), heartbeat(processes=(SlotProcess("wc-0-1", 6701, CUT_OFF),))
    ask(beat)
    assert ask(GetShutdowns("wc")) == Shutdowns(0, (CUT_OFF,))
    ask(Submit("wc", word_count("wc", 1).encode()))
    ask(beat)
    assert ask(GetErrors("wc")).errors == ()
