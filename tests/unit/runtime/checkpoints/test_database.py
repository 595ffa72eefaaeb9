"""The database of state on disk is a dict for each task, whichever keys share an id and whatever else it contains."""

from contextlib import closing
from random import Random

import pytest

from rainband.errors import StoreError
from rainband.runtime.checkpoints.disk.database import LoadedRange, StateDatabase
from rainband.runtime.checkpoints.disk.database_tables import DatabaseTable, create_table, delete_stray_rows
from rainband.state.disk.stored import DATED, HASH_BITS, HASH_MASK, PLAIN, Block, id_of, rows_in
from rainband.state.key_group_sets import packed

TWINS = [high << HASH_BITS | (high * 0x9E3779B1 & HASH_MASK) for high in range(4)]
KEYS = [*TWINS, 1, -1, "'a'", "'b'"]


@pytest.fixture
def database(tmp_path):
    with closing(StateDatabase(tmp_path / "rows.sqlite", 1 << 20)) as made:
        with made.rebuild(1 << 20):
            create_table(made, 0)
        yield made


def opened(database, groups):
    table = DatabaseTable(database, groups)
    with database.transaction():
        table.open(0)
    return table


def write(table, block):
    table.database.end_reading()
    with table.database.transaction():
        table.write(block)


def test_keys_with_the_same_id_stay_apart(database):
    assert len({id_of(0, key) for key in TWINS}) == 1
    random, table, expected = Random(1), opened(database, 1), {}
    for turn in range(80):
        rows = {key: f"{key} {turn}".encode() for key in random.sample(KEYS, 3)}
        is_deleted = random.random() < 0.4
        write(table, Block(is_deleted, PLAIN, [one for key in rows for one in (id_of(0, key), key, rows[key])]))
        expected = {key: data for key, data in (expected | rows).items() if not (is_deleted and key in rows)}
        if random.random() < 0.3:
            table = opened(database, 1)
        ids, wanted = [id_of(0, key) for key in KEYS], [expected.get(key) for key in KEYS]
        assert table.get_many(ids, KEYS) == list(map(table.get, ids, KEYS)) == wanted
        assert table.size() == len(expected)
        paged, start = [], 0
        while page := table.page_from(start, 2):
            paged, start = paged + page, page[-1][0] + 1
        copied = table.rows_from(0, 1 << 20)[0].values
        stored = {(id_of(0, key), key, data) for key, data in expected.items()}
        assert len(paged) == len(stored)
        assert set(paged) == set(zip(copied[::3], copied[1::3], copied[2::3], strict=True)) == stored


ROW_ID = id_of(0, "(1,")
READS = {
    "get": lambda table: table.get(ROW_ID, "(1,"),
    "get_many": lambda table: table.get_many([ROW_ID], ["(1,"]),
    "rows_from": lambda table: table.rows_from(0, 99),
    "with_prefix": lambda table: list(table.with_prefix("(", None)),
    "page_from": lambda table: table.page_from(0, 9),
    "due_after": lambda table: table.due_after((-1.0, -1.0, 0), 9.0, 9),
    "due_before": lambda table: list(table.due_before(9.0)),
}


@pytest.mark.parametrize(
    ("read", "change"),
    [
        *[(read, "data = x'3136'") for read in READS],
        *[(read, "key = '(3,'") for read in ("get", "get_many", "rows_from")],
        ("get", "data = '17'"),
        ("rows_from", "id = id + 1"),
    ],
)
def test_a_row_that_the_disk_has_changed_is_noticed(database, read, change):
    table = opened(database, 1)
    write(table, Block(False, DATED, [ROW_ID, "(1,", b"17", 1.0, 0.0]))
    database.writer.execute(f"UPDATE rows_0 SET {change}")
    with pytest.raises(StoreError, match="will be rebuilt from the last checkpoint"):
        READS[read](table)


def test_a_table_without_checksums_is_read_and_written(database):
    database.writer.execute("ALTER TABLE rows_0 DROP COLUMN crc")
    table = opened(database, 1)
    write(table, Block(False, DATED, [ROW_ID, "(1,", b"17", 1.0, 0.0]))
    assert all("b'17'" in repr(read(table)) for read in READS.values())


def test_rows_of_other_groups_are_not_seen_and_are_deleted_bit_by_bit(database):
    rows = [(id_of(group, f"({n},"), f"({n},", b"%d" % group, float(group), n) for group in range(4) for n in range(3)]
    write(opened(database, 0b1111), Block(False, DATED, [value for row in rows for value in row]))
    table, own = opened(database, 0b0110), [b"1"] * 3 + [b"2"] * 3
    assert [row[3] for row in table.due_after((-1.0, -1.0, 0), 9.0, 99)] == list(table.with_prefix("(", None)) == own
    assert list(table.due_before(9.0)) == own[::-1]
    assert rows_in(table.rows_from(0, 1 << 20)[0]) == own
    assert (table.size(), table.first_due(-1.0), table.first_due(2.0)) == (6, 1.0, float("inf"))
    database.end_reading()
    with database.transaction():
        table.contents.loaded_ranges.append(LoadedRange("db", 1, "count", packed(0b0110), 5, 5))
    assert [delete_stray_rows(database, 4) for _ in range(2)] == [True, False]
    assert opened(database, 0b1111).size() == 6
