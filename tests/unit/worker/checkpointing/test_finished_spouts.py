"""A spout that has finished does not count its rows again after a restore."""

import shutil

import pytest

from kit.appended import ROWS, Appended
from rainband import LocalCluster, Refused, ReliableSpout, Spout, UsageError, complete_topology, run_topology
from rainband.client.deploys.previews import review_submit
from rainband.client.savepoints import Adjustments
from rainband.sources import FileSpout, IterableSpout
from rainband.sql import Query
from rainband.streams import Latest, StreamBuilder

pytestmark = pytest.mark.slow


class Seed(Spout):
    outputs = ("item",)

    def __init__(self, count=10):
        self.count = count

    def next_tuple(self):
        for number in range(self.count):
            self.emit(["tea"], message_id=number)
        self.finish()


class Queue(Seed):
    delivery_guarantee = "each message counts at least once"


def build(seed, *, is_live=True, after="", name="seed"):
    builder = StreamBuilder("job", config={"topology.spout.wait.ms": 500})
    rows = builder.source(seed, name=name)
    if is_live:
        rows = rows.merge(builder.source(Appended("item"), name="live", after=after))
    rows.key_by("item").count(name="count")
    return builder.create_topology()


@pytest.fixture
def cluster():
    ROWS.clear()
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        yield cluster


def count_tea(cluster, running):
    cluster.advance(3)
    return running.state("count", "tea").get("value")


@pytest.mark.parametrize("after", ["", "seed"])
def test_routine_operations_leave_a_seed_finished(cluster, after):
    ROWS["live"] = [["tea"], ["cake"]]
    running = cluster.submit(build(Seed(), after=after))
    assert count_tea(cluster, running) == 11
    operations = [
        lambda: cluster.kill_worker("count"),
        lambda: cluster.submit(build(Seed(), after=after), replace=True),
        lambda: running.rebalance(parallelism=2),
        lambda: running.delete_state("count", "cake"),
        running.rollback,
    ]
    for expected, operate in enumerate(operations, 12):
        operate()
        ROWS["live"].append(["tea"])
        assert count_tea(cluster, running) == expected


@pytest.mark.parametrize(
    ("options", "expected"),
    [({"keep_state": ["seed"]}, 10), ({"drop_state": ["seed"]}, 15), ({"drop_state": ["*"]}, 5)],
)
def test_the_user_chooses_for_an_edited_seed(cluster, options, expected):
    running = cluster.submit(build(Seed()))
    cluster.advance(2)
    with pytest.raises(Refused, match=r"'seed' has finished without a position, so 'count' may count its rows again"):
        cluster.submit(build(Seed(5)), replace=True)
    assert count_tea(cluster, cluster.submit(build(Seed(5)), replace=True, **options)) == expected
    assert not running.errors()


@pytest.mark.parametrize("after", ["", "seed"])
def test_a_deploy_says_that_a_seed_stays_finished(cluster, after):
    def list_notices(adjustments):
        review, _ = review_submit(cluster, build(Seed(), after=after), True, None, adjustments)
        return review.notices

    cluster.submit(build(Seed(), after=after))
    cluster.advance(3)
    (notice,) = list_notices(Adjustments())
    assert notice.startswith("the spout seed stays finished, even if its code or input has changed")
    assert not list_notices(Adjustments(drop_state=["seed"]))


def test_a_renamed_seed_is_recognized(cluster):
    cluster.submit(build(Seed()))
    cluster.advance(2)
    with pytest.raises(Refused, match="--rename-state seed=first"):
        cluster.submit(build(Seed(), name="first"), replace=True)
    running = cluster.submit(build(Seed(), name="first"), replace=True, rename_state={"seed": "first"})
    assert count_tea(cluster, running) == 10


def run_once(folder, seed, **options):
    with LocalCluster(state=folder) as cluster:
        running = cluster.submit(build(seed, is_live=False), **options)
        running.wait_drained(30)
        return running.state("count", "tea")["value"]


def test_the_next_run_of_a_job_must_say_that_its_rows_are_new(tmp_path):
    assert run_once(tmp_path, Seed()) == 10
    with pytest.raises(Refused, match="--drop-state seed"):
        run_once(tmp_path, Seed())
    assert run_once(tmp_path, Seed(), drop_state=["seed"]) == 20
    assert run_once(tmp_path, Queue()) == 30


def test_a_table_without_a_position_is_read_again(cluster):
    def build_screen(count):
        builder = StreamBuilder("job", config={"topology.spout.wait.ms": 500})
        limit = Latest(builder.source(Limit(count), name="limits"))
        rows = builder.source(Appended("item"), name="live").map(get_limit, side=limit, name="judge")
        rows.key_by(int).count(name="count")
        return builder.create_topology()

    for limit in (1, 2):
        running = cluster.submit(build_screen(limit), replace=True)
        cluster.advance(1)
        ROWS["live"].append(["tea"])
        cluster.advance(2)
    assert [running.state("count", limit) for limit in (1, 2)] == [{"value": 1}] * 2, running.errors()


def get_limit(row, rule):
    return rule["limit"]


class Limit(Seed):
    outputs = ("limit", "unit")

    def next_tuple(self):
        self.emit([self.count, "cents"], message_id=0)
        self.finish()


def test_a_finished_history_is_opened_only_for_a_replay(cluster, tmp_path):
    (archive := tmp_path / "archive").mkdir()
    (archive / "old.jsonl").write_text('{"item": "tea"}\nnot JSON\n')
    running = cluster.submit(build(FileSpout(archive, outputs=["item"]), after="seed"))
    assert count_tea(cluster, running) == 1
    shutil.rmtree(archive)
    with pytest.raises(UsageError, match="no file matches"):
        cluster.submit(build(FileSpout(archive, outputs=["item"])), replace=True)
    running = cluster.submit(build(FileSpout(archive, outputs=["item"]), after="seed"), replace=True)
    ROWS["live"].append(["tea"])
    assert count_tea(cluster, running) == 2
    assert not running.errors()
    assert "JSON" in running.replay_dead_letters().reasons[0]
    ROWS["live"].append(["tea"])
    assert count_tea(cluster, running) == 3
    assert not running.errors()


def test_a_finished_history_of_a_query_needs_no_files(cluster, tmp_path):
    def build_query():
        script = f"""
        CREATE TABLE old (item TEXT) WITH (connector = 'file', path = '{tmp_path}/old*.jsonl');
        CREATE TABLE new (item TEXT) WITH (connector = 'file', path = '{tmp_path}/new', follow = true, after = 'old');
        SELECT item, count(*) AS n FROM (FROM old UNION ALL FROM new) GROUP BY item
        """
        return Query(script).topology("job")

    (archive := tmp_path / "old.jsonl").write_text('{"item": "tea"}\n')
    cluster.submit(build_query())
    cluster.advance(3)
    archive.unlink()
    running = cluster.submit(build_query(), replace=True)
    cluster.advance(3)
    assert running.statistics().components["old"].errors == 0
    running.kill(drop_state=True)
    running = cluster.submit(build_query())
    cluster.advance(3)
    assert any("no file matches" in error.error and error.component == "old" for error in running.errors())


class Shards(ReliableSpout):
    """Each task reads its own list. Both call their position "offset"."""

    outputs = ("item",)
    offset = 0

    def open(self, context):
        self.rows = ROWS[context.task_index]

    def next_tuple(self):
        for row in self.rows[self.offset :]:
            self.emit(row, message_id=self.offset)
            self.offset += 1

    def position(self):
        return {"offset": self.offset} if self.offset else None

    def seek(self, position):
        self.offset = position["offset"] if position else 0


@pytest.mark.parametrize("read_before", [0, 2])
def test_tasks_keep_positions_that_are_not_partitions(cluster, read_before):
    builder = StreamBuilder("job", config={"topology.spout.wait.ms": 500})
    builder.source(Shards(), name="shards", parallelism=2).key_by("item").count(name="count")
    ROWS.update({0: [["tea"]] * 10, 1: [["tea"]] * read_before})
    cluster.submit(builder.create_topology())
    cluster.advance(2)
    running = cluster.submit(builder.create_topology(), replace=True)
    ROWS[1] += [["tea"]] * 3
    assert count_tea(cluster, running) == 13 + read_before


@pytest.mark.parametrize("run", [run_topology, complete_topology])
@pytest.mark.parametrize("second", [[], [["tea", 2, 300]]])
def test_a_test_feeds_each_history_before_its_successor(run, second):
    builder = StreamBuilder("stock")
    streams = [
        builder.source(IterableSpout([], outputs=["item", "n", "at"], event_time="at"), name=name, after=after)
        for name, after in [("first", ""), ("second", "first"), ("live", "second")]
    ]
    streams[0].merge(*streams[1:]).key_by("item").sum("n", name="total")
    result = run(builder.create_topology(), {"first": [["tea", 4, 200]], "second": second, "live": [["tea", 1, 190]]})
    assert [total for _, total in result.emitted("total")] == ([4, 6, 7] if second else [4, 5])
