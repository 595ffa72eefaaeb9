"""The levels that `loglevel` sets reach the workers that start later."""

from kit.clusters import WALL, heartbeat, word_count
from rainband.nimbus.core import NimbusCore
from rainband.nimbus.store.blobs import MemoryBlobs
from rainband.nimbus.store.memory_store import MemoryStore
from rainband.records.placement import LogLevelOverride
from rainband.records.questions import GetAnswers, SetLogLevel
from rainband.records.requests import Rebalance, Submit


def start(store):
    core = NimbusCore(store, MemoryBlobs(), {}, 0.0, require_bundle=False)
    core.handle(heartbeat(), 0.0, WALL)
    core.handle(Submit("wc", word_count().encode()), 0.0, WALL)
    return core


def assigned_levels(core):
    [assignment] = core.handle(heartbeat(), 1.0, WALL + 1).assignments
    return assignment.log_levels


def test_a_level_outlasts_a_new_nimbus_and_a_deploy():
    store = MemoryStore()
    core = start(store)
    order = GetAnswers("wc", SetLogLevel("a", "DEBUG", 60.0, "shop"))
    core.handle(order, 0.0, WALL)
    core.handle(order, 0.5, WALL + 0.5)  # the client fetches the answers
    core = NimbusCore(store, MemoryBlobs(), {}, 0.0, require_bundle=False)
    assert assigned_levels(core) == {"shop": LogLevelOverride("a", "DEBUG", WALL + 60)}
    core.handle(Submit("wc", word_count().encode(), replace=True, wait_s=0.0), 1.0, WALL + 1)
    assert core.find_entry("wc").row.version == 2
    assert assigned_levels(core) == {"shop": LogLevelOverride("a", "DEBUG", WALL + 60)}


def test_a_level_that_is_set_during_a_pause_comes_with_its_end():
    core = start(MemoryStore())
    core.handle(Rebalance("wc", 5.0), 0.0, WALL)
    core.handle(GetAnswers("wc", SetLogLevel("a", "DEBUG", 600.0)), 0.0, WALL)
    assert assigned_levels(core) == {}
    for now in range(5, 200, 5):
        core.handle(heartbeat(), now, WALL + now)
        core.tick(now)
    assert list(core.find_entry("wc").assignment.log_levels) == [""]
