"""Maps and UUIDs on their way from one lake table into another."""

from dataclasses import dataclass
from typing import Annotated
from uuid import UUID

import pyarrow as arrow
import pytest
from deltalake import write_deltalake

from kit.connectors import QUICK
from kit.lakes import Delta, Iceberg, Task
from rainband import LocalCluster
from rainband.sql import Query
from rainband.streams import StreamBuilder

TAGS = arrow.map_(arrow.string(), arrow.int64())
MAPS = arrow.table(
    {
        "id": [1, 2, 3],
        "tags": arrow.array([[("a", 1), ("b", None)], [], None], TAGS),
        "parts": arrow.array([[{"tags": [("c", 2)]}], [{"tags": None}], []], arrow.list_(arrow.struct({"tags": TAGS}))),
    }
)
UUIDS = arrow.array([UUID(int=number).bytes for number in (1, 2, 3)], arrow.uuid())  # which are valid UTF-8
WITH_UUIDS = (
    MAPS.append_column("user", UUIDS)
    .append_column("owner", arrow.StructArray.from_arrays([UUIDS], ["id"], mask=arrow.array([False, True, False])))
    .append_column("friends", arrow.ListArray.from_arrays([0, 2, 2, 3], UUIDS))
    .append_column("links", arrow.MapArray.from_arrays([0, 1, 3, 3], UUIDS, UUIDS))
)
Uuid = Annotated[UUID, arrow.uuid()]


@dataclass
class Part:
    tags: dict[str, int] | None


@dataclass
class Owner:
    id: Uuid


@dataclass
class Row:
    id: int
    tags: dict[str, int | None] | None
    parts: list[Part]
    user: Uuid
    owner: Owner | None
    friends: list[Uuid]
    links: dict[Uuid, Uuid]


def make_tables(kind, folder):
    """Return a table, its rows, and a table that does not exist yet."""
    (folder / "copy").mkdir()
    source = kind(folder)
    rows = MAPS if kind is Delta else WITH_UUIDS
    source.create(rows.schema)
    if kind is Delta:
        write_deltalake(source.place, rows, mode="append")
    else:
        with source.changing() as table:
            table.append(rows)
    return source, rows, kind(folder / "copy")


def read(lake):
    scan = lake.table().scan()
    rows = arrow.table(scan) if isinstance(lake, Delta) else scan.to_arrow()
    return sorted(rows.to_pylist(), key=lambda row: row["id"])


def copy(source, target, in_sql=False, **options):
    """Return the job's notices."""
    if in_sql:
        tables = f"CREATE TABLE a WITH ({source.options}); CREATE TABLE b WITH ({target.options})"
        topology = Query(f"{tables}; INSERT INTO b SELECT * FROM a").topology()
    else:
        builder = StreamBuilder("copy")
        builder.source(source.spout()).write(target.sink(**options))
        topology = builder.create_topology()
    with LocalCluster() as cluster:
        running = cluster.submit(topology, config=QUICK)
        running.wait_drained(60)
        assert not running.dead_letters().letters
        return " ".join([record.error for record in running.errors()])


@pytest.mark.slow
@pytest.mark.parametrize("in_sql", [False, True])
@pytest.mark.parametrize("kind", [Delta, Iceberg])
def test_an_existing_table_gets_the_same_values(kind, in_sql, tmp_path):
    source, rows, target = make_tables(kind, tmp_path)
    target.create(rows.schema)
    assert copy(source, target, in_sql) == ""
    assert read(target) == rows.to_pylist()


@pytest.mark.slow
def test_a_new_table_gets_them_with_a_model_also_in_upserts(tmp_path):
    source, rows, target = make_tables(Iceberg, tmp_path)
    for owns_table in False, False, True:
        assert copy(source, target, of=Row, key=["id"], owns_table=owns_table) == ""
        assert read(target) == rows.to_pylist()


@pytest.mark.slow
def test_a_new_table_without_a_model_gets_a_notice(tmp_path):
    source, _, target = make_tables(Iceberg, tmp_path)
    notices = copy(source, target)
    assert "the maps in 'tags', 'parts', 'links' as lists" in notices
    assert "the UUIDs in 'user', 'owner', 'friends', 'links' as text" in notices


@pytest.mark.slow
def test_sql_gives_a_new_table_the_maps_and_a_notice_about_the_uuids(tmp_path):
    source, rows, target = make_tables(Iceberg, tmp_path)
    notices = copy(source, target, in_sql=True)
    assert "the UUIDs in 'user', 'owner', 'friends', 'links' as text" in notices
    assert "maps" not in notices
    first = read(target)[0]
    assert (first["tags"], first["owner"]) == (rows["tags"][0].as_py(), {"id": str(UUID(int=1))})


@pytest.mark.parametrize("kind", [Delta, Iceberg])
def test_pairs_with_a_repeated_key_are_refused(kind, tmp_path):
    lake = kind(tmp_path)
    lake.create(arrow.schema({"id": arrow.int64(), "tags": TAGS}))
    rows = [(1, [("a", 1), ["b", 2]]), (2, [("a", 1), ("a", 2)]), (3, ["ab"])]
    refused = Task(lake.sink()).commit("id tags", rows)
    assert "a key twice" in refused[2]
    assert "not a dict or a list of pairs" in refused[3]
    assert read(lake) == [{"id": 1, "tags": [("a", 1), ("b", 2)]}]


def test_pairs_from_another_source_stay_lists_without_a_notice(tmp_path):
    lake = Delta(tmp_path)
    task = Task(lake.sink())
    task.commit("id route", [(1, [(1, 2), (3, 4)])])
    assert (read(lake), task.reports) == ([{"id": 1, "route": [[1, 2], [3, 4]]}], [])
