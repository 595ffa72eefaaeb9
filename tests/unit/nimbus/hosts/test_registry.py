"""Supervisors that share a name, and those that only start again."""

from __future__ import annotations

import msgspec
import pytest

from kit.clusters import heartbeat
from rainband.errors import SupervisorReplaced
from rainband.nimbus.hosts.liveness import Liveness
from rainband.nimbus.hosts.registry import SupervisorRegistry
from rainband.records.heartbeats import SupervisorHeartbeat

LEASE_S = 30.0


def of(incarnation: int, host: str = "127.0.0.1", *, stopping: bool = False) -> SupervisorHeartbeat:
    return msgspec.structs.replace(heartbeat(stopping=stopping), incarnation=incarnation, host=host)


@pytest.fixture
def registry() -> SupervisorRegistry:
    return SupervisorRegistry(Liveness(LEASE_S, (), 0.0))


def test_of_two_supervisors_with_one_name_the_first_is_refused_and_moves_nothing(registry: SupervisorRegistry) -> None:
    registry.hear(of(1, "10.0.0.1"), 0.0)
    assert registry.hear(of(2, "10.0.0.2"), 1.0)
    registry.take_changed()
    for now in (1.5, 2.5, 60.0):
        registry.hear(of(2, "10.0.0.2"), now - 0.5)
        with pytest.raises(SupervisorReplaced) as caught:
            registry.hear(of(1, "10.0.0.1"), now)
        assert str(caught.value) == (
            "two supervisors use the id a: the one at 10.0.0.2 has taken over from the one at 10.0.0.1. "
            "Start each with its own state directory and supervisor.id"
        )
    assert [beat.host for beat in registry.alive_heartbeats()] == ["10.0.0.2"]
    assert not registry.take_changed()


def test_a_supervisor_that_starts_again_and_again_is_not_disturbed(registry: SupervisorRegistry) -> None:
    for incarnation in range(1, 20):
        assert registry.hear(of(incarnation), incarnation * 0.1)
        assert not registry.hear(of(incarnation), incarnation * 0.1 + 0.05)


def test_a_late_word_of_a_dead_process_keeps_its_replacement_out_for_half_a_lease(registry: SupervisorRegistry) -> None:
    registry.hear(of(2), 0.0)
    registry.hear(of(1), 0.1)
    with pytest.raises(SupervisorReplaced):
        registry.hear(of(2), 1.0)
    assert registry.hear(of(2), 0.1 + LEASE_S / 2)
    assert not registry.hear(of(2), 20.0)


def test_whoever_was_heard_once_stays_known_when_it_is_forgotten(registry: SupervisorRegistry) -> None:
    assert not registry.knows("a")
    registry.hear(of(1), 0.0)
    registry.expire(10_000.0)
    registry.expire(10_001.0)
    assert registry.summaries({}, 10_001.0) == ()
    assert registry.knows("a")


def test_the_place_of_one_that_says_goodbye_is_free(registry: SupervisorRegistry) -> None:
    registry.hear(of(1), 0.0)
    registry.hear(of(2), 1.0)
    with pytest.raises(SupervisorReplaced):
        registry.hear(of(1, stopping=True), 1.5)
    assert registry.liveness.alive("a")
    registry.hear(of(2, stopping=True), 2.0)
    assert registry.hear(of(1), 2.5)


def test_only_the_newest_process_of_a_supervisor_is_current(registry):
    assert not registry.is_current("a", 5)
    for incarnation in 5, 1, 3:
        registry.hear(of(incarnation), 0.0)
    assert [incarnation for incarnation in (5, 1, 3) if registry.is_current("a", incarnation)] == [3]
    with pytest.raises(SupervisorReplaced):
        registry.hear(of(5), 1.0)


def test_the_epoch_of_another_cluster_deposes_no_leader(registry):
    assert [registry.newer_epoch(heartbeat(leader=(name, 9)), "ours", 3) for name in ("ours", "theirs")] == [9, 0]


def test_after_its_own_isolation_nimbus_spares_silent_hosts_for_one_lease(registry):
    for name in "ab":
        registry.hear(heartbeat(name), 0.0)
    assert (registry.expire(LEASE_S), registry.spared) == (["a", "b"], {"a", "b"})
    for second in range(31):
        registry.hear(heartbeat("a"), 100.0 + second)
        registry.expire(100.0 + second)
        assert registry.spared == ({"b"} if second < LEASE_S else set())


def test_a_pause_of_nimbus_is_no_isolation(registry):
    registry.hear(of(1), 0.0)
    registry.pause(100.0)
    assert (registry.is_isolated(101.0), registry.expire(101.0)) == (False, [])
