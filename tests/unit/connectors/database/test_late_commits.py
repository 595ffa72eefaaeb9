"""Rows that polling passes by are reported, and those with NULL are read once."""

import sqlite3
from contextlib import closing

import pytest

from kit.connectors import reading
from rainband.sources import SqlSpout


@pytest.mark.parametrize("growing", [["at"], ["at", "id"]])
def test_rows_behind_the_position_are_a_gap_once(tmp_path, growing):
    def after(seconds, statement):
        database.executescript(statement)
        now[0] += seconds
        made.errors.clear()
        return [row[0] for row in made.read()], " ".join(map(str, made.errors))

    now = [0]
    spout = SqlSpout("SELECT * FROM t", url=f"sqlite:///{tmp_path}/shop.db", outputs=["id"], growing=growing)
    with closing(sqlite3.connect(tmp_path / "shop.db")) as database, reading(spout) as made:
        made.source.context.now = lambda: now[0]
        assert after(0, "CREATE TABLE t (id, at, n); INSERT INTO t VALUES (1, 10, 0), (2, 10, 0)") == ([1, 2], "")
        assert after(11, "INSERT INTO t VALUES (5, 30, 0); UPDATE t SET at = 40 WHERE id = 1") == ([5, 1], "")
        rows, told = after(11, "INSERT INTO t VALUES (3, 11, 0), (4, 20, 0), (6, 50, 0)")
        assert (rows, made.count("rows_missed"), "such as that with at 11" in told) == ([6], 2, True)
        assert after(11, "DELETE FROM t WHERE id = 5") == ([], "")
        assert "rows with NULL in at" in after(11, "INSERT INTO t VALUES (7, NULL, 0)")[1]
        told = after(11, "UPDATE t SET n = 1 WHERE id = 6")[1]
        assert ("has changed without" in told) == (len(growing) > 1)
        for _ in range(9):
            assert after(11, "") == ([], "")
        assert not made.reader.late.watched


def test_rows_with_null_are_read_once_through_restarts(tmp_path):
    with closing(sqlite3.connect(tmp_path / "shop.db")) as database:
        database.executescript("CREATE TABLE t (id, at); INSERT INTO t VALUES (1, NULL), (2, 10), (3, NULL), (4, 5)")
    spout = SqlSpout("SELECT * FROM t", url=f"sqlite:///{tmp_path}/shop.db", outputs=["id"], growing="at")
    rows, position = [], None
    for _ in range(6):
        with reading(spout, position) as made:
            rows += made.read(1)
            position = made.reader.position
            assert made.errors == []
    assert rows == [(1,), (3,), (4,), (2,)]
