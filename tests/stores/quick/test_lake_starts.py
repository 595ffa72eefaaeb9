"""Where the lake spouts begin and end: `catch_up`, `as_of`, and a table that is missing at the start."""

import os
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pyarrow as arrow
import pytest
from deltalake import write_deltalake

from kit.connectors import QUICK, reading, until
from kit.lakes import Delta, Iceberg
from kit.reading import keeping, kept
from rainband import LocalCluster
from rainband.sources.contract import Impasse
from rainband.sql import Query

ORDERS = arrow.schema({"id": arrow.int64(), "cents": arrow.int64()})


@pytest.fixture(params=[Iceberg, Delta])
def lake(request, tmp_path):
    return request.param(tmp_path)


def fill(lake):
    lake.create(ORDERS)
    lake.append((1, 10))
    return lake


def run(spout, position=None):
    """Return the unread rows, the position after them, and the notices."""
    with reading(spout, position) as table:
        rows = table.read()
        while table.reader.has_unread:
            rows += table.read()
        return rows, table.reader.position, " ".join(map(str, table.errors))


def pick_time():
    """Return a time that is in another millisecond than any commit."""
    moment = datetime.now(UTC) + timedelta(milliseconds=1)
    until(lambda: datetime.now(UTC) > moment + timedelta(milliseconds=1))
    return moment


def test_catch_up_ends_at_the_commits_that_existed_at_its_start(lake):
    spout = fill(lake).spout(catch_up=True)
    rows, position, _ = run(spout)
    assert rows == [(1, 10)]
    lake.append((2, 20))
    lake.append((3, 30))
    with reading(spout, position) as table:
        lake.append((4, 40))
        assert table.take(2) == [(2, 20), (3, 30)]
        assert table.reader.ended
    assert run(spout, table.reader.position)[::2] == ([(4, 40)], "")


def test_a_run_without_rows_saves_where_the_next_one_begins(tmp_path):
    lake = Delta(tmp_path)
    lake.create(ORDERS)
    topology = keeping(lake.spout(catch_up=True, snapshot=False))
    rarely = {"topology.checkpoint.interval.secs": 10}
    for row, expected, config in [((1, 10), [], rarely), ((2, 20), [(2, 20)], QUICK)]:
        lake.append(row)
        with LocalCluster(state=tmp_path / "state") as cluster:
            running = cluster.submit(topology, config=config)
            running.wait_drained(60)
            assert kept(running) == expected


def test_a_resumed_run_says_that_it_leaves_out_commits(lake):
    spout = fill(lake).spout()
    _, position, _ = run(spout)
    assert run(spout, position) == ([], position, "")
    lake.append((2, 20))
    rows, _, notices = run(spout, position)
    assert not rows
    assert "set catch_up" in notices
    assert run(lake.spout(catch_up=True), position)[0] == [(2, 20)]


@pytest.mark.slow
def test_sql_keeps_totals_across_runs_that_catch_up(tmp_path):
    orders = fill(Delta(tmp_path))
    total = Delta(tmp_path / "total")
    script = f"""
        CREATE TABLE orders (id BIGINT PRIMARY KEY, cents BIGINT) WITH ({orders.options}, catch_up = true);
        CREATE TABLE total (odd BIGINT PRIMARY KEY, cents BIGINT) WITH ({total.options});
        INSERT INTO total SELECT id % 2, sum(cents)::BIGINT FROM orders GROUP BY 1
    """
    nights = [([(1, 10), (2, 20)], [(0, 20), (1, 10)]), ([(1, 10), (3, 30)], [(1, 40)])]
    for rows, totals in nights:
        orders.overwrite(*rows)
        with LocalCluster(state=tmp_path / "state") as cluster:
            cluster.submit(Query(script).topology(), config=QUICK).wait_drained(60)
        assert total.rows() == totals


def test_as_of_gives_the_columns_of_its_version_unless_newer_ones_are_needed(lake):
    first = fill(lake).version()
    lake.add_column("zone", arrow.string())
    lake.append((2, 20, "north"))
    assert run(lake.spout(as_of=first))[::2] == ([(1, 10)], "")
    for options, expected in [
        ({"outputs": ["id", "zone"]}, [(1, None)]),
        ({"follow": True}, [(1, 10, None), (2, 20, "north")]),
        ({"catch_up": True}, [(1, 10, None), (2, 20, "north")]),
    ]:
        rows, _, notices = run(lake.spout(as_of=first, **options))
        assert rows == expected
        assert "has no column 'zone'" in notices


def test_as_of_reads_a_delta_table_from_before_its_schema_was_replaced(tmp_path):
    lake = fill(Delta(tmp_path))
    replacement = arrow.table({"id": ["a"], "price": [1.5]})
    write_deltalake(lake.place, replacement, mode="overwrite", schema_mode="overwrite", partition_by=["id"])
    assert run(lake.spout(as_of=1))[0] == run(lake.spout(as_of=1, outputs=["id", "cents"]))[0] == [(1, 10)]


def test_as_of_reads_a_renamed_iceberg_column_by_either_name(tmp_path):
    lake = fill(Iceberg(tmp_path))
    with lake.changing() as table:
        table.update_schema().rename_column("cents", "price").commit()
    for name in "cents", "price":
        assert run(lake.spout(as_of=lake.version(), outputs=[name]))[::2] == ([(10,)], "")


def test_a_time_before_an_iceberg_rollback_has_the_undone_rows_unless_the_spout_follows(tmp_path):
    lake = fill(Iceberg(tmp_path))
    good = lake.version()
    lake.append((2, 20))
    before = pick_time()
    lake.roll_back(good)
    after = pick_time()
    lake.append((3, 30))
    assert sorted(run(lake.spout(as_of=before))[0]) == [(1, 10), (2, 20)]
    assert run(lake.spout(as_of=after))[0] == [(1, 10)]
    assert run(lake.spout(as_of=before, follow=True))[0] == [(1, 10), (3, 30)]


def test_a_time_whose_iceberg_snapshot_has_expired_does_not_give_an_older_one(tmp_path):
    lake = fill(Iceberg(tmp_path))
    lake.append((2, 20))
    expired = lake.version()
    moment = pick_time()
    lake.append((3, 30))
    with lake.changing() as table:
        table.maintenance.expire_snapshots().by_id(expired).commit()
    with pytest.raises(Impasse, match="has no version as of"):
        run(lake.spout(as_of=moment))


def miss_the_table(topology, state):
    with LocalCluster(state=state) as cluster:
        running = cluster.submit(topology)
        until(lambda: "no table" in str(running.errors()))
        running.savepoint(state.with_name(uuid4().hex))  # closing the cluster takes no checkpoint


def follow_until(topology, state, row):
    with LocalCluster(state=state) as cluster:
        running = cluster.submit(topology)
        until(lambda: row in kept(running), running.errors)
        return kept(running)


@pytest.mark.slow
def test_a_table_that_appears_during_a_restart_is_read_from_its_first_commit(lake, tmp_path):
    topology = keeping(lake.spout(outputs=["id"], key=["id"], follow=True, snapshot=False))
    miss_the_table(topology, tmp_path / "state")
    fill(lake).delete("id = 1")
    lake.append((2, 20))
    assert follow_until(topology, tmp_path / "state", (2, "insert")) == [(1, "insert"), (1, "delete"), (2, "insert")]


@pytest.mark.slow
def test_a_table_that_was_only_unreachable_is_read_from_the_first_start(tmp_path):
    lake = fill(Delta(tmp_path))
    topology = keeping(lake.spout(follow=True, snapshot=False))
    elsewhere = Delta(tmp_path / "elsewhere")
    os.renames(lake.place, elsewhere.place)
    miss_the_table(topology, tmp_path / "state")
    elsewhere.append((2, 20))
    miss_the_table(topology, tmp_path / "state")
    os.rename(elsewhere.place, lake.place)
    assert follow_until(topology, tmp_path / "state", (2, 20)) == [(2, 20)]


def test_a_sql_window_that_spans_runs_that_catch_up_has_all_its_rows(lake, tmp_path):
    lake.create(ORDERS)
    totals = Delta(tmp_path / "totals")
    script = f"""
        CREATE TABLE orders (id BIGINT, cents BIGINT, placed AS to_timestamp(id), WATERMARK FOR placed AS placed)
        WITH ({lake.options}, catch_up = true);
        CREATE TABLE totals (cents BIGINT) WITH ({totals.options});
        INSERT INTO totals
        SELECT sum(cents)::BIGINT FROM TUMBLE(orders, placed, INTERVAL 1 MINUTE) GROUP BY window_start
    """
    for rows, expected in [([(1, 1), (61, 20)], [(1,)]), ([(62, 30), (121, 400)], [(1,), (50,)])]:
        lake.append(*rows)
        with LocalCluster(state=tmp_path / "state") as cluster:
            statistics = cluster.submit(Query(script).topology(), config=QUICK).wait_drained(60)
        assert (totals.rows(), statistics.late) == (expected, 0)
        assert "for the next run" in statistics.diagnosis.text
