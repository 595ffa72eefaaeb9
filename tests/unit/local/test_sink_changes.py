"""A deploy that changes a sink: no batch is written twice, and no waiting row gets None for a field that it needs."""

import asyncio
import sqlite3
from contextlib import closing

import pytest

from rainband import Bolt, LocalCluster, ManualBolt, ReliableSpout, Sink, TopologyBuilder
from rainband.formats import Csv
from rainband.sinks import FileSink, SqlSink

pytestmark = pytest.mark.slow

ROWS = 40


class Outside:
    """What the components share with the test."""

    cluster = None
    rows = []


class Orders(ReliableSpout):
    """Emits ten rows a second."""

    outputs = ("n",)
    n = 0

    def next_tuple(self):
        if self.n < min(ROWS, 10 * Outside.cluster.now):
            self.emit([self.n], message_id=self.n)
            self.n += 1

    def position(self):
        return self.n

    def seek(self, position):
        self.n = position


class Price(Bolt):
    def __init__(self, **fields):
        self.outputs = ("n", *fields)
        self.others = list(fields.values())

    def execute(self, tup):
        self.emit([tup["n"], *self.others])


class Append(Sink):
    """Recognizes no batch."""

    def __init__(self, *key):
        self.key = key

    def write(self, tups, batch):
        Outside.rows += [tup.values for tup in tups]


class Down(Sink):
    def write(self, tups, batch):
        raise ConnectionError("down")


class Broken(Bolt):
    def execute(self, tup):
        raise ConnectionError("down")


def job(price, sink, tasks=1, beside=None):
    builder = TopologyBuilder("prices", {"topology.workers": 2})
    builder.set_spout("orders", Orders())
    builder.set_bolt("price", price).shuffle_grouping("orders")
    builder.set_bolt("store", sink, tasks).fields_grouping("price", ["n"])
    if beside is not None:
        builder.set_bolt("beside", beside).shuffle_grouping("price")
    return builder.create_topology()


@pytest.fixture
def cluster():
    Outside.rows = []
    with LocalCluster(virtual_clock=True, seed=1, raise_errors=False) as Outside.cluster:
        yield Outside.cluster


def deploy(cluster, old, new, **options):
    cluster.submit(old)
    cluster.advance(2.55)
    running = cluster.submit(new, replace=True, **options)
    cluster.advance(8)
    return running


def numbers():
    return sorted(row[0] for row in Outside.rows)


def reports_of(running):
    return "\n".join(record.error for record in running.errors())


def count_rows(folder):
    files = [file for file in folder.rglob("*") if file.suffix in (".jsonl", ".json", ".csv")]
    return sum(len(file.read_text().splitlines()) - (file.suffix == ".csv") for file in files)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({}, {"partition_by": ["shop"]}),
        ({}, {"format": Csv()}),
        ({"roll_s": 60}, {"partition_by": ["shop"]}),
        ({}, {"format": Csv(), "roll_s": 1}),
    ],
    ids=str,
)
def test_files_have_each_row_once_after_a_change_of_their_layout(cluster, tmp_path, before, after):
    old = job(Price(), FileSink(tmp_path, **before))
    running = deploy(cluster, old, job(Price(shop="north"), FileSink(tmp_path, **after), tasks=2))
    assert (count_rows(tmp_path), running.dead_letters().kept, reports_of(running)) == (ROWS, 0, "")


@pytest.mark.parametrize("wait_s", [None, 0])
@pytest.mark.parametrize("beside", [None, Broken(), Down()], ids=type)
def test_a_working_sink_gets_no_batch_twice_whatever_else_is_stuck(cluster, beside, wait_s):
    topology = job(Price(), Append(), beside=beside)
    deploy(cluster, topology, topology, wait_s=wait_s)
    assert numbers() == list(range(ROWS))


def test_nor_after_a_rescaling(cluster):
    running = cluster.submit(job(Price(), Append()))
    cluster.advance(2.55)
    running.rebalance(parallelism={"store": 2})
    cluster.advance(12)
    assert (numbers(), len(cluster.topology("prices").statistics().tasks)) == (list(range(ROWS)), 4)


def test_nor_after_a_kill_with_a_savepoint(cluster, tmp_path):
    running = cluster.submit(job(Price(), Append()))
    cluster.advance(2.55)
    running.kill(savepoint=tmp_path / "last")
    running = cluster.submit(job(Price(shop="north"), Append("n", "shop")), start_from=tmp_path / "last")
    cluster.advance(8)
    assert (numbers(), running.dead_letters().kept) == (list(range(ROWS)), 0)


@pytest.mark.parametrize("tasks", [1, 2])
def test_waiting_rows_that_lack_a_new_key_are_dead_lettered(cluster, tasks):
    running = deploy(cluster, job(Price(), Down()), job(Price(shop="north"), Append("n", "shop"), tasks))
    letters = running.dead_letters().letters
    assert {shop for _, shop in Outside.rows} == {"north"}
    assert sorted(numbers() + [letter.values["n"] for letter in letters]) == list(range(ROWS))
    assert "lacks the field 'shop'" in letters[0].error


@pytest.mark.parametrize(
    ("old", "new"),
    [({}, {"note": "new"}), ({"shop": None}, {"shop": None, "note": "new"}), ({"store": "north"}, {"shop": "north"})],
    ids=["a plain field", "a key that is None", "a renamed key"],
)
def test_other_waiting_rows_are_written(cluster, old, new):
    key = ["n", "shop"] if "shop" in new else ["n"]
    deploy(cluster, job(Price(**old), Down()), job(Price(**new), Append(*key)))
    assert numbers() == list(range(ROWS))


def test_a_row_without_a_new_delete_if_field_is_no_deletion(cluster, tmp_path):
    sink = SqlSink("prices", url=f"sqlite:///{tmp_path}/shop.db", key=["n"], delete_if={"op": "delete"})
    deploy(cluster, job(Price(cents=1), Down()), job(Price(cents=1, op="add"), sink))
    with closing(sqlite3.connect(tmp_path / "shop.db")) as database:
        assert database.execute("SELECT count(*) FROM prices").fetchone() == (ROWS,)


class Holds(ManualBolt):
    def execute(self, tup):
        pass


def test_a_notice_names_a_new_field_of_the_rows_that_wait_in_a_bolt(cluster):
    old = job(Price(), Append(), beside=Holds())
    running = deploy(cluster, old, job(Price(shop="north"), Append(), beside=Holds()))
    (notice,) = running.errors()
    assert notice.component == "beside"
    assert "lack the new field 'shop'" in notice.error


class Hangs(Sink):
    async def write(self, tups, batch):
        await asyncio.sleep(1000)


def test_a_changed_sink_gets_a_notice_if_the_wait_has_ended_during_a_write(cluster):
    running = deploy(cluster, job(Price(), Hangs()), job(Price(), Append()), wait_s=1)
    assert numbers() == list(range(ROWS))
    assert "may be stored twice" in reports_of(running)
