"""A row with a bad key for one step is a dead letter of that step alone, also where the source does the grouping."""

import json

import pytest

from rainband import Bolt, LocalCluster, ReliableSpout
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

ORDERS = [(n, ["no", "key"] if n == 2 else "tea") for n in range(5)]


class Collect(Bolt):
    def execute(self, tup):
        pass


class Orders(ReliableSpout):
    outputs = ("id", "item")
    next = 0

    def next_tuple(self):
        if self.next < len(ORDERS):
            self.emit(ORDERS[self.next], message_id=self.next)
            self.next += 1

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


class Forward(Bolt):
    outputs = ("id", "item")

    def execute(self, tup):
        self.emit(tup.values)


def read_file(builder, path):
    return builder.source(FileSpout(path, follow=True), name="orders")


def read_spout(builder, path):
    return builder.source(Orders(), name="orders")


def read_bolt(builder, path):
    builder.set_spout("rows", Orders())
    builder.set_bolt("orders", Forward()).shuffle_grouping("rows")
    return builder.stream("orders")


def with_state(keyed):
    return keyed.map_with_state(lambda count, order: (count + 1, order["id"]), 0, name="step")


def repair(order):
    return {"id": order["id"], "item": str(order["item"])}


@pytest.fixture
def path(tmp_path):
    (file := tmp_path / "orders.jsonl").write_text(
        "".join(json.dumps({"id": n, "item": it}) + "\n" for n, it in ORDERS)
    )
    return file


def make_job(read, path, *, is_repaired=False):
    builder = StreamBuilder("job")
    orders = read(builder, path)
    with_state((orders.map(repair) if is_repaired else orders).key_by("item")).to("keyed", Collect())
    orders.map(lambda order: order["id"]).to("archive", Collect())
    return builder.create_topology()


def ids(running, bolt):
    return sorted(values[0] for values in running.executed(bolt))


@pytest.mark.parametrize("read", [read_file, read_spout, read_bolt])
def test_the_other_reader_gets_the_row_once_although_it_is_replayed(read, path):
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(make_job(read, path))
        cluster.advance(5)
        assert (ids(running, "keyed"), ids(running, "archive")) == ([0, 1, 3, 4], [0, 1, 2, 3, 4])
        running.replay_dead_letters()
        cluster.advance(5)
        (letter,) = running.dead_letters(component="step").letters
        assert letter.values == {"id": 2, "item": ["no", "key"]}
        assert "cannot be a grouping key" in letter.error
        assert ids(running, "archive") == [0, 1, 2, 3, 4]


def test_a_step_that_repairs_the_key_gets_the_replay(path):
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        cluster.submit(make_job(read_file, path))
        cluster.advance(5)
        running = cluster.submit(make_job(read_file, path, is_repaired=True), replace=True)
        cluster.advance(5)
        assert running.replay_dead_letters().replayed == 1
        cluster.advance(5)
        assert running.state("step", "['no', 'key']") == {"state": 1}
        assert running.statistics().components["archive"].executed == 0
        assert not running.dead_letters().letters


def test_an_async_keyed_map_loses_no_row_of_the_other_reader(path):
    async def read_id(order):
        return order["id"]

    builder = StreamBuilder("job")
    orders = builder.source(FileSpout(path))
    orders.key_by("item").map(read_id).to("keyed", Collect())
    orders.map(lambda order: order["id"]).to("archive", Collect())
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_drained(60)
        assert ids(running, "archive") == [0, 1, 2, 3, 4]
        assert len(running.dead_letters().letters) == 1
