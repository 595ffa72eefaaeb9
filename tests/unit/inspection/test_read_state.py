"""A savepoint is listed without a cluster and without the job's code."""

import enum
import json
import tracemalloc
import zipfile
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path

import pytest

from rainband import LocalCluster, State, StatefulBolt, TopologyBuilder, UsageError, read_state
from rainband.cli import main
from rainband.runtime.checkpoints import file_chain
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder

RELEASES = Path(__file__).parents[1] / "promises" / "releases"


class Tier(enum.Enum):
    BASIC = 1


@dataclass(frozen=True)
class Account:
    tier: Tier
    balance: Decimal


@dataclass
class Charge:
    customer: str
    cents: int


class Texts(StatefulBolt):
    text = State("")

    def execute(self, tup):
        self.text = f"{tup[0]:20000}"


def save(topology, path):
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(topology)
        running.wait_drained(600)
        running.savepoint(path)
    return path


def extract(release, archive, name, folder):
    with zipfile.ZipFile(RELEASES / release / archive) as files:
        return files.extract(name, folder)


def test_instances_become_dicts(tmp_path, capsys):
    def add(account, charge):
        return Account(account.tier, account.balance + charge.cents)

    builder = StreamBuilder("bills")
    charges = builder.source([Charge("ann", 1), Charge("ben", 5), Charge("ann", 2)])
    charges.key_by("customer").aggregate(Account(Tier.BASIC, Decimal(0)), add, name="account").to("end", len)
    path = save(builder.create_topology(), tmp_path / "bills.savepoint")
    assert main.run(["state", str(path), "account", "ann", "--json"]) == 0
    entry = json.loads(capsys.readouterr().out)
    assert (entry["key"], entry["value"]) == (["ann"], {"tier": "BASIC", "balance": "3"})
    with pytest.raises(UsageError, match="Did you mean 'account'"):
        read_state(path, "acount")


@pytest.mark.slow
def test_state_on_disk_is_not_held_in_memory(tmp_path, monkeypatch):
    monkeypatch.setattr(file_chain, "PIECE_BYTES", 1 << 20)
    builder = TopologyBuilder("texts", {"topology.state.memory.mb": 16})
    builder.set_spout("keys", IterableSpout([(key,) for key in range(2000)], outputs=["key"]))
    builder.set_bolt("texts", Texts()).fields_grouping("keys", ["key"])
    entries = read_state(save(builder.create_topology(), tmp_path / "texts.savepoint"), "texts")
    tracemalloc.start()
    try:
        size = sum(len(entry.value) for entry in entries)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert size == 40_000_000
    assert peak < size / 4


@pytest.mark.slow
def test_a_running_query_denies_no_key():
    builder = StreamBuilder("bills")
    charges = builder.source([Charge("ann", 1)], of=Charge)
    builder.sql("SELECT customer, sum(cents) FROM charges GROUP BY 1", name="totals", charges=charges).to("end", len)
    topology = builder.create_topology()
    (step,) = [name for name, component in topology.plan.components.items() if component.states]
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(topology)
        for ask in lambda: running.state(step, "ann"), lambda: running.scan(step):
            with pytest.raises(UsageError, match="only be read from a savepoint"):
                ask()


@pytest.mark.slow
def test_joins_sessions_and_totals_of_a_query_come_as_rows(tmp_path):
    rows = {}
    for entry in read_state(extract("0991510e", "shop.zip", "query.savepoint", tmp_path)):
        rows.setdefault((entry.component, entry.name), []).append(entry.value)
    assert rows["query_totals-totals", "totals"][0] == {"group": ["user-0"], "totals": [537], "__copies": 1}
    assert rows["query_pairs-join", "side 0"][0]["name"] == "user-1"
    assert rows["query_pairs-join", "side 1"][0]["name_1"] == "user-2"
    session = rows["query_sessions-session", "sessions"][0]
    assert (session["group"], session["start"].timestamp(), session["end"].timestamp()) == (["user-0"], 0, 17)


def test_the_savepoint_of_each_release_is_read(tmp_path):
    for release in sorted(path.name for path in RELEASES.iterdir()):
        entries = read_state(extract(release, "data.zip", "savepoint", tmp_path), "account")
        totals = {entry.key: entry.value for entry in entries if entry.name == "total"}
        assert totals["user-0",] == Decimal("5.50"), release
