"""IcebergSink and DeltaSink, called as the engine calls them."""

import os
import random
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from math import nan
from typing import Annotated
from uuid import UUID

import pyarrow as arrow
import pytest
from deltalake import CommitProperties, Transaction, write_deltalake
from msgspec import UNSET
from pyarrow import parquet
from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.types import LongType

from kit.connectors import QUICK, until
from kit.lakes import Delta, Iceberg, Task, serving_bucket
from kit.queries import append
from rainband import LocalCluster, UsageError, run_bolt
from rainband.connectors.lake.sink import delta, iceberg
from rainband.sinks import DeltaSink, IcebergSink
from rainband.sql import Query
from rainband.streams import StreamBuilder
from rainband.testing import check_sink

NOON = datetime(2026, 3, 1, 12, tzinfo=UTC)
MIRROR = {"key": ["id"], "delete_if": {"op": "delete"}, "truncate_if": {"op": "truncate"}}
TABLES = {"iceberg": iceberg.IcebergTable, "delta": delta.DeltaLakeTable}


@pytest.fixture(params=[Iceberg, Delta])
def lake(request, tmp_path):
    return request.param(tmp_path)


@pytest.fixture(scope="module")
def bucket(tmp_path_factory):
    with serving_bucket(tmp_path_factory.mktemp("moto")) as served:
        yield served


def test_iceberg_creates_its_table_without_staging(tmp_path, monkeypatch):
    """Glue's REST catalog refuses stage-create: https://github.com/trinodb/trino/issues/28739"""
    lake = Iceberg(tmp_path)
    stage = SqlCatalog.create_table_transaction

    def refuse(catalog, *arguments, **options):
        assert type(catalog) is not SqlCatalog, "Stage create is not supported"
        return stage(catalog, *arguments, **options)

    monkeypatch.setattr(SqlCatalog, "create_table_transaction", refuse)
    run_bolt(lake.sink(partition_by=["day(at)", "item"]), [{"item": "tea", "at": NOON}])
    assert [field.name for field in lake.table().spec().fields] == ["at_day", "item"]
    assert lake.table().scan().to_arrow().num_rows == 1


def before_the_next_commit(lake, monkeypatch, meanwhile):
    """`meanwhile` happens after a task has read the marks."""
    kind = TABLES[lake.name]
    commit = kind.commit

    def late(*arguments):
        monkeypatch.setattr(kind, "commit", commit)
        meanwhile()
        commit(*arguments)

    monkeypatch.setattr(kind, "commit", late)


def test_a_relative_path_begins_where_the_program_was_started(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    sinks = DeltaSink("delta"), IcebergSink("shop.orders", url="sqlite:///catalog.db", warehouse="lake")
    (worker := tmp_path / "worker").mkdir()
    monkeypatch.chdir(worker)
    for sink in sinks:
        run_bolt(sink, [[1]], fields=["id"])
    assert sorted([path.name for path in tmp_path.iterdir()]) == ["catalog.db", "delta", "lake", "worker"]
    assert not list(worker.iterdir())


def test_it_conforms(lake):
    check_sink(lake.sink(), lambda: lake.rows("id", "text"), refused="\ud83d", values=["", "a\0"], faults_s=0.1)


@pytest.mark.parametrize("kind", [Iceberg, Delta])
def test_it_stages_and_commits_in_a_bucket(kind, bucket, tmp_path):
    lake = kind(tmp_path, bucket)
    task = Task(lake.sink(key=["id"]))
    task.commit("id item", [[1, "tea"], [2, "rice"]])
    task.write("id item", [[1, "milk"]])
    assert lake.rows() == [(1, "tea"), (2, "rice")]
    successor = Task(lake.sink(key=["id"]))
    assert lake.rows() == [(1, "milk"), (2, "rice")]
    successor.commit("id item", [[1, "tea"], [2, "rice"]])
    assert lake.rows() == [(1, "milk"), (2, "rice")]
    assert successor.sink._writer.folder.names_in(".staged") == successor.reports == []


def test_many_batches_make_one_file_and_a_large_one_is_committed_at_once(lake):
    task = Task(lake.sink(commit_bytes=1000))
    for n in range(20):
        task.write("id", [[n]])
    assert lake.rows() == []
    task.write("id", [[n] for n in range(20, 200)])
    assert sorted(lake.rows()) == [(n,) for n in range(200)]
    assert (len(lake.files()), lake.staged()) == (1, [])


@pytest.mark.parametrize("key", [(), ["id"]])
def test_of_two_copies_that_race_one_commits(lake, monkeypatch, key):
    old = Task(lake.sink(key=key))
    old.write("id item", [[1, "tea"]])

    def successor():
        new = Task(lake.sink(key=key))
        new.write("id item", [[1, "tea"]])
        new.commit("id item", [[1, "milk"]])

    before_the_next_commit(lake, monkeypatch, successor)
    old.sink.publish_staged()
    assert lake.rows() == [(1, "milk")] + [(1, "tea")] * (not key)
    assert old.reports == []


@pytest.mark.parametrize("key", [(), ["id"]])
def test_two_tasks_commit_at_the_same_time(lake, monkeypatch, key):
    one, other = Task(lake.sink(key=key), "shop-1-sink-1"), Task(lake.sink(key=key), "shop-1-sink-2")
    one.commit("id n", [[1, 0], [2, 0], [3, 0]])
    other.commit("id n", [[4, 0]])
    one.write("id n", [[1, 1]])
    before_the_next_commit(lake, monkeypatch, lambda: other.commit("id n", [[2, 2]]))
    one.sink.publish_staged()
    assert lake.rows() == sorted([(1, 1), (2, 2), (3, 0), (4, 0)] + [(1, 0), (2, 0)] * (not key))


def test_a_repeated_batch_is_known_after_maintenance(lake):
    task = Task(lake.sink())
    task.commit("id", [[1]])
    task.commit("id", [[2]])
    task.write("id", [[3]])
    lake.maintain()
    again = Task(lake.sink(), after=1)
    for n in 2, 3, 4:
        again.commit("id", [[n]])
    assert (lake.rows(), again.reports) == ([(1,), (2,), (3,), (4,)], [])


def test_a_key_that_moves_to_another_task_keeps_its_order(lake):
    old = Task(lake.sink(**MIRROR), "shop-1-sink-9")
    new = Task(lake.sink(**MIRROR), "shop-2-sink-1")
    old.write("id n op", [[1, 1, "insert"], [2, 1, "insert"]])
    new.commit("id n op", [[1, 2, "update"], [2, None, "delete"]])
    old.sink.publish_staged()
    assert lake.rows() == [(1, 2)]


def test_a_deletion_that_finds_nothing_is_not_repeated_later(lake):
    old = Task(lake.sink(**MIRROR))
    old.commit("id n op", [[1, 1, "insert"]])
    old.commit("id n op", [[2, None, "delete"]])
    Task(lake.sink(**MIRROR), "shop-2-sink-1").commit("id n op", [[2, 2, "insert"]])
    Task(lake.sink(**MIRROR), after=1).commit("id n op", [[2, None, "delete"]])
    assert lake.rows() == [(1, 1), (2, 2)]


def test_random_changes_give_the_same_table_as_a_dict(lake):
    dice, wanted = random.Random(5), {}
    task = Task(lake.sink(partition_by=["zone"], **MIRROR))
    task.commit("id zone note op", [[None, None, None, "truncate"]])
    for number in range(24):
        rows = []
        for _ in range(6):
            key, op = dice.randrange(10), dice.choices(["update", "delete", "truncate"], [30, 9, 1])[0]
            zone, note = dice.choice(["east", "west", None]), dice.choice([UNSET, None, f"note {number}"])
            rows.append([None if op == "truncate" else key, zone, note, op])
            if op == "update":
                wanted[key] = (key, zone, wanted.get(key, [None])[-1] if note is UNSET else note)
            else:
                wanted = {each: row for each, row in wanted.items() if op == "delete" and each != key}
        assert task.write("id zone note op", rows) == {}
        if number % 3 == 2:
            task.sink.publish_staged()
            assert lake.rows("id", "zone", "note") == sorted(wanted.values(), key=repr)
    assert task.reports == []


def test_keys_of_other_types_and_names(lake):
    first = [UUID(int=1), "Ü'\"", date(2026, 1, 1), NOON, Decimal("1.5"), b"\xff", True, 0.0, (1, "a")]
    names = ["uuid", "Text\"'", "day", "at", "price", "bytes", "flag", "zero", "pair"]
    task, fields = Task(lake.sink(key=names)), " ".join([*names, "n"])
    task.commit(fields, [[*first, 1], [UUID(int=2), *first[1:], 2]])
    assert task.commit(fields, [[*first[:7], -0.0, [1, "a"], 3], [UUID(int=3), *first[1:7], nan, (), 4]]).keys() == {
        UUID(int=3)
    }
    assert lake.rows("n") == [(2,), (3,)]


def test_a_new_table_takes_its_types_from_the_model_and_the_values(lake):
    @dataclass
    class Sale:
        price: Annotated[Decimal, arrow.decimal128(8, 2)]
        weight: float

    same = {"price": Decimal("1.25"), "weight": 2, "at": NOON, "local": datetime(2026, 3, 1), "tags": ["a"]}
    same |= {"point": {"x": 1}, "day": date.max, "raw": b"\0", "large": 2**70}
    task = Task(lake.sink(of=Sale))
    assert task.commit(" ".join([*same, "span", "late"]), [[*same.values(), timedelta(hours=1), None]]) == {}
    assert lake.frame().to_dicts() == [same | {"span": "1:00:00"}]
    assert task.commit("weight late clock", [[0.5, 7, time(1)], [1.5, object(), None]]).keys() == {1.5}
    assert lake.rows("weight", "late") == [(0.5, 7), (2.0, None)]


def test_an_existing_table_decides_what_is_refused(lake):
    lake.create(
        arrow.schema([("id", arrow.int32()), arrow.field("item", arrow.string(), False), ("kept", arrow.int64())])
    )
    task = Task(lake.sink(**MIRROR))
    rows = [
        [1, "tea", 7],
        [1.5, "tea", 7],
        [2**31, "tea", 7],
        [None, "tea", 7],
        [2, None, 7],
        [3, UNSET, 7],
        [4, "a", 7],
    ]
    refused = task.commit("id item kept op", [[*row, "insert"] for row in rows])
    assert list(refused) == [1.5, 2**31, None, 2, 3]
    assert task.commit("item id op", [["milk", 1, "update"], [None, 4, "delete"]]) == {}
    assert lake.rows() == [(1, "milk", 7)]
    with pytest.raises(UsageError, match="has no column 'colour'"):
        task.write("id item colour op", [[5, "tea", "green", "insert"]])


def test_values_that_a_partition_would_change_are_refused(lake):
    zones = ["a/b", "..", "Ü %20+", None, "", "x" * 300]
    refused = Task(lake.sink(partition_by=["zone"])).commit("id zone", list(enumerate(zones)))
    assert list(refused) == [4, 5][lake.name == "iceberg" :]
    assert lake.rows("id", "zone") == [row for row in enumerate(zones) if row[0] not in refused]


def test_iceberg_partitions_by_transforms(tmp_path):
    lake = Iceberg(tmp_path)
    task = Task(lake.sink(key=["id"], partition_by=["day(at)", "bucket(4, id)", "truncate(2, item)"]))
    task.commit("id at item", [[1, NOON, "tea"], [2, NOON, "rice"], [3, None, None]])
    task.commit("id at item", [[1, NOON + timedelta(days=1), "tea"], [3, NOON, "tea"]])
    assert lake.rows() == [(1, NOON + timedelta(days=1), "tea"), (2, NOON, "rice"), (3, NOON, "tea")]
    assert [str(field.transform) for field in lake.table().spec().fields] == ["day", "bucket[4]", "truncate[2]"]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("how", ["rolled back", "dropped"])
def test_a_table_that_has_lost_rows_is_reported(lake, how, restarts):
    task = Task(lake.sink())
    task.commit("id", [[1]])
    version = lake.version()
    task.commit("id", [[2]])
    assert task.reports == []
    lake.roll_back(version) if how == "rolled back" else lake.drop()
    task = Task(lake.sink(), after=2) if restarts else task
    task.commit("id", [[3]])
    task.commit("id", [[4]])
    assert lake.rows() == [(1,)] * (how == "rolled back") + [(3,), (4,)]
    assert len(task.reports) == 1
    assert "replaced or rolled back" in task.context.metrics.degraded


def test_a_dropped_table_takes_the_rows_of_a_dead_task_with_it(tmp_path):
    lake = Iceberg(tmp_path)
    Task(lake.sink(key=["id"])).write("id n", [[1, 1], [2, 1]])
    lake.drop()
    Task(lake.sink(key=["id"]), "shop-2-sink-1").commit("id n", [[1, 2]])
    Task(lake.sink(key=["id"]), "shop-2-sink-1", after=1)
    assert lake.rows() == [(1, 2)]


def test_a_column_that_was_just_widened_refuses_no_row(tmp_path):
    lake = Iceberg(tmp_path)
    lake.create(arrow.schema({"id": arrow.int32()}))
    task = Task(lake.sink())
    task.write("id", [[1]])
    lake.table().update_schema().update_column("id", LongType()).commit()
    assert (task.commit("id", [[2**31]]), lake.rows()) == ({}, [(1,), (2**31,)])


def test_the_marks_of_old_writers_are_forgotten(tmp_path, monkeypatch):
    monkeypatch.setattr(iceberg, "WRITERS_MAX", 2)
    lake = Iceberg(tmp_path)
    steady = Task(lake.sink(), "steady")
    for n in range(3):
        steady.commit("id", [[n]])
        Task(lake.sink(), f"brief-{n}").commit("id", [[n]])
    assert '{"steady":3,"brief-2":1}' in lake.table().properties[iceberg.MARKS]


def test_mistakes_that_show_at_the_table(tmp_path):
    for sink, says in [
        (IcebergSink("orders", url="catalog.db"), "catalog of the table 'default.orders' cannot be opened"),
        (IcebergSink("orders", url=Iceberg(tmp_path).url), "Check warehouse"),
        (Delta(tmp_path).sink(partition_by=["id"]), "Partition by fewer"),
    ]:
        with pytest.raises(UsageError, match=says):
            Task(sink).write("id", [[1]])


def test_a_mark_in_a_new_delta_table_expires_after_a_year(tmp_path):
    lake = Delta(tmp_path)
    Task(lake.sink(), "new").commit("id", [[1]])
    old = CommitProperties(app_transactions=[Transaction("old", 1, int(datetime(2020, 1, 1).timestamp() * 1000))])
    write_deltalake(lake.place, arrow.table({"id": [2]}), mode="append", commit_properties=old)
    lake.table().create_checkpoint()
    (checkpoint,) = lake.folder.glob("lake/_delta_log/*.parquet")
    marks = [each for each in parquet.read_table(checkpoint)["txn"].to_pylist() if each]
    assert [(each["appId"], bool(each["lastUpdated"])) for each in marks] == [("new", True)]


def test_a_delta_table_with_a_constraint_is_refused(tmp_path):
    lake = Delta(tmp_path)
    lake.create(arrow.schema({"id": arrow.int64()}))
    lake.table().alter.add_constraint({"positive": "id > 0"})
    with pytest.raises(UsageError, match=r"delta\.constraints\.positive"):
        Task(lake.sink())


@pytest.mark.parametrize(
    ("make", "says"),
    [
        (lambda: IcebergSink("shop."), "table is 'shop.'"),
        (lambda: IcebergSink("orders", commit_s="1"), "commit_s is '1'"),
        (lambda: IcebergSink("orders", delete_if={"op": "delete"}), "delete_if needs a key"),
        (lambda: DeltaSink("orders", partition_by=["day(at)"]), "only fields"),
        (lambda: IcebergSink("orders", partition_by=["year(at)", "day(at)"]), "a duplicate field"),
        (lambda: DeltaSink("orders", settings="a=b"), "settings is not a dict"),
    ],
)
def test_mistakes_in_arguments(make, says):
    with pytest.raises(UsageError, match=says):
        make()


def test_sql_keeps_a_changing_result_and_the_types_of_its_columns(lake):
    path = lake.folder / "sales.jsonl"
    script = f"""
        CREATE TABLE sales (item TEXT, price DECIMAL(8, 2), sold TIMESTAMP)
        WITH (connector = 'file', path = '{path}', follow = true, batch_s = 0.05);
        CREATE TABLE best (item TEXT PRIMARY KEY, total DECIMAL(12, 2), last TIMESTAMP, note INT)
        WITH ({lake.options}, partition_by = ['item'], commit_s = 0.05);
        INSERT INTO best SELECT item, sum(price), max(sold), NULL FROM sales GROUP BY item ORDER BY 2 DESC LIMIT 1"""
    path.touch()
    with LocalCluster() as cluster:
        running = cluster.submit(Query(script).topology(), config=QUICK)
        for item, price in ("tea", "1.25"), ("rice", "2.50"):
            append(path, [{"item": item, "price": price, "sold": "2026-03-01 12:00:00"}])
            wanted = [(item, Decimal(price), datetime(2026, 3, 1, 12), None)]
            until(lambda wanted=wanted: lake.rows() == wanted, running.errors)
        assert running.errors() == ()


def test_a_stream_that_ends_is_committed_at_its_end(lake):
    builder = StreamBuilder("orders")
    builder.source([{"id": 1}, {"id": 2}, {"id": "three"}]).to("lake", lake.sink(commit_s=3600))
    with LocalCluster() as cluster:
        end = cluster.submit(builder.create_topology(), config=QUICK).wait_drained(60)
        assert (lake.rows(), end.dead_letters) == ([(1,), (2,)], 1)


def test_partitions_that_share_a_folder_keep_their_rows_and_are_reported(lake):
    task = Task(lake.sink(partition_by=["zone"]))
    task.commit("id zone", [[1, "US"]])
    assert not task.reports
    (shared,) = lake.folder.rglob("zone=US")
    for name, target in ("zone=us", shared), ("ZONE=US", shared), ("_DELTA_LOG", "_delta_log"):
        if not shared.with_name(name).exists():  # links imitate a disk that ignores case
            shared.with_name(name).symlink_to(target)
    task.commit("id zone", [[2, "US"], [3, "us"]])
    assert lake.rows("id", "zone") == [(1, "US"), (2, "US"), (3, "us")]
    assert "share a folder" in str(task.reports)


def test_every_file_of_a_local_table_is_synced(lake, tmp_path, monkeypatch):
    def note_sync(descriptor):
        synced.add(os.fstat(descriptor).st_ino)

    synced = set()
    monkeypatch.setattr(os, "fsync", note_sync)
    task = Task(lake.sink(key=["id"], partition_by=["text"]))
    for number in range(11):  # so Delta Lake also writes a checkpoint of its log
        task.commit_dicts({"id": number % 3, "text": "a b%"})
    kinds = {".parquet", ".avro", ".json"}
    files = [path for path in tmp_path.rglob("*") if path.suffix in kinds]
    assert len(files) > 20
    assert [path for path in files if not {path.stat().st_ino, path.parent.stat().st_ino} <= synced] == []
