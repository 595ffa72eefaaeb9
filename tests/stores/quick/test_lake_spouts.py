"""DeltaSpout and IcebergSpout on local tables that their own libraries write."""

import shutil
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path

import pyarrow as arrow
import pytest
from deltalake import DeltaTable
from pyiceberg.catalog.sql import SqlCatalog

from kit.connectors import QUICK, check_query, reading, until
from kit.lakes import Delta, Iceberg
from kit.reading import keeping, kept, read
from rainband import LocalCluster, Tumbling, UsageError, complete_topology
from rainband.connectors.lake.source import changes, delta
from rainband.sources import DeltaSpout
from rainband.sources.contract import Impasse
from rainband.sql import Query
from rainband.streams import StreamBuilder
from rainband.testing import check_source
from rainband.topology.secrets import Secrets
from rainband.ui.editor.previews.previewer import Previewer
from rainband.ui.editor.records import PreviewOrder

ORDERS = arrow.schema({"id": arrow.int64(), "cents": arrow.int64()})
NOON = datetime(2026, 3, 1, 12, tzinfo=UTC)


@pytest.fixture(params=[Iceberg, Delta])
def lake(request, tmp_path):
    return request.param(tmp_path)


@pytest.fixture
def orders(lake):
    return fill(lake)


def fill(lake, **properties):
    lake.create(ORDERS, **properties)
    lake.append((1, 10), (2, 20))
    return lake


def catch_up(spout, position=None):
    """Return the unread rows and the position after them. The reader is opened again after every second row."""
    rows = []
    while True:
        with reading(spout, position) as table:
            rows += table.read(2)
            position = table.reader.position
            if not table.reader.has_unread:
                return rows, position


def test_it_conforms(orders):
    orders.append(*[(n, n) for n in range(3, 9)])
    check_source(orders.spout(follow=True, poll_s=0.2), orders.rows())


def test_it_follows_appends_but_no_compaction(orders):
    spout = orders.spout(follow=True)
    rows, position = catch_up(spout)
    assert rows == [(1, 10), (2, 20)]
    orders.append((3, 30), (4, 40), (5, 50))
    orders.compact()
    orders.append((6, 60))
    assert catch_up(spout, position)[0] == [(3, 30), (4, 40), (5, 50), (6, 60)]
    assert sorted(read(orders.spout())[0]) == orders.rows()


def test_it_begins_as_of_a_version_or_a_time(orders):
    first = orders.version()
    between = datetime.now(UTC)
    until(lambda: datetime.now(UTC) > between + timedelta(milliseconds=2))
    orders.append((3, 30))
    for as_of in first, str(first), between, between.isoformat():
        assert catch_up(orders.spout(as_of=as_of))[0] == [(1, 10), (2, 20)]
    assert catch_up(orders.spout(as_of=first, snapshot=False, follow=True))[0] == [(3, 30)]
    assert catch_up(orders.spout(snapshot=False, follow=True))[0] == []
    for as_of in 99, "2001-01-01":
        with pytest.raises(Impasse, match="has no version as of"):
            catch_up(orders.spout(as_of=as_of))


@pytest.mark.parametrize(
    ("kind", "properties"), [(Iceberg, {}), (Delta, {}), (Delta, {"delta.enableChangeDataFeed": "true"})]
)
def test_a_key_gives_the_difference_of_each_commit(kind, properties, tmp_path):
    lake = fill(kind(tmp_path), **properties)
    spout = lake.spout(follow=True, key=["id"])
    rows, position = catch_up(spout)
    assert rows == [(1, 10, "snapshot"), (2, 20, "snapshot")]
    lake.append((3, None), (4, 40))
    lake.delete("id = 2")
    lake.overwrite((1, 11), (3, None), (5, 50))
    rows, _ = catch_up(spout, position)
    assert rows[:3] == [(3, None, "insert"), (4, 40, "insert"), (2, 20, "delete")]
    assert rows[3:] == [(4, 40, "delete"), (1, 11, "update"), (5, 50, "insert")]


def test_a_model_without_op_gets_it_as_a_last_field(orders):
    @dataclass
    class Order:
        id: int

    assert read(orders.spout(key="id", of=Order, op_field="change"))[0] == [(1, "snapshot"), (2, "snapshot")]


def test_without_a_key_it_stops_at_a_deletion_or_skips_it(orders):
    _, position = catch_up(orders.spout(follow=True))
    orders.delete("id = 1")
    version = orders.version()
    orders.append((3, 30))
    with pytest.raises(Impasse, match=f"version {version} .*skip_changes"):
        catch_up(orders.spout(follow=True), position)
    assert catch_up(orders.spout(follow=True, skip_changes=True), position)[0] == [(3, 30)]
    assert catch_up(orders.spout(follow=True, key=["id"]), position)[0] == [(1, 10, "delete"), (3, 30, "insert")]


def test_health_says_that_waiting_will_not_help(orders):
    with LocalCluster() as cluster:
        running = cluster.submit(keeping(orders.spout(follow=True, poll_s=0.05)))
        until(lambda: len(kept(running)) == 2)
        orders.delete("id = 1")
        findings = until(lambda: [each for each in running.statistics().health.findings if each.kind == "source_down"])
    assert "skip_changes" in findings[0].text
    assert "waiting will not end this" in findings[0].cure


def test_a_table_that_was_created_again_is_refused(orders):
    with reading(orders.spout(follow=True)) as table:
        table.take(2)
        orders.drop()
        fill(orders)
        with pytest.raises(Impasse, match="created again"):
            table.take(1)


def test_history_that_is_gone_is_refused_only_if_it_is_unread(orders):
    spout = orders.spout(follow=True)
    _, early = catch_up(spout)
    orders.append((3, 30))
    orders.compact()
    _, late = catch_up(spout, early)
    orders.append((4, 40))
    orders.forget_history()
    with pytest.raises(Impasse, match=r"vacuum|expired"):
        catch_up(spout, early)
    assert catch_up(spout, late)[0] == [(4, 40)]


def test_an_iceberg_rollback_is_refused(tmp_path):
    lake = fill(Iceberg(tmp_path))
    before = lake.version()
    lake.append((3, 30))
    _, position = catch_up(lake.spout(follow=True))
    lake.roll_back(before)
    lake.append((4, 40))
    with pytest.raises(Impasse, match="rolled back"):
        catch_up(lake.spout(follow=True), position)


def test_a_delta_restore_is_a_change(tmp_path):
    lake = fill(Delta(tmp_path))
    lake.append((3, 30))
    _, position = catch_up(spout := lake.spout(follow=True, key=["id"]))
    lake.roll_back(1)
    assert catch_up(spout, position)[0] == [(3, 30, "delete")]


@pytest.mark.slow
def test_a_large_rewrite_is_compared_in_parts(orders, monkeypatch):
    monkeypatch.setattr(changes, "COMPARED_BYTES_MAX", 2500)
    orders.overwrite(*[(n, 0) for n in range(100)])
    spout = orders.spout(follow=True, key=["id"])
    _, position = catch_up(orders.spout(follow=True, snapshot=False))
    orders.overwrite(*[(n, int(n in (50, 51))) for n in range(2, 102)])
    expected = [(0, 0, "delete"), (1, 0, "delete"), (50, 1, "update"), (51, 1, "update")]
    assert sorted(catch_up(spout, position)[0]) == [*expected, (100, 0, "insert"), (101, 0, "insert")]


def test_a_large_rewrite_of_rows_with_one_key_is_refused(orders, monkeypatch):
    monkeypatch.setattr(changes, "COMPARED_BYTES_MAX", 1000)
    _, position = catch_up(spout := orders.spout(follow=True, key=["id"]))
    orders.overwrite(*[(7, n) for n in range(100)])
    with pytest.raises(Impasse, match="too many rows with the same id"):
        catch_up(spout, position)


def test_a_stored_position_inside_the_changes_of_a_commit_continues(orders):
    _, position = catch_up(spout := orders.spout(follow=True, key=["id"]))
    orders.overwrite((1, 11), (3, 30))
    position = (*position[:5], "changes to id, cents by id", 2)
    assert catch_up(spout, position)[0] == [(3, 30, "insert")]


def test_older_files_give_null_for_a_new_column(orders):
    orders.add_column("zone", arrow.string())
    orders.append((3, 30, "north"))
    assert sorted(catch_up(orders.spout(outputs=["id", "zone"]))[0]) == [(1, None), (2, None), (3, "north")]
    with pytest.raises(Impasse, match="no column 'city'"):
        catch_up(orders.spout(outputs=["id", "city"]))


@pytest.mark.parametrize("options", [{}, {"key": ["id"]}, {"outputs": ["id", "cents"]}], ids=str)
def test_an_element_has_a_later_column_unless_the_fields_are_given(orders, options):
    builder = StreamBuilder("zones")
    builder.source(orders.spout(**options), name="orders").map(lambda row: row.get("zone", "none"), name="zone")
    topology = builder.create_topology()
    orders.add_column("zone", arrow.string())
    orders.append((3, 30, "north"))
    result = complete_topology(topology)
    zones = [zone for (zone,) in result.emitted("zone")]
    assert (len(zones), zones.count("north")) == (3, 0 if "outputs" in options else 1)


def test_a_renamed_column_is_refused_by_its_old_name(tmp_path):
    lake = fill(Iceberg(tmp_path))
    _, position = catch_up(spout := lake.spout(follow=True))
    with lake.changing() as table:
        table.update_schema().rename_column("cents", "price").commit()
    lake.append((3, 30))
    with pytest.raises(Impasse, match="no column 'cents'"):
        catch_up(spout, position)
    assert catch_up(lake.spout(follow=True), position)[0] == [(3, 30)]


def test_iceberg_format_1_is_refused(tmp_path):
    lake = fill(Iceberg(tmp_path), **{"format-version": "1"})
    with pytest.raises(Impasse, match="format version 1"):
        lake.spout()


def test_partition_values_have_their_types_in_snapshots_and_commits(lake):
    types = {"zone": arrow.string(), "day": arrow.date32(), "at": arrow.timestamp("us", "UTC"), "paid": arrow.bool_()}
    lake.create(arrow.schema({"price": arrow.decimal128(5, 2), **types}), partition_by=types)
    rows = [(Decimal("1.50"), "Zoë /%41=", date(2026, 3, 1), NOON, True), (Decimal("2.00"), None, None, None, None)]
    _, position = catch_up(spout := lake.spout(follow=True))
    lake.append(*rows)
    assert sorted(catch_up(spout)[0]) == sorted(catch_up(spout, position)[0]) == rows


def test_its_lag_counts_commits_and_estimates_rows(orders):
    with reading(orders.spout(follow=True)) as table:
        commits = table.source.context.task.gauge("lag_commits")
        table.take(1)
        assert (table.reader.lag(), commits.value) == (1, 1)
        table.take(1)
        assert (table.reader.lag(), commits.value) == (0, 0)
        for first in 10, 20, 30:
            orders.append(*[(first + n, 0) for n in range(4)])
        table.take(5)
        assert (table.reader.lag(), commits.value) == (7, 2)


def test_an_idle_poll_loads_no_table(orders, monkeypatch):
    with reading(orders.spout(follow=True)) as table:
        table.take(2)
        monkeypatch.setattr(delta, "DeltaTable", None)
        monkeypatch.setattr(SqlCatalog, "load_table", None)
        assert table.reader.lake.load() is table.reader.history


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"snapshot": False}, "nothing to read"),
        ({"key": ["id"], "skip_changes": True}, "only one of them"),
        ({"follow": True, "catch_up": True}, "only one of them"),
        ({"follow": "false"}, "without quotes"),
        ({"as_of": "yesterday"}, "as_of is 'yesterday'"),
        ({"poll_s": 0}, "positive number"),
        ({"secret": "lake"}, "only the workers have its secret"),
        ({}, "does not exist"),
    ],
)
def test_bad_arguments_are_refused(options, message, tmp_path):
    with pytest.raises(UsageError, match=message):
        DeltaSpout(tmp_path / "missing", **options)


def test_a_copied_delta_table_keeps_its_position(tmp_path):
    lake = fill(Delta(tmp_path))
    _, position = catch_up(lake.spout(follow=True))
    lake.append((3, 30))
    shutil.move(lake.place, tmp_path / "moved")
    assert catch_up(DeltaSpout(tmp_path / "moved", follow=True), position)[0] == [(3, 30)]


def test_a_stored_position_opens(tmp_path):
    lake = fill(Delta(tmp_path))
    table = DeltaTable(lake.place)
    position = (str(table.metadata().id), 1, 1, 0, True, Path(table.file_uris()[0]).name, 1)
    assert catch_up(lake.spout(), position) == ([(2, 20)], (position[0], 1, 1, 0, False, "", 0))


# Event time and SQL


@pytest.fixture
def rides(lake):
    """Each zone's file covers the same three minutes."""
    lake.create(arrow.schema({"zone": arrow.string(), "at": arrow.timestamp("us", "UTC")}), partition_by=["zone"])
    lake.append(*[(zone, NOON + timedelta(seconds=30 * n)) for zone in "abc" for n in range(6)])
    return lake


def test_no_row_is_late_because_of_its_own_commit(rides):
    builder = StreamBuilder("windows")
    builder.source(rides.spout(event_time="at")).window(Tumbling(60), lateness_s=0).count(name="counts")
    assert [row[-3] for row in complete_topology(builder.create_topology()).emitted("counts")] == [6, 6, 6]


def test_sql_closes_windows_after_each_commit(rides, tmp_path):
    counts = Delta(tmp_path / "counts")
    script = f"""
        CREATE TABLE rides (zone TEXT, "at" TIMESTAMPTZ, WATERMARK FOR "at" AS "at")
        WITH ({rides.options}, follow = true, idle_s = 3600, batch_rows = 4);
        CREATE TABLE counts WITH ({counts.options}, commit_s = 0.1);
        INSERT INTO counts SELECT count(*) AS n FROM TUMBLE(rides, "at", INTERVAL 1 MINUTE) GROUP BY window_start
    """
    check_query(script, lambda: counts.rows() == [(6,), (6,)])


def test_sql_follows_a_table_with_a_primary_key(orders, tmp_path):
    total = Delta(tmp_path / "total")
    script = f"""
        CREATE TABLE orders (id BIGINT PRIMARY KEY, cents BIGINT)
        WITH ({orders.options}, follow = true, poll_s = 0.05, batch_s = 0.05);
        CREATE TABLE total (odd BIGINT PRIMARY KEY, cents BIGINT) WITH ({total.options}, commit_s = 0.1);
        INSERT INTO total SELECT id % 2, sum(cents)::BIGINT FROM orders GROUP BY 1
    """
    with LocalCluster() as cluster:
        running = cluster.submit(Query(script).topology(), config=QUICK)
        until(lambda: total.rows() == [(0, 20), (1, 10)], running.errors)
        orders.overwrite((1, 11), (3, 30))
        until(lambda: total.rows() == [(1, 41)], running.errors)


def test_sql_takes_the_columns_from_the_table(orders, tmp_path):
    copy = Delta(tmp_path / "copy")
    script = f"""
        CREATE TABLE orders WITH ({orders.options});
        CREATE TABLE copied WITH ({copy.options});
        INSERT INTO copied SELECT * FROM orders
    """
    with LocalCluster() as cluster:
        cluster.submit(Query(script).topology(), config=QUICK).wait_drained(60)
    assert copy.rows() == [(1, 10), (2, 20)]


def test_the_editor_previews_a_table_whose_settings_are_secret(orders):
    text = f"CREATE TABLE orders WITH ({orders.options}, follow = true, secret = 'lake');"
    steps = dict(Previewer(Secrets({"lake": "unused=1"})).steps(PreviewOrder(text)))
    assert (steps["orders"].error, steps["orders"].rows) == (None, [[1, 10], [2, 20]])
