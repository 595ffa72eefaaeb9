"""A polling spout restarts on a replica that ends before its position. SQLite stands in for the replica."""

import sqlite3
from contextlib import closing

import pytest

from kit.connectors import reading
from kit.notes import Note
from rainband.connectors.database.source.dialects import Sqlite
from rainband.sources import SqlSpout


@pytest.mark.parametrize(("text", "gaps"), [("old", 0), ("new", 1)], ids=["lagging", "restored"])
def test_the_rows_that_arrive_decide_whether_it_was_a_loss(tmp_path, monkeypatch, text, gaps):
    monkeypatch.setattr(Sqlite, "IS_REPLICA", "SELECT 1")
    spout = SqlSpout("SELECT * FROM notes", url=f"sqlite:///{tmp_path}/shop.db", of=Note, growing="id", poll_s=0)
    with closing(sqlite3.connect(tmp_path / "shop.db", isolation_level=None)) as database:
        database.execute("CREATE TABLE notes (id int, text text)")
        database.execute("INSERT INTO notes VALUES (1, 'old'), (2, 'old'), (3, 'old')")
        with reading(spout) as first:
            first.take(3)
        database.execute("DELETE FROM notes WHERE id > 1")
        with reading(spout, first.reader.position) as restarted:
            assert (restarted.read(), restarted.count("gaps")) == ([], 0)
            database.executemany("INSERT INTO notes VALUES (?, ?)", [(2, text), (3, text), (4, text)])
            assert (restarted.read(), restarted.read()) == ([(4, text)], [])
            assert restarted.count("gaps") == gaps
