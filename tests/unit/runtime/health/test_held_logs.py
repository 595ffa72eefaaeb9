"""`health` names a replication slot that unfinished rows keep from advancing."""

import pytest

from rainband.records.statistics import ComponentStatistics, Statistics
from rainband.runtime.health.plan_facts import ComponentTerms, Terms
from rainband.runtime.health.replication_slots import find_held_logs


def find(held_s, down="", interval_s=1.0):
    gauges = {"slot_held_s": {1: held_s}, "slot_bytes": {1: 2.5e9}}
    components = {"orders": ComponentStatistics("orders", "spout", 1, gauges=gauges)}
    for name in ("ledger", "unrelated"):
        components[name] = ComponentStatistics(name, "bolt", 1, outage="it is restarting" if name == down else "")
    terms = Terms({"orders": ComponentTerms(below=frozenset(["ledger"]))}, checkpoint_interval_s=interval_s)
    return list(find_held_logs(Statistics("shop", components=components), terms))


@pytest.mark.parametrize(("held_s", "down", "reason"), [(5, "ledger", "for `ledger`"), (90, "", "unfinished")])
def test_a_held_slot_is_reported_with_its_log_and_the_setting_that_limits_it(held_s, down, reason):
    [finding] = find(held_s, down)
    assert (finding.verdict, finding.kind, finding.component) == ("degraded", "held_log", "orders")
    assert f"{reason}. PostgreSQL retains 2,500.0 MB" in finding.text
    assert "max_slot_wal_keep_size" in finding.cure


@pytest.mark.parametrize("state", [(0, "ledger"), (5, "unrelated"), (30,), (90, "", 60.0)])
def test_a_slot_that_advances_in_time_is_not_reported(state):
    assert not find(*state)
