"""Iceberg and Delta tables over time: new and renamed columns, maintenance, and rows that stay staged."""

import json
from dataclasses import make_dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path

import pyarrow as arrow
import pytest
from click.testing import CliRunner
from deltalake import DeltaTable, TableFeatures, write_deltalake
from msgspec import UNSET
from pyarrow import parquet
from pyiceberg.types import StringType

from kit.lakes import Delta, Iceberg, Task
from rainband import RainbandError, UsageError
from rainband.cli.commands.staged import staged_command
from rainband.connectors.lake.sink import columns, iceberg, iceberg_snapshots
from rainband.connectors.lake.sink.table import CREATED

LOCAL = datetime(2026, 3, 1, 12)


@pytest.fixture(params=[Iceberg, Delta])
def lake(request, tmp_path):
    return request.param(tmp_path)


def dicts(lake):
    return lake.frame().sort("id").to_dicts()


# Columns


def test_new_keys_become_fields_also_for_rows_that_are_staged(lake):
    task = Task(lake.sink(key=["id"]))
    task.commit("id who", [[1, {"name": "a", "pets": [{"kind": "cat"}], "later": None}], [2, None]])
    task.write("id who", [[3, {"name": "c"}]])
    grown = {"name": "d", "pets": [{"kind": "dog", "age": 3}], "home": {"zip": 1}, "later": None}
    refused = task.commit("id who", [[2, grown], [4, {"home": {"zip": 2}}], [5, {"NAME": "e"}], [6, {7: "f"}]])
    assert list(refused) == [5, 6]
    none = {"name": None, "pets": None, "home": None}
    assert [row["who"] for row in dicts(lake)] == [
        none | {"name": "a", "pets": [{"kind": "cat", "age": None}]},
        {"name": "d", "pets": [{"kind": "dog", "age": 3}], "home": {"zip": 1}},
        none | {"name": "c"},
        none | {"home": {"zip": 2}},
    ]
    assert task.reports == []


def test_a_model_states_the_type_of_a_new_field(lake):
    def sink(*fields):
        return lake.sink(of=make_dataclass("Order", [("item", make_dataclass("Item", fields))]))

    Task(sink(("name", str))).commit("id item", [[1, {"name": "tea"}]])
    task = Task(sink(("name", str), ("price", float)), "shop-2-sink-1")
    for number, price in (2, 2), (3, 2.5):
        assert task.commit("id item", [[number, {"name": "tea", "price": price}]]) == {}
    assert [row["item"]["price"] for row in dicts(lake)] == [None, 2.0, 2.5]


def test_a_struct_grows_only_in_own_tables_and_within_a_limit(lake, monkeypatch, tmp_path):
    monkeypatch.setattr(columns, "FIELDS_MAX", 2)
    task = Task(lake.sink())
    task.commit("id seen", [[1, {"a": 1}]])
    assert list(task.commit("id seen", [[2, {"b": 1}], [3, {"c": 1}]])) == [3]
    (tmp_path / "other").mkdir()
    (other := type(lake)(tmp_path / "other")).create(
        arrow.schema({"id": "int64", "seen": arrow.struct({"a": "int64"})})
    )
    assert "'b' would be lost" in Task(other.sink()).commit("id seen", [[2, {"b": 1}]])[2]


@pytest.mark.parametrize("key", [[], ["id"]])
def test_a_struct_with_required_fields_may_be_missing(lake, key):
    place = arrow.struct([arrow.field("city", "string", nullable=False)])
    lake.create(arrow.schema({"id": "int64", "name": "string", "home": place}))
    task = Task(lake.sink(key=key))
    task.commit("id name", [[1, "a"]])
    assert list(task.commit("id home", [[2, None], [3, {"city": "Ulm"}], [4, {"city": None}]])) == [4]
    task.commit("id name", [[2, "b"]])
    appended = [] if key else [(2, None, None)]
    assert lake.rows() == [(1, "a", None), (2, "b", None), *appended, (3, None, {"city": "Ulm"})]


def test_empty_values_leave_the_type_open(lake):
    task = Task(lake.sink())
    assert task.commit("id tags who", [[1, [], {}]]) == {}
    assert task.commit("id tags who", [[2, [7], {"name": "b", "pets": []}], [3, [], {"name": "c"}]]) == {}
    assert [(row["tags"], row["who"]) for row in dicts(lake)] == [
        (None, None),
        ([7], {"name": "b"}),
        ([], {"name": "c"}),
    ]
    assert ["stored as null" in str(each) for each in task.reports] == [True, True]


def test_a_partition_that_began_with_none_takes_any_value_as_text(lake):
    task = Task(lake.sink(partition_by=["zone"]))
    task.commit("id zone", [[1, None]])
    assert task.commit("id zone", [[2, 7], [3, date(2026, 3, 1)]]) == {}
    assert lake.rows("id", "zone") == [(1, None), (2, "7"), (3, "2026-03-01")]
    assert "stores its values as text" in str(task.reports)


def test_a_partition_by_time_needs_times(tmp_path):
    lake = Iceberg(tmp_path)
    task = Task(lake.sink(partition_by=["day(at)"]))
    with pytest.raises(UsageError, match="with of="):
        task.write("id at", [[1, "2026-03-01T12:00Z"]])
    task.commit("id at", [[1, None]])
    task.commit("id at", [[2, "2026-03-01T12:00Z"]])
    assert lake.rows() == [(1, None), (2, LOCAL.replace(tzinfo=UTC))]


@pytest.mark.parametrize("is_own_table", [True, False])
def test_a_name_in_another_case_costs_only_its_row(lake, is_own_table):
    if not is_own_table:
        lake.create(arrow.schema({"id": "int64", "userId": "int64"}))
    task = Task(lake.sink(key=["id"]))
    refused = task.commit_dicts({"id": 1, "userid": 1}, {"id": 2, "userId": 2}, {"id": 3, "userId": 3})
    refused |= task.commit_dicts({"id": 2, "USERID": None})
    assert list(refused) == [1, 2]
    assert "'userId' and 'userid'" in refused[1]
    assert "'userId' and 'USERID'" in refused[2]
    assert ["differ only in case" in str(each) for each in task.reports] == [True, True]
    assert dicts(lake) == [{"id": 2, "userId": 2}, {"id": 3, "userId": 3}]


@pytest.mark.parametrize("exists", [False, True])
def test_a_name_that_no_column_can_have_costs_only_its_row(lake, exists):
    task, good = Task(lake.sink(key=["id"])), {"who": {"name": "a"}}
    if exists:
        task.commit_dicts({"id": 9} | good)
    odd = [{"id": n, name: 1} for n, name in enumerate(["rainband.deleted", "a\0", "\ud83d", "", "who.name"])]
    refused = task.commit_dicts(*odd, {"id": 8} | good, {"id": 9} | good)
    assert list(refused) == ([0, 1, 2, 3, 4] if lake.name == "iceberg" else [0, 1, 2])
    assert (len(lake.rows()), lake.staged()) == (7 - len(refused), [])


def test_a_dict_that_cannot_be_a_struct_is_stored_as_json(lake):
    values = {"deep": json.loads('{"a":' * 70 + "1" + "}" * 70), "cut": {"a\0b": 1}}
    if lake.name == "iceberg":
        values |= {"nameless": {"": 1}, "ambiguous": {"a.b": 1, "a": {"b": 2}}}
    task = Task(lake.sink())
    task.commit_dicts({"id": 1, "inner": {"n": 1}})
    assert task.commit_dicts({"id": 2, "inner": values, **values}) == {}
    row = dicts(lake)[1]
    for found in row, row["inner"]:
        assert {name: json.loads(found[name]) for name in values} == values


@pytest.mark.parametrize("batch_rows", [1, 4])
def test_optional_keys_give_the_same_struct_in_a_trickle_and_a_backlog(lake, batch_rows):
    people = [
        {"name": "a", "age": None},
        {"name": "b", "age": 7},
        {"name": "c", "example.org/pets": [{"kind": "cat"}]},
        {"name": None, "example.org/pets": [{"kind": "dog", "age": 3}]},
    ]
    task, rows = Task(lake.sink()), list(enumerate(people))
    for at in range(0, len(rows), batch_rows):
        assert task.commit("id who", rows[at : at + batch_rows]) == {}
    assert [row["who"] for row in dicts(lake)] == [
        {"name": "a", "age": None, "example.org/pets": None},
        {"name": "b", "age": 7, "example.org/pets": None},
        {"name": "c", "age": None, "example.org/pets": [{"kind": "cat", "age": None}]},
        {"name": None, "age": None, "example.org/pets": [{"kind": "dog", "age": 3}]},
    ]


def test_dicts_whose_keys_are_data_are_stored_as_json(lake):
    Task(lake.sink()).commit("id counts", [[1, {"tea": 1}], [2, {"rice": 2}]])
    assert lake.rows() == [(1, '{"tea": 1}'), (2, '{"rice": 2}')]


def test_a_reserved_iceberg_name_is_reported_and_can_be_renamed(tmp_path):
    lake = Iceberg(tmp_path)
    task = Task(lake.sink())
    task.commit("id _deleted", [[1, True]])
    lake.table().update_schema().rename_column("_deleted", "gone").commit()
    task.commit("id _deleted", [[2, False]])
    assert ["Spark cannot read the column '_deleted'" in str(each) for each in task.reports] == [True]
    assert dicts(lake) == [{"id": 1, "gone": True}, {"id": 2, "gone": False}]


def test_iceberg_columns_that_differ_only_in_case_are_repaired(tmp_path):
    lake = Iceberg(tmp_path)
    Task(lake.sink()).commit("id userId", [[1, "a"]])
    lake.table().update_schema().add_column("userid", StringType()).commit()  # as release 0.3.0 did
    task = Task(lake.sink(), "shop-2-sink-1")
    task.commit("id userid", [[2, "b"]])
    assert dicts(lake) == [{"id": 1, "userId": "a", "userid_2": None}, {"id": 2, "userId": None, "userid_2": "b"}]
    assert "is now called 'userid_2'" in str(task.reports)


def test_an_older_iceberg_table_with_booleans_is_repaired(tmp_path):
    lake = Iceberg(tmp_path)
    lake.create(arrow.schema({"id": "int64", "paid": "bool"}))
    lake.table().transaction().set_properties({CREATED: "true"}).commit_transaction()
    task = Task(lake.sink())
    task.commit("id paid", [[1, True]])
    assert lake.table().properties["read.parquet.vectorization.enabled"] == "false"
    assert len(task.reports) == 1
    (file,) = lake.files()
    assert "PLAIN" in parquet.ParquetFile(file).metadata.row_group(0).column(1).encodings


def test_rows_follow_renamed_iceberg_columns(tmp_path):
    lake, fields = Iceberg(tmp_path), "number item who old"
    task = Task(lake.sink(key=["number"], partition_by=["item"]))
    task.commit(fields, [[1, "tea", {"name": "a"}, 0], [2, "tea", {"name": "b"}, 0]])
    task.write(fields, [[1, UNSET, {"name": "staged"}, UNSET], [3, "rice", None, 5]])
    with lake.table().update_schema() as update:
        update.rename_column("number", "id").rename_column("item", "product").rename_column("who.name", "called")
        update.delete_column("old")
    lake.table().update_schema().add_column("old", StringType()).commit()
    task.sink.publish_staged()
    assert task.commit("number item who", [[2, "milk", {"name": "later", "age": 9}]]) == {}
    assert dicts(lake) == [
        {"id": 1, "product": "tea", "who": {"called": "staged", "age": None}, "old": None},
        {"id": 2, "product": "milk", "who": {"called": "later", "age": 9}, "old": None},
        {"id": 3, "product": "rice", "who": None, "old": None},
    ]


def test_rows_that_were_staged_without_ids_follow_a_rename(tmp_path):
    lake = Iceberg(tmp_path)
    Task(lake.sink(key=["id"])).write("id item", [[1, "tea"]])
    (path,) = tmp_path.glob("lake/**/.staged/.*")
    rows = arrow.table({"rainband.deleted": [False], "id": [1], "item": ["tea"]})  # as release 0.3.0 staged them
    rows = rows.replace_schema_metadata({"rainband": '{"previous": "", "key": ["id"], "truncates": false}'})
    with arrow.ipc.new_stream(str(path), rows.schema) as stream:
        stream.write_table(rows)
    lake.table().update_schema().rename_column("item", "product").commit()
    assert lake.sink().commit_staged() == []
    assert dicts(lake) == [{"id": 1, "product": "tea"}]


@pytest.mark.parametrize("when", ["created", "added", "earlier"])
def test_a_delta_table_with_local_times_lists_the_features_that_spark_expects(tmp_path, when):
    lake = Delta(tmp_path)
    if when == "earlier":
        schema = arrow.schema([arrow.field("id", "int64", False), ("at", arrow.timestamp("us"))])
        DeltaTable.create(lake.place, schema, configuration={CREATED: "true"}, raise_if_key_not_exists=False)
    task = Task(lake.sink(key=["id"]))
    if when == "added":
        task.commit("id", [[1]])
    if when != "earlier":
        task.write("id at", [[1, LOCAL]])
    assert sorted(lake.table().protocol().writer_features) == ["invariants", "timestampNtz"]


# Maintenance


@pytest.mark.parametrize(
    ("event", "is_loss"),
    [("replace", True), ("overwrite", True), ("overwrite, expire", True), ("rewrite, expire", False),
     ("append, expire", False), ("tag, rewrite, expire", False)],
)  # fmt: skip
def test_a_replaced_iceberg_table_is_told_from_maintenance(tmp_path, event, is_loss):
    lake = Iceberg(tmp_path)
    task = Task(lake.sink())
    task.commit("id", [[1], [2]])
    table, marked = lake.table(), lake.version()
    if "tag" in event:
        table.manage_snapshots().create_tag(marked, "month").commit()
    if event == "replace":  # as Spark's CREATE OR REPLACE TABLE does
        table.manage_snapshots().remove_branch("main").commit()
    if event.startswith(("replace", "append")):
        table.append(arrow.table({"id": [7, 8, 9]}))
    else:
        table.overwrite(table.scan().to_arrow() if "rewrite" in event else arrow.table({"id": [9]}))
    if "expire" in event:
        table.maintenance.expire_snapshots().older_than(datetime(2100, 1, 1, tzinfo=UTC)).commit()
    task.commit("id", [[3]])
    assert len(task.reports) == is_loss


@pytest.mark.parametrize("changes_data", [False, True])
def test_a_delta_overwrite_without_a_change_of_data_is_no_loss(tmp_path, changes_data):
    lake = Delta(tmp_path)
    task = Task(lake.sink())
    task.commit("id", [[1]])
    write_deltalake(lake.place, arrow.table({"id": [1]}), mode="overwrite")
    log = Path(lake.place, "_delta_log", f"{lake.version():020}.json")
    log.write_text(log.read_text().replace('"dataChange":true', f'"dataChange":{json.dumps(changes_data)}'))
    task.commit("id", [[2]])
    assert len(task.reports) == changes_data


def test_iceberg_upserts_leave_few_manifests(tmp_path, monkeypatch):
    monkeypatch.setattr(iceberg_snapshots, "MANIFESTS_MAX", 4)
    lake = Iceberg(tmp_path)
    task = Task(lake.sink(key=["id"], partition_by=["zone"]))
    task.commit("id zone n", [[zone, zone, -1] for zone in range(5)])
    for n in range(7):
        task.commit("id zone n", [[n % 5, n % 5, n]])
        table = lake.table()
        assert len(table.current_snapshot().manifests(table.io)) < 4
    assert lake.rows("id", "n") == [(0, 5), (1, 6), (2, 2), (3, 3), (4, 4)]


@pytest.mark.parametrize("partition_by", [[], ["zone"]])
def test_iceberg_upserts_of_rising_ids_leave_few_files(tmp_path, partition_by):
    lake, rows = Iceberg(tmp_path), [(n, n % 2) for n in range(20)]
    task = Task(lake.sink(key=["id"], partition_by=partition_by))
    for row in rows:
        task.commit("id zone", [row])
    assert len(lake.files()) < 8
    assert (sorted(lake.rows()), task.reports) == (rows, [])


def test_a_merge_of_small_files_is_repeated_after_a_concurrent_delete(tmp_path, monkeypatch):
    lake, offer = Iceberg(tmp_path), iceberg.IcebergTable._offer
    task = Task(lake.sink(key=["id"]))
    for number in range(0, 16, 2):
        task.commit("id", [[number], [number + 1]])

    def offer_late(table, added, deleted, last):
        monkeypatch.setattr(iceberg.IcebergTable, "_offer", offer)
        assert len(deleted) == 8
        lake.table().delete("id = 3")
        offer(table, added, deleted, last)

    monkeypatch.setattr(iceberg.IcebergTable, "_offer", offer_late)
    task.commit("id", [[16]])
    assert sorted(lake.rows()) == [(number,) for number in range(17) if number != 3]
    assert len(lake.files()) == 1


# Tables that take no commit


def refuse(lake, says, **options):
    for is_first_start in True, False:
        with pytest.raises(UsageError, match=says):
            Task(lake.sink(**options), is_first_start=is_first_start)


def test_iceberg_tables_that_cannot_be_written_are_refused(tmp_path):
    lake = Iceberg(tmp_path)
    lake.create(arrow.schema({"id": "int64"}))
    lake.table().transaction().set_properties({"write.format.default": "orc"}).commit_transaction()
    refuse(lake, "writes only Parquet")
    path = Path(lake.table().metadata_location.removeprefix("file://"))
    path.write_text(json.dumps(json.loads(path.read_text()) | {"format-version": 3, "next-row-id": 0}))
    refuse(lake, "format version 3")
    path.write_text(path.read_text().replace('"long"', '"variant"'))
    refuse(lake, "the type 'variant'")


@pytest.mark.parametrize(
    ("properties", "says"),
    [
        ({"write.parquet.compression-codec": "snappy", "write.parquet.compression-level": "3"}, "compression level"),
        ({"write.avro.compression-codec": "brotli"}, "to gzip"),
    ],
)
def test_iceberg_compression_that_cannot_be_written_is_refused(tmp_path, properties, says):
    lake = Iceberg(tmp_path)
    lake.create(arrow.schema({"id": "int64"}))
    lake.table().transaction().set_properties(properties).commit_transaction()
    refuse(lake, says)


def test_iceberg_partitions_that_cannot_be_written_are_refused(tmp_path):
    lake = Iceberg(tmp_path)
    with pytest.raises(UsageError, match="cannot write the partitions"):
        Task(lake.sink(partition_by=["truncate(2, data)"])).write("id data", [[1, None], [2, b"abc"]])
    assert lake.frame() is None
    lake.create(arrow.schema({"id": "int64"}))
    lake.table().update_spec().add_field("id", "bucket[4]", "hash").add_field("id", "truncate[9]", "range").commit()
    refuse(lake, "'range' uses the same column as 'hash'")


@pytest.mark.parametrize("append_only", ["true", "false"])
def test_delta_tables_that_cannot_be_written_are_refused(tmp_path, append_only):
    lake = Delta(tmp_path)
    write_deltalake(lake.place, arrow.table({"id": [1]}), configuration={"delta.appendOnly": append_only})
    lake.table().alter.add_feature(TableFeatures.AppendOnly, allow_protocol_versions_increase=True)
    if append_only == "true":
        refuse(lake, "delta.appendOnly", key=["id"])
    Task(lake.sink()).commit("id", [[2]])
    protocol = {"minReaderVersion": 1, "minWriterVersion": 7, "writerFeatures": ["rowTracking", "domainMetadata"]}
    Path(lake.place, "_delta_log", f"{lake.version() + 1:020}.json").write_text(json.dumps({"protocol": protocol}))
    refuse(lake, "RowTracking")
    assert (lake.rows(), lake.staged()) == ([(1,), (2,)], [])


def staged(lake, *arguments):
    table = [lake.place] if lake.name == "delta" else ["shop.orders", "--url", lake.url]
    return CliRunner().invoke(staged_command, [*table, *arguments], catch_exceptions=False).stdout


def test_staged_rows_are_listed_discarded_and_committed(lake):
    with pytest.raises(UsageError, match="there is no table"):
        staged(lake)
    task = Task(lake.sink(), "old")
    task.commit("id price", [[1, Decimal("0.5")]])
    task.write("id", [[2], [3]])
    assert json.loads(staged(lake, "--json"))["batches"] == [{"batch": "old-2", "rows": 2}]
    assert list(map(json.loads, staged(lake, "--rows").splitlines())) == [{"id": 2}, {"id": 3}]
    with pytest.raises(UsageError, match="Add --yes"):
        staged(lake, "--discard")
    assert "discarded 2 staged rows" in staged(lake, "--discard", "--yes")
    assert "no rows are staged" in staged(lake)
    Task(lake.sink(), "new").write("id", [[4]])
    assert "committed 1 staged row of" in staged(lake, "--commit")
    assert (lake.rows("id"), lake.staged()) == ([(1,), (4,)], [])


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_file_of_a_secret_serves_as_settings(tmp_path, encoding):
    lake, secret = Iceberg(tmp_path), tmp_path / "secret"
    Task(lake.sink()).write("id", [[1]])
    secret.write_text(f"uri = {lake.url}\r\n", encoding)
    arguments = ["shop.orders", "--settings-file", str(secret), "--rows"]
    assert json.loads(CliRunner().invoke(staged_command, arguments, catch_exceptions=False).stdout) == {"id": 1}


def test_rows_of_another_sink_that_block_a_table_are_named(tmp_path):
    lake = Delta(tmp_path)
    old = Task(lake.sink(key=["id"]), "old")
    old.commit("id n", [[1, 1]])
    old.write("id n", [[1, 2]])
    lake.table().alter.set_table_properties({"delta.appendOnly": "true"})
    with pytest.raises(RainbandError, match=r"that 'old' has staged.*rainband staged"):
        Task(lake.sink(), "new")
    staged(lake, "--discard", "--yes")
    Task(lake.sink(), "new").commit("id n", [[2, 2]])
    assert lake.rows() == [(1, 1), (2, 2)]
