"""What the engine does for any source."""

import asyncio
import gzip
import json
from types import SimpleNamespace

import pandas
import pyarrow.parquet
import pytest

from kit.reading import Keep, keeping, kept, read
from rainband import (
    Bolt,
    FailTuple,
    LocalCluster,
    ReliableSpout,
    State,
    TopologyBuilder,
    Tumbling,
    UsageError,
    WindowedBolt,
    complete_topology,
)
from rainband.sources import FileSpout, IterableSpout, Reader, Source, SourceSpout
from rainband.testing import check_source

SERVER = SimpleNamespace()


class Lists(Source):
    follow_s = 1

    def __init__(self, blocking=False, step=0):
        self.blocking, self.step = blocking, step

    def partitions(self):
        return list(SERVER.lists)

    def open(self, partition, position):
        return ListReader(partition, 0 if position is None else position + self.step)


class ListReader(Reader):
    def __init__(self, name, position):
        self.name, self.position = name, position

    def read(self, limit):
        if SERVER.is_down:
            raise ConnectionError("the server is away")
        records = SERVER.lists[self.name][self.position : self.position + limit]
        self.position += len(records)
        return records

    def lag(self):
        return len(SERVER.lists[self.name]) - self.position

    def commit(self, position):
        SERVER.committed[self.name] = position


@pytest.fixture
def cluster():
    vars(SERVER).update(lists={"a": [1, 2]}, committed={}, is_down=False, refuses=True)
    with LocalCluster(virtual_clock=True) as cluster:
        yield cluster


@pytest.mark.parametrize("blocking", [False, True])
def test_outages_new_partitions_and_lag_during_a_pause(cluster, blocking):
    running = cluster.submit(keeping(SourceSpout(Lists(blocking), outputs=["n"])))
    cluster.advance(2)
    SERVER.is_down = True
    cluster.advance(3)
    assert "the server is away" in str(running.statistics().health)
    SERVER.is_down = False
    cluster.advance(5)
    running.deactivate()
    cluster.advance(1)
    SERVER.lists.update(a=[1, 2, 3], b=[4])
    cluster.advance(3)
    assert (running.statistics().lag, SERVER.committed) == (2, {"a": 2})
    running.activate()
    cluster.advance(3)
    assert (sorted(kept(running)), SERVER.committed) == ([(1,), (2,), (3,), (4,)], {"a": 3, "b": 1})
    assert "is down" not in str(running.statistics().health)


class Refuses(Bolt):
    def execute(self, tup):
        if tup["n"] == 2 and SERVER.refuses:
            raise FailTuple


@pytest.mark.parametrize("blocking", [False, True])
def test_without_state_a_position_is_committed_when_its_rows_are_acked(cluster, blocking):
    cluster.submit(keeping(SourceSpout(Lists(blocking), outputs=["n"]), bolt=Refuses()))
    cluster.advance(2)
    assert SERVER.committed == {}
    SERVER.refuses = False
    cluster.advance(4)
    assert SERVER.committed == {"a": 2}


def test_a_source_that_decodes_nothing_holds_its_position_for_corrected_code(cluster):
    SERVER.lists["a"] = [{"n": n, "cents": n} for n in range(50)]
    running = cluster.submit(keeping(SourceSpout(Lists(), outputs=["n", "cent"])))
    cluster.advance(3)
    cluster.kill_worker("rows")
    cluster.advance(8)
    now = running.statistics()
    assert (now.dead_letters, now.lag, SERVER.committed) == (10, 40, {"a": 10})
    assert "no field 'cent'" in str(now.health)
    running = cluster.submit(keeping(SourceSpout(Lists(), outputs=["n", "cents"])), replace=True)
    cluster.advance(3)
    assert kept(running) == [(n, n) for n in range(10, 50)]


def test_one_good_row_releases_it():
    rows, letters = read(IterableSpout([[n] for n in range(40)] + [[1, 2]], outputs=["a", "b"]))
    assert (rows, [raw for raw, _ in letters]) == ([(1, 2)], [[n] for n in range(40)])
    with pytest.raises(UsageError, match="is holding its position"):
        read(IterableSpout(range(10**9), outputs=["a", "b"]))


class PerHundred(WindowedBolt):
    outputs = ("n",)
    window = Tumbling(100)
    lateness_s = 0
    n = State(0)

    def execute(self, tup):
        self.n += 1

    def execute_window(self, window):
        self.emit([self.n])


@pytest.mark.slow
@pytest.mark.parametrize("parts", [[range(1500, 3000), range(1500)], [range(0, 3000, 2), range(1, 3000, 2)]])
def test_no_row_is_late_whether_files_follow_each_other_or_overlap(tmp_path, parts):
    for number, times in enumerate(parts):
        (tmp_path / f"{number}.csv").write_text("\n".join(["at", *map(str, times)]))
    done = complete_topology(keeping(FileSpout(tmp_path, event_time="at"), bolt=PerHundred()))
    assert done.emitted("keep") == [(100,)] * 30


def test_a_refused_row_in_a_whole_batch_is_one_dead_letter():
    builder = TopologyBuilder("keys")
    builder.set_spout("rows", IterableSpout([1] * 20 + [float("nan")] + [1] * 20, outputs=["key"]))
    builder.set_bolt("keep", Keep()).fields_grouping("rows", ["key"])
    with LocalCluster(check_values=False) as cluster:
        running = cluster.submit(builder.create_topology())
        now = running.wait_drained(60)
        assert (now.acked, now.dead_letters, len(running.state("keep", 1)["rows"])) == (40, 1, 40)


class Unsendable(ReliableSpout):
    outputs = ("value",)
    next = 0

    def next_tuple(self):
        self.next += 1
        if self.next == 30:
            self.finish()
        self.emit([1 if self.next == 1 else object()], message_id=self.next)


@pytest.mark.parametrize("blocking", [False, True])
def test_refused_rows_do_not_pause_a_spout_that_works(cluster, blocking):
    spout = Unsendable()
    spout.blocking = blocking
    assert cluster.submit(keeping(spout)).wait_drained(10).dead_letters == 29


def numbers():
    yield from range(30)


async def async_numbers():
    for n in range(30):
        await asyncio.sleep(0)
        yield {"n": n}


@pytest.mark.slow
@pytest.mark.parametrize(("items", "repeatable"), [(range(30), False), (numbers, True), (async_numbers, False)])
def test_iterables_conform(items, repeatable):
    check_source(IterableSpout(items, outputs=["n"], repeatable=repeatable), [[n] for n in range(30)])


@pytest.mark.slow
def test_an_iterator_goes_on_when_another_worker_dies(cluster):
    config = {"topology.workers": 2, "topology.checkpoint.interval.secs": 5, "topology.executor.receive.buffer.size": 1}
    running = cluster.submit(keeping(IterableSpout(numbers, outputs=["n"]), config=config))
    cluster.advance(0.01)
    cluster.kill_worker("keep")
    running.wait_drained(60)
    assert kept(running) == [(n,) for n in range(30)]


def test_a_generator_is_refused_with_the_fix():
    with pytest.raises(UsageError, match="without calling it"):
        IterableSpout(numbers())


@pytest.mark.slow
def test_files_conform(tmp_path):
    objects = [{"n": str(n)} for n in range(40)]
    (tmp_path / "1.csv.gz").write_bytes(gzip.compress("\n".join(["n", "x,y", *map(str, range(40))]).encode("utf-16")))
    (tmp_path / "2.json").write_text(json.dumps(objects, indent=1))
    pyarrow.parquet.write_table(pyarrow.Table.from_pylist(objects), tmp_path / "3.parquet", row_group_size=7)
    check_source(FileSpout(tmp_path), [[str(n)] for n in range(40)] * 3, bad=1)


def test_the_check_finds_a_position_that_is_off_by_one(cluster):
    SERVER.lists["a"] = list(range(20))
    with pytest.raises(AssertionError, match="too many"):
        check_source(SourceSpout(Lists(step=-1), outputs=["n"]), [[n] for n in range(20)])


class Queue(Lists):
    """Forgets what was committed."""

    replays = False

    def open(self, partition, position):
        return ListReader(partition, SERVER.committed.get(partition, 0))


@pytest.mark.parametrize("blocking", [False, True])
def test_without_state_a_bad_message_is_stored_before_its_queue_forgets_it(cluster, blocking):
    SERVER.refuses = False
    running = cluster.submit(keeping(SourceSpout(Queue(blocking), outputs=["n"]), bolt=Refuses()))
    cluster.advance(2.1)
    [slot] = running.summary().assignment.slots()
    SERVER.lists["a"].append(["two", "values"])
    for _ in range(200):
        if SERVER.committed["a"] < 3:
            cluster.advance(0.001)
    assert SERVER.committed == {"a": 3}
    # Not by kill_worker, whose last heartbeat would store the letter.
    cluster.do(lambda engine: engine.host(slot.supervisor).kill(slot.port, cluster.now))
    cluster.advance(5)
    assert [letter.values for letter in running.dead_letters().letters] == [{"raw": ["two", "values"]}]


def test_what_is_missing_in_a_pandas_frame_is_none():
    times = pandas.to_datetime(["2024-03-13T10:00Z", None])
    frame = pandas.DataFrame({"item": ["tea", None], "price": [2.5, None], "at": times, "id": [2**60 + 1, 2]})
    rows, letters = read(IterableSpout(frame))
    assert (rows, letters) == ([("tea", 2.5, times[0], 2**60 + 1), (None, None, None, 2)], [])


class Waiting(Lists):
    def waits_for(self):
        return SERVER.waits


def test_a_partition_waits_for_one_that_is_listed_and_has_not_ended(cluster):
    SERVER.lists, SERVER.waits = {"a": [1], "b": [2], "c": [3]}, {"b": ["a"], "c": ["gone"]}
    running = cluster.submit(keeping(SourceSpout(Waiting(), outputs=["n"])))
    cluster.advance(3)
    assert sorted(kept(running)) == [(1,), (3,)]
    SERVER.waits = {}
    cluster.advance(3)
    assert kept(running)[-1] == (2,)


@pytest.mark.parametrize(
    ("waits", "error"), [({"a": ["a"]}, "partitions a wait for each other"), ({"a": "b"}, "Return a dict of lists")]
)
def test_waits_that_make_no_sense_are_an_error(cluster, waits, error):
    SERVER.waits = waits
    running = cluster.submit(keeping(SourceSpout(Waiting(), outputs=["n"])))
    cluster.advance(3)
    assert error in str(running.statistics().health)


class AsyncReader(Reader):
    async def read(self, limit):
        return [1]


class AsyncRead(Source):
    ends = True

    def open(self, partition, position):
        return AsyncReader()


def test_async_methods_are_refused_by_name():
    class AsyncOpen(Source):
        async def open(self, partition, position):
            return AsyncReader()

    with pytest.raises(UsageError, match=r"AsyncOpen.open is async.*blocking = True"):
        SourceSpout(AsyncOpen(), outputs=["n"])
    spout = SourceSpout(AsyncRead(), outputs=["n"])
    for each in (spout, spout.bounded()):
        with pytest.raises(UsageError, match=r"AsyncReader.read is async"):
            read(each)
    with pytest.raises(AssertionError, match="must not be async"):
        check_source(spout, [[1]])
