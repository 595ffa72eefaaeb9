"""A deploy keeps the settings that say where state is stored, and lists those that it changes."""

from rainband import LocalCluster, State, StatefulBolt, TopologyBuilder
from rainband.client.deploys.kept_settings import changed_settings, kept_settings
from rainband.sources import IterableSpout
from rainband.topology.plan import Plan

STORAGE = {"topology.savepoint.url": "/backups", "topology.savepoint.kept": 3, "topology.state.url": "memory://kept"}


class Count(StatefulBolt):
    times = State(0)

    def execute(self, tup):
        self.times += 1


def counting():
    builder = TopologyBuilder("wc")
    builder.set_spout("words", IterableSpout(["rain"], outputs=["word"]))
    builder.set_bolt("count", Count()).fields_grouping("words", ["word"])
    return builder.create_topology()


def test_deploys_and_rollbacks_keep_them_until_they_are_overridden():
    def deployed(config):
        cluster.submit(counting(), config=config, replace=True)
        return in_effect()

    def in_effect():
        running.wait_drained(20)
        assert running.state("count", "rain") == {"times": 1}
        return Plan.decode(running.summary().plan).config

    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(counting())
        assert in_effect() == {}
        assert deployed({**STORAGE, "topology.debug": False}) == {**STORAGE, "topology.debug": False}
        running.rollback()
        assert in_effect() == STORAGE
        assert deployed({}) == STORAGE
        overrides = {"topology.savepoint.kept": 5, "topology.state.url": None}
        assert deployed(overrides) == STORAGE | overrides
        assert deployed({}) == STORAGE | overrides


def test_changes_are_those_of_the_values_in_effect_without_passwords():
    running = {**STORAGE, "topology.workers": 2, "app": {"api_token": "a", "database": "pg://u:old@host", "limit": 1}}
    new = {"topology.debug": False, "topology.savepoint.url": None, "app": {"api_token": "b", "limit": 1}}
    changes = changed_settings(running, new | kept_settings(running, new))
    assert "old" not in changes.pop("app.database")["old"]
    assert changes == {
        "app.api_token": {"old": "••••", "new": "••••"},
        "topology.savepoint.url": {"old": "/backups", "new": None},
        "topology.workers": {"old": 2, "new": 1},
    }
