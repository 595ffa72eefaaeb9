"""The lineage of state, and copies that are on hold until they are activated."""

import json

import pytest

from rainband import LocalCluster, RetryLater, Sink, State, StatefulBolt, TopologyBuilder
from rainband.records.deploys import GetVersions
from rainband.sources import FileSpout


class Count(StatefulBolt):
    outputs = ("item", "times")
    times = State(0)

    def execute(self, tup):
        self.times += 1
        self.emit([tup["item"], self.times])


class Journal(Sink):
    """Notes everything that it is asked to do."""

    def __init__(self, path):
        self.path = path

    def note(self, line):
        with open(self.path, "a") as file:
            print(line, file=file)

    def prepare(self, context):
        self.note("empty" if context.is_first_start else "prepare")

    def write(self, tups, batch):
        if self.path.with_name("down").exists():
            raise RetryLater("the store is down")
        self.note(f"write {tups[-1]['times']}")


class Shop:
    def __init__(self, cluster, folder):
        self.cluster, self.orders, self.journal = cluster, folder / "orders.jsonl", folder / "journal"
        self.savepoint = folder / "shop.savepoint"
        self.orders.touch()
        builder = TopologyBuilder("shop")
        builder.set_spout("orders", FileSpout(str(self.orders), outputs=["item"], follow=True))
        builder.set_bolt("count", Count()).fields_grouping("orders", ["item"])
        builder.set_bolt("store", Journal(self.journal)).shuffle_grouping("count")
        self.topology = builder.create_topology()

    def submit(self, **options):
        return self.cluster.submit(self.topology, **options)

    def order(self, times):
        for _ in range(times):
            with open(self.orders, "a") as file:
                print(json.dumps({"item": "tea"}), file=file)
            self.cluster.pause(0.1)

    def lineage(self):
        return self.cluster.call(GetVersions("shop")).lineage

    def take_journal(self):
        self.cluster.pause(3)
        lines = self.journal.read_text().splitlines()
        self.journal.write_text("")
        return lines


@pytest.fixture
def shop(tmp_path):
    with LocalCluster(virtual_clock=True) as cluster:
        yield Shop(cluster, tmp_path)


@pytest.mark.slow
def test_only_a_new_topology_gets_a_new_lineage(shop):
    running = shop.submit()
    shop.order(1)
    runs = [shop.lineage()]
    for change in (lambda: shop.submit(replace=True), lambda: running.rebalance(parallelism={"count": 2})):
        change()
        runs.append(shop.lineage())
    assert len({one.id for one in runs}) == 1
    assert runs[0].run < runs[1].run < runs[2].run
    running.kill(savepoint=shop.savepoint)
    shop.submit(start_from=shop.savepoint)
    child = shop.lineage()
    running.kill()
    shop.submit()
    assert (child.parent, shop.lineage().parent) == (runs[0].id, "")
    assert len({runs[0].id, child.id, shop.lineage().id}) == 3


@pytest.mark.slow
def test_an_inactive_copy_leaves_its_sinks_alone_until_it_is_activated(shop):
    running = shop.submit()
    (down := shop.journal.with_name("down")).touch()
    shop.order(1)
    shop.cluster.pause(2)
    running.savepoint(shop.savepoint)
    running.kill(wait_s=0)
    down.unlink()
    shop.take_journal()

    shop.submit(start_from=shop.savepoint, active=False)
    shop.cluster.pause(45)
    assert running.state("count", "tea") == {"times": 1}
    assert not [one for one in running.statistics().health.findings if one.kind == "no_checkpoint"]
    shop.submit(replace=True, active=False)
    running.rebalance(parallelism={"count": 2})
    running.rebalance(workers=2)
    assert shop.take_journal() == []

    running.activate()
    assert shop.take_journal() == ["prepare", "write 1"]  # the batch that waited in the savepoint
    shop.order(1)
    assert shop.take_journal() == ["write 2"]


@pytest.mark.slow
def test_a_rollback_with_state_can_be_inspected_before_it_writes(shop):
    running = shop.submit()
    shop.order(3)
    shop.submit(replace=True, drop_state=["*"])
    shop.take_journal()
    running.rollback(with_state=True, active=False)
    assert shop.take_journal() == []
    running.kill()
    assert shop.take_journal() == []
