"""Two machines whose supervisors both report 127.0.0.1."""

from kit.clusters import WALL, heartbeat, word_count
from rainband.nimbus.core import NimbusCore
from rainband.nimbus.store.blobs import MemoryBlobs
from rainband.nimbus.store.memory_store import MemoryStore
from rainband.records.requests import GetStatistics, Submit


def submit_two_workers(ports):
    nimbus = NimbusCore(MemoryStore(), MemoryBlobs(), {}, 0.0, require_bundle=False)
    for name in "ab":
        nimbus.handle(heartbeat(name, host="127.0.0.1", ports=ports), 0.0, WALL)
    nimbus.handle(Submit("wc", word_count("wc", 2).encode()), 0.0, WALL)
    nimbus.tick(0.0)
    return nimbus


def test_two_workers_never_get_the_same_address():
    nimbus = submit_two_workers(ports=(6700, 6701))
    (assignment,) = nimbus.handle(heartbeat("a"), 1.0, WALL).assignments
    assert sorted(map(assignment.address, assignment.slots())) == ["127.0.0.1:6700", "127.0.0.1:6701"]


def test_health_explains_why_a_free_slot_is_not_used():
    nimbus = submit_two_workers(ports=(6700,))
    health = nimbus.handle(GetStatistics("wc"), 1.0, WALL).health
    finding = next(finding for finding in health.findings if finding.kind == "broken_link")
    assert finding.text == "The supervisors a and b both have the address 127.0.0.1:6700."
    assert "supervisor.host" in finding.cure

    nimbus.handle(heartbeat("b", ports=(6700,)), 2.0, WALL)
    nimbus.tick(2.0)
    statistics = nimbus.handle(GetStatistics("wc"), 2.0, WALL)
    assert not statistics.slots_missing
    assert "broken_link" not in [finding.kind for finding in statistics.health.findings]
