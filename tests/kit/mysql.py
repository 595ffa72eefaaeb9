"""What `MySqlChanges` must do on both MySQL and MariaDB. Subclass the contract, and provide the fixture `server`."""

import os
import re
import signal
import sqlite3
import threading
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from random import Random

import pymysql
import pytest
from servers.daemon import PASSWORD, certificate
from servers.mysql import MySql

from kit import mysql_types
from kit.connectors import check_query, read_bounded, reading, until
from kit.logins import SECRET, Login, SpoutProbe, check_login
from kit.notes import Note, notes
from kit.snapshots import VISITS, check_interrupted_snapshot, count_in_stream
from rainband import LocalCluster, TopologyBuilder, UsageError
from rainband.connectors.mysql.source import binlog, reader, snapshot, stream
from rainband.sources import MySqlChanges
from rainband.testing import check_source

LONG = bool(os.environ.get("RAINBAND_LONG"))
NOTES = "CREATE TABLE notes (id INT PRIMARY KEY, text VARCHAR(20))"
TRUNCATE = (None, None, "truncate")
METADATA = "SET GLOBAL binlog_row_metadata"
START_OVER = "Start over with --replace --drop-state rows"


@dataclass
class Priced:
    id: int
    cents: int = 0


@dataclass
class Draft:
    id: int
    text: str | None = None


@dataclass
class RenamedDraft:
    id: int
    body: str | None = None


WITH_AND_WITHOUT_DEFAULT = pytest.mark.parametrize(
    "options", [{}, {"outputs": (), "of": Draft}], ids=["plain", "default"]
)


def rename(old, new):
    return f"ALTER TABLE notes RENAME COLUMN {old} TO {new}"


def read_until_waiting(source):
    rows = []
    until(lambda: rows.extend(source.read()) or (source.reader.log.parser.items and source.reader.outage_reason))
    return rows + [row for _ in range(10) for row in source.read()]


def check_tables(source):
    source.reader.check_at = 0
    source.reader.lag()


def spout_of(server, table="notes", **options):
    return MySqlChanges(table, **{"url": server.url, "outputs": ["id", "text"], **options})


def insert(server, rows):
    server.run("INSERT INTO notes VALUES " + ", ".join(map(repr, rows)))


def catch_up(source, limit=1000):
    """All rows up to the present end of the log."""
    rows = []
    end = source.reader.server.end_of_log()

    def has_caught_up():
        for _ in range(50):
            rows.extend(source.read(limit))
            if source.reader.is_at_commit and source.reader.log.has_reached(end):
                return True
        return False

    until(has_caught_up, lambda: rows)
    return rows


def position_now(spout):
    with reading(spout) as source:
        catch_up(source)
        return source.reader.position


def rows_since(spout, position):
    with reading(spout, position) as source:
        return catch_up(source)


def reported(source):
    return " | ".join(map(str, source.errors))


def degraded(source):
    return source.source.context.task.metrics.degraded


def fill_with_every_type(server):
    """Creates the table `every`, and returns the column and the value of each row.

    One table has all types, because the log lists signs and character sets only for some of them.
    """
    types = mysql_types.MYSQL if isinstance(server, MySql) else mysql_types.MARIADB
    if server.run("SELECT VERSION()")[0][0].startswith("9."):
        types = types | mysql_types.VECTORS
    columns = ", ".join([f"`{kind}` {kind}" for kind in types])
    more = "twice INT AS (id * 2) VIRTUAL, hidden INT UNSIGNED INVISIBLE DEFAULT 4000000000"
    server.run(f"CREATE TABLE every (id INT PRIMARY KEY, {columns}, {more})")
    cases = [(kind, sql, value) for kind, values in types.items() for sql, value in values.items()]
    inserts = [f"INSERT INTO every (id, `{kind}`) VALUES ({n}, {sql})" for n, (kind, sql, _) in enumerate(cases)]
    server.run("SET sql_mode = '', time_zone = '+02:00'", *inserts)
    return [(kind, value) for kind, _, value in cases]


def purge_binlog(server):
    """MariaDB keeps a file until its transactions are on disk, and both servers while a reader has it open."""
    server.run("FLUSH BINARY LOGS")
    newest = server.run("SHOW BINARY LOGS")[-1][0]
    until(lambda: len(server.run(f"PURGE BINARY LOGS TO '{newest}'", "SHOW BINARY LOGS")) == 1)


def cut_connections(server):
    for (number,) in server.run("SELECT id FROM information_schema.PROCESSLIST WHERE user = 'rainband'"):
        with suppress(pymysql.OperationalError):  # it has just ended
            server.run(f"KILL {number}")


@contextmanager
def setting(server, name, value):
    ((before,),) = server.run(f"SELECT @@global.{name}")
    server.run(f"SET GLOBAL {name} = {value}")
    try:
        yield
    finally:
        server.run(f"SET GLOBAL {name} = {before!r}")


@contextmanager
def prepared(server, xid, statement):
    """An XA transaction that is prepared within the block, and committed after it.

    Another session could not commit it until the server had noticed the end of this one. If it stayed prepared, its
    locks would fail all later tests.
    """
    with server.connect() as session, session.cursor() as cursor:
        for step in f"XA START '{xid}'", statement, f"XA END '{xid}'", f"XA PREPARE '{xid}'":
            cursor.execute(step)
        try:
            yield
        finally:
            cursor.execute(f"XA COMMIT '{xid}'")


@contextmanager
def writing(server, statements_of, threads=1, pause_s=0.002):
    """Runs `statements_of(dice)` as transactions in the background, also across restarts of the server."""
    stop = threading.Event()

    def write(dice):
        while not stop.wait(0.01):
            with suppress(pymysql.OperationalError), server.connect() as session, session.cursor() as cursor:
                while not stop.wait(pause_s):
                    for statement in ["BEGIN", *statements_of(dice), "COMMIT" if dice.random() < 0.9 else "ROLLBACK"]:
                        cursor.execute(statement)

    writers = [threading.Thread(target=write, args=[Random(seed)]) for seed in range(threads)]
    for writer in writers:
        writer.start()
    try:
        yield
    finally:
        stop.set()
        for writer in writers:
            writer.join()


def check_snapshots_under_load(server, monkeypatch, snapshots):
    """Money moves and keys change, while the reader returns to its last checkpoint again and again.

    Each change must fit the rows before it, and the total must hold at every commit.
    """
    dice, size = Random(1), 300
    names = ["a", "B", "c", "D", "é", "F", "_", "ß", "z", "9"]
    server.run(
        "CREATE TABLE accounts (name VARCHAR(9), n INT, cents INT, PRIMARY KEY (name, n), KEY (n))",
        "INSERT INTO accounts VALUES " + ", ".join([f"('{dice.choice(names)}', {n}, 100)" for n in range(size)]),
    )
    spout = spout_of(server, "accounts", outputs=["name", "n", "cents"], metadata=["before"])

    def transfer(dice):
        a, b = dice.sample(range(size), 2)
        yield f"UPDATE accounts SET cents = cents + IF(n = {a}, 7, -7) WHERE n IN ({a}, {b})"
        yield f"UPDATE accounts SET name = '{dice.choice([*names, 'A', 'b', 'E'])}' WHERE n = {a}"

    def apply(table, rows):
        for name, n, cents, op, before in rows:
            expected = before["cents"] if op == "update" else cents if op == "delete" else None
            assert table.pop((name, n), None) == expected, f"the {op} does not fit"
            if op != "delete":
                table[name, n] = cents

    with writing(server, transfer, threads=3):
        for _ in range(snapshots):
            position, saved, commits = None, {}, 0
            while commits < 10:
                monkeypatch.setattr(reader, "CHUNK_ROWS", dice.randint(5, 40))
                table = dict(saved)
                with reading(spout, position) as source:
                    for _ in range(dice.randint(20, 200)):
                        apply(table, rows := source.read(dice.choice([1, 3, 500])))
                        if rows and source.reader.is_at_commit:
                            assert (len(table), sum(table.values())) == (size, 100 * size), "the total does not fit"
                            commits += 1
                        if dice.random() < 0.3:
                            position, saved = source.reader.position, dict(table)
                        if not rows and source.reader.log.is_emptied:
                            source.reader.log.stream.wait()
    apply(saved, rows_since(spout, position))
    assert saved == {(name, n): cents for name, n, cents in server.run("SELECT * FROM accounts")}


class MySqlChangesContract:
    @pytest.fixture(autouse=True)
    def empty_database(self, server):
        server.run("DROP DATABASE shop", "CREATE DATABASE shop", "USE shop", NOTES)

    @contextmanager
    def following(self, server, *first_statements, **options):
        """A reader that has emitted the snapshot of one note."""
        server.run(*first_statements, "INSERT INTO notes (id, text) VALUES (1, 'old')")
        with reading(spout_of(server, **options)) as source:
            catch_up(source)
            yield source

    # Rows

    def test_the_contract_of_sources(self, server):
        insert(server, rows := notes(0, 30))

        def add_row():
            insert(server, [(1000, "one more")])
            return 1000, "one more", "insert"

        check_source(spout_of(server, of=Note, outputs=()), [(*row, "snapshot") for row in rows], add_row=add_row)

    def test_each_kind_of_change_with_its_metadata(self, server):
        with self.following(server, metadata=["table", "before", "gtid", "timestamp"]) as source:
            server.run(
                "UPDATE notes SET text = 'new'", "UPDATE notes SET id = 2", "DELETE FROM notes", "TRUNCATE notes"
            )
            rows = catch_up(source)
        assert [row[:5] for row in rows] == [
            (1, "new", "update", "notes", {"id": 1, "text": "old"}),
            (1, "new", "delete", "notes", None),
            (2, "new", "insert", "notes", None),
            (2, "new", "delete", "notes", None),
            (*TRUNCATE, "notes", None),
        ]
        variable = "gtid_executed" if isinstance(server, MySql) else "gtid_binlog_pos"
        ((gtids, now),) = server.run(f"SELECT @@global.{variable}, UNIX_TIMESTAMP()")
        assert rows[1][5] == rows[2][5] != rows[3][5]
        assert re.split("[:-]", rows[4][5])[-1] == re.split("[:-]", gtids.split(",")[0])[-1]
        assert 0 <= now - rows[4][6] < 3600

    def test_values_are_the_same_in_the_snapshot_and_in_the_log(self, server):
        position = position_now(spout_of(server, "notes"))
        cases = fill_with_every_type(server)
        copied = rows_since(MySqlChanges("every", url=server.url), None)
        server.run("DELETE FROM every")
        logged = rows_since(MySqlChanges("every", url=server.url, snapshot=False), position)
        for rows in (copied, logged[: len(cases)], logged[len(cases) :]):
            for number, ((kind, value), (_, row, _)) in enumerate(zip(cases, rows, strict=True)):
                assert repr(row.pop(kind)) == repr(value), kind
                others = {name: None for name, _ in cases if name != kind}
                assert row == others | {"id": number, "twice": 2 * number, "hidden": 4 * 10**9}

    def test_text_that_cannot_be_decoded_spoils_only_its_row(self, server):
        with self.following(server, "ALTER TABLE notes MODIFY text VARCHAR(9) CHARSET gbk") as source:
            server.run("SET sql_mode = ''", "INSERT INTO notes VALUES (2, _gbk X'A140'), (3, 'fine')")
            block = until(lambda: source.reader.read(10))
            bad, good = block.decode()
            assert "cannot be decoded" in str(bad)
            assert good == (3, "fine", "insert")
            assert block.raw(0)["undecoded"] == {"text": b"\xa1\x40"}
            assert isinstance(source.source.decode_again(block.raw(0), {}), ValueError)

    def test_the_columns_of_indexes_are_hidden(self, server):
        index = "INDEX f ON notes ((id + 1))" if isinstance(server, MySql) else "UNIQUE INDEX u ON notes (text)"
        with self.following(server, "ALTER TABLE notes MODIFY text TEXT", f"CREATE {index}", outputs=()) as source:
            server.run("UPDATE notes SET text = 'new'", "INSERT INTO notes VALUES (2, 'b')")
            assert [row for _, row, _ in catch_up(source)] == [{"id": 1, "text": "new"}, {"id": 2, "text": "b"}]

    def test_an_event_that_spans_several_packets(self, server):
        with self.following(server, "ALTER TABLE notes MODIFY text LONGTEXT") as source:
            server.run("UPDATE notes SET text = REPEAT('x', 9000000)", "UPDATE notes SET text = CONCAT(text, 'y')")
            assert [len(text) for _, text, _ in catch_up(source)] == [9_000_000, 9_000_001]

    def test_compressed_transactions(self, server):
        name = "binlog_transaction_compression" if isinstance(server, MySql) else "log_bin_compress"
        with self.following(server, "ALTER TABLE notes MODIFY text TEXT") as source, setting(server, name, "ON"):
            insert(server, rows := [(number, "x" * 999) for number in range(2, 50)])
            server.run("UPDATE notes SET text = REPEAT('y', 999) WHERE id = 2", f"TRUNCATE /* {'x' * 999} */ notes")
            expected = [*[(*row, "insert") for row in rows], (2, "y" * 999, "update"), TRUNCATE]
            assert catch_up(source, limit=7) == expected

    def test_a_log_without_checksums(self, server):
        with self.following(server) as source:
            with setting(server, "binlog_checksum", "NONE"):
                insert(server, [(2, "b")])
            insert(server, [(3, "c")])
            assert catch_up(source) == [(2, "b", "insert"), (3, "c", "insert")]

    # The snapshot

    def test_snapshots_under_load(self, server, monkeypatch):
        check_snapshots_under_load(server, monkeypatch, snapshots=20 if LONG else 2)

    def test_that_check_needs_the_merge_of_a_chunk(self, server, monkeypatch):
        monkeypatch.setattr(snapshot.Chunk, "current_rows", lambda chunk: chunk.rows)
        with pytest.raises(AssertionError, match="does not fit"):
            check_snapshots_under_load(server, monkeypatch, snapshots=100)

    @pytest.mark.parametrize(
        ("kind", "value"),
        [
            ("BIGINT UNSIGNED", "18446744073709551600 + {}"),
            ("DECIMAL(30,20)", "1 + {} * 0.00000000000000000001"),
            ("VARBINARY(4)", "CHAR(120 + {})"),
            ("CHAR(2) CHARSET latin1", "CHAR(92 + {} USING latin1)"),
            ("DATE", "DATE'2024-02-25' + INTERVAL {} DAY"),
            ("TIMESTAMP(6)", "TIMESTAMP'2024-02-25 00:00:00' + INTERVAL {} MICROSECOND"),
        ],
    )
    def test_keys_of_each_type(self, server, monkeypatch, kind, value):
        monkeypatch.setattr(reader, "CHUNK_ROWS", 3)
        rows = ", ".join([f"({value.format(n)}, {n}, 0)" for n in range(12)])
        server.run(f"CREATE TABLE keyed (k {kind} PRIMARY KEY, n INT, v INT)", f"INSERT INTO keyed VALUES {rows}")
        with reading(spout_of(server, "keyed", outputs=["n", "v"])) as source:
            first = source.take(3)
            server.run("UPDATE keyed SET v = 1")
            rest = catch_up(source)
        assert [(n, 1, "update") for n, _, _ in first] == rest[:3]
        assert sorted([row[:2] for row in rest]) == [(n, 1) for n in range(12)]

    @pytest.mark.parametrize("key", ["a, b DESC", "a DESC, b", "a DESC, b DESC"])
    def test_a_descending_key_is_read_along_its_index(self, server, monkeypatch, key):
        def count_reads():
            counters = dict(server.run("SHOW GLOBAL STATUS LIKE 'Handler_read_%'"))
            return sum([int(counters[f"Handler_read_{name}"]) for name in ("next", "prev", "rnd_next")])

        monkeypatch.setattr(reader, "CHUNK_ROWS", 150)
        keys = [(a, b) for a in range(10) for b in range(400)]
        server.run(f"CREATE TABLE posts (a INT, b INT, v INT DEFAULT 0, PRIMARY KEY ({key}))")
        server.run(f"INSERT INTO posts (a, b) VALUES {', '.join(map(repr, keys))}", "ANALYZE TABLE posts")
        with reading(spout_of(server, "posts", outputs=["a", "b", "v"])) as source:
            first = source.take(450)
            server.run("UPDATE posts SET v = 1 WHERE a IN (0, 1, 8, 9)")
            before = count_reads()
            rest = catch_up(source)
            assert count_reads() - before < 3 * len(keys)
        assert sorted([row[:2] for row in first + rest if row[3] == "snapshot"]) == keys
        assert {row[:2] for row in rest if row[3] == "update"} == {row[:2] for row in first}
        assert {row[:2]: row[2] for row in first + rest} == {(a, b): int(a in (0, 1, 8, 9)) for a, b in keys}

    def test_an_interrupted_snapshot_holds_the_watermark(self, server, monkeypatch, tmp_path):
        def add_visits(*visits):
            rows = [f"({number}, '{seen:%F %T}')" for number, seen in visits]
            server.run("SET time_zone = '+00:00'", f"INSERT INTO visits VALUES {', '.join(rows)}")

        monkeypatch.setattr(reader, "CHUNK_ROWS", 20)
        server.run("CREATE TABLE visits (id INT PRIMARY KEY, seen TIMESTAMP)")
        add_visits(*VISITS)
        topology = count_in_stream(spout_of(server, "visits", outputs=["id", "seen"], event_time="seen"))
        check_interrupted_snapshot(topology, reader.ChangeReader, lambda *visit: add_visits(visit), tmp_path)

    def test_a_snapshot_that_began_in_ascending_order_continues_so(self, server, monkeypatch):
        monkeypatch.setattr(reader, "CHUNK_ROWS", 2)
        server.run("ALTER TABLE notes DROP PRIMARY KEY, ADD PRIMARY KEY (text, id)")
        insert(server, [(number, "a") for number in range(6)])
        with reading(spout_of(server)) as source:
            source.take(2)
            position = source.reader.position
        server.run("ALTER TABLE notes DROP PRIMARY KEY, ADD PRIMARY KEY (text, id DESC)")
        assert [row[0] for row in rows_since(spout_of(server), position)] == [2, 3, 4, 5]

    def test_a_chunk_of_large_rows_is_cut_short(self, server, monkeypatch):
        monkeypatch.setattr(snapshot, "CHUNK_BYTES", 50)
        insert(server, rows := notes(0, 30))
        with reading(spout_of(server)) as source:
            first = until(source.read)
            assert len(first) < 10
            assert first + catch_up(source) == [(*row, "snapshot") for row in rows]

    def test_without_checkpoints_no_change_is_held_back(self, server, monkeypatch):
        """The row may have been emitted after the position was stored."""
        monkeypatch.setattr(reader, "CHUNK_ROWS", 2)
        insert(server, notes(0, 6))
        builder = TopologyBuilder("stateless")
        builder.set_spout("rows", spout := spout_of(server))
        with reading(spout, topology=builder.create_topology()) as source:
            source.take(2)
            server.run("DELETE FROM notes WHERE id = 5")
            assert sorted([(row[0], row[2]) for row in catch_up(source)])[-2:] == [(4, "snapshot"), (5, "delete")]

    def test_a_new_key_restarts_the_snapshot(self, server, monkeypatch):
        monkeypatch.setattr(reader, "CHUNK_ROWS", 2)
        insert(server, [(1, "d"), (2, "c"), (3, "b"), (4, "a")])
        with reading(spout_of(server)) as source:
            source.take(2)
            position = source.reader.position
        server.run("ALTER TABLE notes DROP PRIMARY KEY, ADD PRIMARY KEY (text)")
        assert [row[0] for row in rows_since(spout_of(server), position)] == [None, 4, 3, 2, 1]

    def test_a_deploy_adds_a_table_within_a_transaction(self, server):
        server.run("CREATE TABLE more LIKE notes")
        with reading(spout_of(server)) as source:
            catch_up(source)
            server.run(
                "BEGIN", "INSERT INTO more VALUES (7, 'x')", "INSERT INTO notes VALUES (1, 'a'), (2, 'b')", "COMMIT"
            )
            assert source.take(1) == [(1, "a", "insert")]
            position = source.reader.position
        rows = rows_since(spout_of(server, ["notes", "shop.more"]), position)
        assert rows == [(2, "b", "insert"), (7, "x", "snapshot")]

    def test_a_bounded_run_reads_one_moment(self, server):
        insert(server, rows := notes(0, 50))
        copied = read_bounded(spout_of(server), lambda: server.run("DELETE FROM notes"))
        assert copied == [(*row, "snapshot") for row in rows]

    # Statements

    def test_changes_from_before_an_alter_keep_their_columns(self, server):
        position = position_now(spout := spout_of(server, outputs=()))
        server.run(
            "INSERT INTO notes VALUES (1, 'a')",
            "ALTER TABLE notes ADD e ENUM('u', 'v') FIRST, CHANGE text body TEXT",
            "INSERT INTO notes VALUES ('v', 2, 'b')",
            "ALTER TABLE notes MODIFY e ENUM('v', 'u')",
            "INSERT INTO notes VALUES ('v', 3, 'c')",
        )
        rows = [row for _, row, _ in rows_since(spout, position)]
        assert rows == [{"id": 1, "text": "a"}, {"e": "v", "id": 2, "body": "b"}, {"e": "v", "id": 3, "body": "c"}]

    @pytest.mark.parametrize(
        ("statement", "options", "gaps", "said"),
        [
            ("ADD cents INT DEFAULT 5", {"outputs": ()}, 1, "has added the column cents of notes"),
            ("ADD cents INT DEFAULT 5", {"outputs": (), "of": Priced}, 1, "has added the column cents of notes"),
            ("ADD cents INT DEFAULT 5", {}, 0, "new column cents, which the spout does not read"),
            ("DROP text", {"outputs": ()}, 1, "has dropped the column text"),
            ("DROP text, ADD text VARCHAR(20)", {}, 1, "has added the column text"),
            ("MODIFY text BINARY(20)", {}, 1, "has converted the column text"),
            ("MODIFY text TEXT NOT NULL, MODIFY id BIGINT, ADD INDEX (text(3))", {}, 0, ""),
            ("CHANGE text Text VARCHAR(30) COMMENT 'as (x)', MODIFY id INT(5) DEFAULT 1", {"outputs": ["id"]}, 0, ""),
        ],
    )
    def test_an_alter_that_changes_values_is_reported(self, server, statement, options, gaps, said):
        with self.following(server, **options) as source:
            position = source.reader.position
        server.run(f"ALTER TABLE notes {statement}")
        with reading(spout_of(server, **options), position) as source:
            assert catch_up(source) == []
            assert min(source.count("gaps"), 1) == gaps
            assert said in reported(source) if said else not source.errors
            position = source.reader.position
        with reading(spout_of(server, **options), position) as source:
            catch_up(source)
            assert not source.errors

    @pytest.mark.parametrize(
        ("before", "value", "later_types"),
        [
            ("INT AS (id * 2) STORED", "DEFAULT", ["INT AS (id * 3) STORED"]),
            ("INT", "NULL", ["INT NOT NULL"]),
            ("DECIMAL(5,2)", "1.25", ["DECIMAL(5, 0)", "DECIMAL(5, 2)"]),
            ("VARCHAR(9) CHARSET latin1", "'Ã©'", ["VARBINARY(9)", "VARCHAR(9) CHARSET utf8mb4"]),
        ],
    )
    def test_a_conversion_that_the_final_type_does_not_show_is_a_gap(self, server, before, value, later_types):
        server.run(f"ALTER TABLE notes ADD v {before}", f"INSERT INTO notes VALUES (1, 'a', {value})")
        position = position_now(spout := spout_of(server, outputs=["id", "v"]))
        server.run("SET sql_mode = ''", "TRUNCATE notes", f"INSERT INTO notes VALUES (1, 'a', {value})")
        server.run("SET sql_mode = ''", *[f"ALTER TABLE notes MODIFY v {kind}" for kind in later_types])
        with reading(spout, position) as source:
            catch_up(source)
            assert "has converted the column v" in reported(source)

    def test_adding_auto_increment_is_a_gap_but_keeping_it_is_not(self, server):
        with self.following(server) as source:
            server.run("INSERT INTO notes VALUES (0, 'renumbered')", "DELETE FROM notes WHERE id = 1")
            server.run("ALTER TABLE notes MODIFY id INT AUTO_INCREMENT")
            catch_up(source)
            assert server.run("SELECT id FROM notes WHERE id = 0") == []
            assert "has converted the column id" in reported(source)
        with reading(spout_of(server)) as source:
            catch_up(source)
            server.run("ALTER TABLE notes MODIFY id BIGINT AUTO_INCREMENT")
            catch_up(source)
            assert not source.errors

    @WITH_AND_WITHOUT_DEFAULT
    def test_a_rename_waits_until_it_is_undone(self, server, options):
        with self.following(server, **options) as source:
            server.run("INSERT INTO notes VALUES (2, 'b')", rename("TEXT", "body"), "INSERT INTO notes VALUES (3, 'c')")
            assert source.take(1) + read_until_waiting(source) == [(2, "b", "insert")]
            assert "was renamed to 'body'. Rename it back" in source.reader.outage_reason
            position = source.reader.position
            with pytest.raises(UsageError, match="was renamed to 'body'"):
                rows_since(spout_of(server, **options), position)
            server.run(rename("body", "words"), "INSERT INTO notes VALUES (4, 'd')", rename("words", "text"))
            check_tables(source)
            assert catch_up(source) == [(3, "c", "insert"), (4, "d", "insert")]
            assert (source.reader.outage_reason, source.errors) == ("", [])
        assert rows_since(spout_of(server, **options), position) == [(3, "c", "insert"), (4, "d", "insert")]

    def test_a_rename_while_the_spout_is_stopped_never_gives_a_default(self, server):
        position = position_now(spout := spout_of(server, outputs=(), of=Draft))
        server.run("INSERT INTO notes VALUES (2, 'b')", rename("text", "body"), "INSERT INTO notes VALUES (3, 'c')")
        with reading(spout, position) as source:
            assert source.take(1) + read_until_waiting(source) == [(2, "b", "insert")]
        deployed = spout_of(server, outputs=(), of=RenamedDraft)
        assert rows_since(deployed, position) == [(2, "b", "insert"), (3, "c", "insert")]

    def test_a_rename_during_the_snapshot_waits(self, server, monkeypatch):
        monkeypatch.setattr(reader, "CHUNK_ROWS", 2)
        insert(server, rows := notes(0, 6))
        with reading(spout := spout_of(server, outputs=(), of=Draft)) as source:
            first = source.take(2)
            position = source.reader.position
        server.run(rename("text", "body"))
        with reading(spout, position) as source:
            until(lambda: first.extend(source.read()) or source.reader.outage_reason)
            server.run(rename("body", "text"))
            assert first + catch_up(source) == [(*row, "snapshot") for row in rows]

    @pytest.mark.parametrize(
        "statements", [["DROP text, ADD body TEXT"], ["RENAME COLUMN text TO words", "DROP words, ADD body TEXT"]]
    )
    def test_a_dropped_column_gives_the_default_and_a_gap(self, server, statements):
        position = position_now(spout := spout_of(server, outputs=(), of=Draft))
        insert(server, [(2, "b")])
        server.run(*[f"ALTER TABLE notes {statement}" for statement in statements], "INSERT INTO notes VALUES (3, 'c')")
        with reading(spout, position) as source:
            assert catch_up(source) == [(2, "b", "insert"), (3, None, "insert")]
            assert "has dropped the column text" in reported(source)
        deployed = spout_of(server, outputs=(), of=RenamedDraft)
        assert rows_since(deployed, position) == [(2, None, "insert"), (3, "c", "insert")]

    @pytest.mark.parametrize("options", [{}, {"outputs": ()}], ids=["fields", "dict"])
    @pytest.mark.parametrize(
        "statements",
        [
            ["RENAME COLUMN text TO former, RENAME COLUMN fresh TO text"],
            ["CHANGE fresh text VARCHAR(20), CHANGE text fresh VARCHAR(20)"],
            ["RENAME COLUMN text TO former", "RENAME COLUMN fresh TO text"],
            ["DROP text", "RENAME COLUMN fresh TO text"],
        ],
    )
    def test_a_column_that_takes_the_name_of_another_is_a_gap(self, server, statements, options):
        with self.following(server, "ALTER TABLE notes ADD fresh VARCHAR(20)", **options) as source:
            for statement in statements:
                server.run(f"ALTER TABLE notes {statement}")
                catch_up(source)
            assert re.search("has replaced the column (fresh, )?text", reported(source))
            assert source.count("gaps")
            assert not source.reader.outage_reason

    def test_a_renamed_column_is_an_outage_and_loses_nothing(self, server):
        with self.following(server) as source:
            server.run("INSERT INTO notes VALUES (2, 'b')", "ALTER TABLE notes RENAME COLUMN text TO body")
            insert(server, [(3, "c")])
            assert source.take(1) == [(2, "b", "insert")]
            until(lambda: (source.reader.log.parser.items and source.reader.outage_reason) or source.read())
            assert [row for _ in range(10) for row in source.read()] == []
            assert "no column 'text'" in source.reader.outage_reason
            position = source.reader.position
        with pytest.raises(UsageError, match="no column 'text'"):
            rows_since(spout_of(server), position)
        with reading(spout_of(server, outputs=["id", "body"]), position) as source:
            assert catch_up(source) == [(3, "c", "insert")]
            assert source.count("gaps") == 0

    def test_a_backlog_from_before_a_rename_has_dead_letters_but_still_deletes(self, server):
        with self.following(server) as source:
            position = source.reader.position
        server.run("UPDATE notes SET text = 'b'", "DELETE FROM notes", "ALTER TABLE notes RENAME COLUMN text TO body")
        insert(server, [(3, "c")])
        bad, *rest = rows_since(spout_of(server, outputs=["id", "body"]), position)
        assert "body" in str(bad)
        assert rest == [(1, None, "delete"), (3, "c", "insert")]

    def test_a_table_that_is_replaced_gets_a_new_snapshot(self, server):
        with self.following(server, "CREATE TABLE other LIKE notes", "INSERT INTO other VALUES (7, 'x')") as source:
            server.run("RENAME TABLE notes TO former, other TO notes", "INSERT INTO former VALUES (9, 'z')")
            assert catch_up(source) == [TRUNCATE, (7, "x", "snapshot")]
            assert "was replaced by another table" in reported(source)

    def test_a_replaced_table_without_a_snapshot_is_a_gap(self, server):
        with self.following(server, "CREATE TABLE other LIKE notes", snapshot=False) as source:
            server.run("RENAME TABLE notes TO former, other TO notes")
            assert catch_up(source) == [TRUNCATE]
            assert source.count("gaps") == 1

    def test_a_dropped_table_is_emptied_and_followed_again(self, server):
        with self.following(server) as source:
            position = source.reader.position
        server.run("DROP TABLE notes")
        with reading(spout_of(server), position) as source:
            assert catch_up(source) == [TRUNCATE]
            assert degraded(source) == "the table notes no longer exists"
            server.run("CREATE TABLE notes (id INT PRIMARY KEY) SELECT 2 AS id, 'b' AS text")
            assert catch_up(source) == [(2, "b", "insert")]
            assert not degraded(source)

    def test_a_dropped_partition_gives_a_new_snapshot(self, server):
        parts = "PARTITION BY RANGE (id) (PARTITION low VALUES LESS THAN (5), PARTITION high VALUES LESS THAN MAXVALUE)"
        with self.following(server, f"ALTER TABLE notes {parts}", "INSERT INTO notes VALUES (7, 'x')") as source:
            server.run("ALTER TABLE notes DROP PARTITION low")
            assert catch_up(source) == [TRUNCATE, (7, "x", "snapshot")]

    def test_an_online_migration_continues(self, server):
        with self.following(server, outputs=()) as source:
            server.run(
                "CREATE TABLE _notes_gho LIKE notes",
                "ALTER TABLE _notes_gho ADD cents INT",
                "INSERT INTO _notes_gho SELECT *, 5 FROM notes",
                "RENAME TABLE notes TO _notes_del, _notes_gho TO notes",
                "DROP TABLE _notes_del",
                "UPDATE notes SET cents = 6",
            )
            assert catch_up(source) == [("notes", {"id": 1, "text": "old", "cents": 6}, "update")]
            assert "has added the column cents" in reported(source)

    def test_rows_that_were_rolled_back_do_not_stay(self, server):
        """After something that it cannot undo, the server may log them all the same."""
        steps = ["BEGIN", "UPDATE notes SET text = 'new'", "SAVEPOINT s", "DELETE FROM notes"]
        lasting = "CREATE TEMPORARY TABLE t (n INT)" if isinstance(server, MySql) else "INSERT INTO plain VALUES (1)"
        with self.following(server, "CREATE TABLE plain (n INT) ENGINE=MyISAM") as source:
            server.run(*steps, "ROLLBACK TO s", "COMMIT")
            assert catch_up(source) == [(1, "new", "update")]
            server.run("UPDATE notes SET text = 'old'", *steps, lasting, "ROLLBACK TO s", "COMMIT")
            assert catch_up(source) == [(1, "old", "update"), (1, "new", "update")]
            server.run("BEGIN", "SAVEPOINT `a b`", lasting, "DELETE FROM notes", "ROLLBACK TO `A B`", "COMMIT")
            server.run("BEGIN", "CREATE TEMPORARY TABLE t (n INT)", "INSERT INTO notes VALUES (2, 'b')", "ROLLBACK")
            assert (catch_up(source), source.errors) == ([], [])

    def test_a_large_rollback_leaves_the_right_rows(self, server):
        steps = ["CREATE TEMPORARY TABLE t (n INT)", "INSERT INTO notes VALUES (2, REPEAT('x', 1100000))"]
        with self.following(server, "ALTER TABLE notes MODIFY text LONGTEXT") as source:
            server.run("BEGIN", *steps, "ROLLBACK")
            assert catch_up(source)[-2:] == ([] if isinstance(server, MySql) else [TRUNCATE, (1, "old", "snapshot")])

    def test_large_rows_are_parsed_a_few_at_a_time(self, server, monkeypatch):
        monkeypatch.setattr(binlog, "ITEM_BYTES_MAX", 1 << 20)
        monkeypatch.setattr(binlog, "EVENTS_PER_CALL", 2)  # as when the transaction arrives in pieces
        with self.following(server, "ALTER TABLE notes ADD scan LONGBLOB") as source:
            server.run(
                "INSERT INTO notes VALUES " + ", ".join([f"({n}, '', REPEAT('x', 200000))" for n in range(2, 42)])
            )
            log = source.reader.log
            until(lambda: log.receive(1000) or log.parser.items, lambda: "no row was parsed")
            for _ in range(40):
                log.receive(1000)
            assert len(log.parser.items) <= 6
            assert [row[0] for row in catch_up(source)] == list(range(2, 42))

    def test_a_statement_in_another_character_set(self, server):
        server.run("RENAME TABLE notes TO `café`")
        with reading(spout_of(server, "café")) as source, server.connect() as session:
            catch_up(source)
            session.set_character_set("latin1")
            session.query("TRUNCATE café")
            assert catch_up(source) == [TRUNCATE]

    # Refusals

    @pytest.mark.parametrize(
        ("statements", "said"),
        [
            (["SET binlog_format = STATEMENT", "UPDATE notes SET text = 'x'"], "binlog_format must be ROW"),
            (["SET binlog_row_image = MINIMAL", "UPDATE notes SET text = 'x'"], "binlog_row_image must be FULL"),
            (["XA START 'x'", "DELETE FROM notes", "XA END 'x'", "XA PREPARE 'x'", "XA ROLLBACK 'x'"], "with XA"),
            (
                [f"{METADATA} = MINIMAL", "DELETE FROM notes", f"{METADATA} = FULL"],
                "no column names for notes",
            ),
        ],
    )
    def test_what_cannot_be_read_stops_the_reader_after_the_changes_before_it(self, server, statements, said):
        with self.following(server) as source:
            server.run("INSERT INTO notes VALUES (2, 'b')", *statements)
            assert source.take(1) == [(2, "b", "insert")]
            with pytest.raises(UsageError, match=f"{said}.*{START_OVER}"):
                catch_up(source)

    def test_an_xa_transaction_from_before_the_first_start_is_a_gap(self, server):
        server.run("CREATE TABLE other LIKE notes")
        with (
            prepared(server, "e", "INSERT INTO notes VALUES (2, 'b')"),
            self.following(server) as source,
            prepared(server, "x", "INSERT INTO other VALUES (5, 'x')"),
        ):
            catch_up(source)
            position = source.reader.position
        with reading(spout_of(server), position) as source:
            assert (catch_up(source), source.reader.log.prepared) == ([], set())
            assert re.findall(r"XA transaction (X'\w+')", reported(source)) == ["X'65'"]

    def test_the_same_things_in_other_tables_do_not_stop_it(self, server):
        with self.following(server, "CREATE TABLE other LIKE notes") as source:
            server.run(
                "XA START 'x'", "INSERT INTO other VALUES (5, 'x')", "XA END 'x'", "XA PREPARE 'x'", "XA COMMIT 'x'"
            )
            server.run("SET binlog_format = STATEMENT", "INSERT INTO other SELECT * FROM notes")
            insert(server, [(2, "b")])
            assert catch_up(source) == [(2, "b", "insert")]
            assert "logs its writes to other tables as statements" in reported(source)

    @pytest.mark.parametrize(
        ("definition", "said"),
        [
            ("(id INT, text TEXT)", "has no primary key"),
            ("(id ENUM('a') PRIMARY KEY, text TEXT)", "has the ENUM column id"),
            ("(id INT, text TEXT, PRIMARY KEY (text(5)))", "has a prefix of text"),
            ("(id INT PRIMARY KEY, text TEXT) ENGINE=MyISAM", "not an InnoDB table"),
            ("(id INT PRIMARY KEY)", "has no column 'text'"),
            ("", "has no table odd"),
        ],
    )
    def test_tables_that_are_refused(self, server, definition, said):
        server.run(f"CREATE TABLE odd {definition}" if definition else "DO 0")
        with pytest.raises(UsageError, match=said):
            position_now(spout_of(server, "odd"))

    def test_wrong_settings_are_named(self, server):
        with setting(server, "binlog_row_metadata", "MINIMAL"), pytest.raises(UsageError, match="metadata = FULL"):
            position_now(spout_of(server))

    def test_a_cascade_is_either_logged_or_reported(self, server):
        key = "ALTER TABLE notes ADD CONSTRAINT owner FOREIGN KEY (id) REFERENCES parent (id) ON DELETE CASCADE"
        with self.following(server, "CREATE TABLE parent (id INT PRIMARY KEY) SELECT 1 AS id", key) as source:
            server.run("DELETE FROM parent")
            is_logged = catch_up(source) == [(1, "old", "delete")]
            assert ("the foreign key `owner`" in degraded(source)) is not is_logged

    def test_a_cascade_of_updates_gives_one_notice(self, server):
        key = "ALTER TABLE notes ADD FOREIGN KEY (id) REFERENCES parent (id) ON DELETE RESTRICT ON UPDATE CASCADE"
        with self.following(server, "CREATE TABLE parent (id INT PRIMARY KEY) SELECT 1 AS id", key) as source:
            server.run("ALTER TABLE notes ADD INDEX (text)")
            catch_up(source)
            check_tables(source)
            assert reported(source).count("ON UPDATE CASCADE") == (0 if source.reader.server.logs_cascades else 1)
            assert not degraded(source)
        with reading(spout_of(server), source.reader.position) as source:
            server.run("ALTER TABLE notes COMMENT 'after a restart'", "TRUNCATE notes")
            catch_up(source)
            assert not source.errors
            server.run("ALTER TABLE notes ADD FOREIGN KEY (id) REFERENCES parent (id) ON UPDATE CASCADE")
            catch_up(source)
            assert len(source.errors) == (0 if source.reader.server.logs_cascades else 1)

    # The server

    def test_a_purged_log_is_reported_only_if_changes_are_missing(self, server):
        early = position_now(spout := spout_of(server))
        insert(server, [(1, "a")])
        late = position_now(spout)
        purge_binlog(server)
        insert(server, [(2, "b")])
        assert rows_since(spout, late) == [(2, "b", "insert")]
        with pytest.raises(UsageError, match=f"probably purged.*{START_OVER}"):
            rows_since(spout, early)

    def test_a_server_that_has_gone_back_is_refused_although_its_log_is_longer(self, server):
        reset = "RESET BINARY LOGS AND GTIDS" if isinstance(server, MySql) else "RESET MASTER"
        cut_connections(server)
        server.run(reset, "SET timestamp = 1700000000", "INSERT INTO notes VALUES (1, 'a')")
        position = position_now(spout := spout_of(server))
        cut_connections(server)
        server.run(reset)
        with pytest.raises(UsageError, match=f"lacks transactions that were read.*{START_OVER}"):
            rows_since(spout, position)
        server.run("INSERT INTO notes VALUES (2, 'b')", "INSERT INTO notes VALUES (3, 'c')")
        with pytest.raises(UsageError, match=f"is not the one that was read.*{START_OVER}"):
            rows_since(spout, position)

    def test_a_silent_server_is_an_outage(self, server, monkeypatch):
        with self.following(server) as source:
            monkeypatch.setattr(stream, "SILENCE_S", 0.2)
            server.process.send_signal(signal.SIGSTOP)
            try:
                with pytest.raises(ConnectionError, match="has sent no heartbeat"):
                    until(source.read)
            finally:
                server.process.send_signal(signal.SIGCONT)

    def test_tls_verifies_the_server(self, server, tmp_path):
        insert(server, [(1, "a")])
        assert rows_since(spout_of(server, tls={"ca": server.cert}), None) == [(1, "a", "snapshot")]
        stranger, _ = certificate(tmp_path)
        for options in ({"tls": {"ca": stranger}}, {"tls": {}}, {"url": f"{server.url}?ssl_ca={stranger}"}):
            with pytest.raises(ConnectionError, match="certificate verify failed"):
                position_now(spout_of(server, **options))

    def test_a_rotated_password_loses_no_row(self, server):
        def set_password(password):
            server.run(f"ALTER USER rainband@'127.0.0.1' IDENTIFIED BY '{password}'")

        login = Login(
            secret_for=lambda password: f"mysql://rainband:{password}@127.0.0.1:{server.port}/shop",
            set_password=set_password,
            cut=lambda: cut_connections(server),
        )
        try:
            check_login(login, SpoutProbe(spout_of(server, url="", secret=SECRET), lambda rows: insert(server, rows)))
        finally:
            set_password(PASSWORD)

    def test_a_failover_continues_within_a_transaction(self, server):
        is_mysql = isinstance(server, MySql)
        cut_connections(server)
        server.run("DROP TABLE notes", "RESET BINARY LOGS AND GTIDS" if is_mysql else "RESET MASTER", NOTES)
        with closing(MySql(2, server.version) if is_mysql else type(server)(2)) as replica:
            replica.start()
            server.run("SET timestamp = 1700000000", "INSERT INTO notes VALUES (1, 'a')")
            with reading(spout_of(server)) as source:
                catch_up(source)
                server.run("SET timestamp = 1700000100", "INSERT INTO notes VALUES (2, 'b'), (3, 'c')")
                assert source.take(1) == [(2, "b", "insert")]
                position = source.reader.position
            with pytest.raises(UsageError, match=f"lacks transactions.*{START_OVER}"):
                rows_since(spout_of(replica), position)
            login = f"MASTER_HOST = '127.0.0.1', MASTER_PORT = {server.port}, MASTER_USER = 'admin'"
            if is_mysql:
                options = f"{login}, MASTER_AUTO_POSITION = 1".replace("MASTER", "SOURCE")
                replica.run(f"CHANGE REPLICATION SOURCE TO {options}")
            else:
                replica.run(f"CHANGE MASTER TO {login}, MASTER_USE_GTID = slave_pos")
            with pytest.raises(ConnectionError, match="continues once it has caught up"):
                rows_since(spout_of(replica), position)
            replica.run("START REPLICA")
            until(
                lambda: replica.run("SHOW TABLES") and len(replica.run("SELECT * FROM notes")) == 3,
                explain=lambda: (replica.directory / "log").read_text()[-1500:],
            )
            assert len(rows_since(spout_of(replica), None)) == 3
            replica.run("STOP REPLICA", "INSERT INTO notes VALUES (4, 'd')")
            assert rows_since(spout_of(replica), position) == [(3, "c", "insert"), (4, "d", "insert")]

    # SQL and the editor

    def test_a_query_with_another_key_than_the_table(self, server, tmp_path):
        insert(server, [(1, "a"), (2, "b"), (3, "c")])
        script = f"""
            CREATE TABLE notes (id INT, text VARCHAR PRIMARY KEY)
              WITH (connector = 'mysql-changes', url = '{server.url}');
            CREATE TABLE copy (id INT, text VARCHAR PRIMARY KEY)
              WITH (connector = 'sqlite', url = 'sqlite:///{tmp_path}/out.db');
            INSERT INTO copy SELECT * FROM notes"""
        steps = ["UPDATE notes SET text = ELT(id, 'b', 'a', 'd')", "DELETE FROM notes WHERE id = 1", "TRUNCATE notes"]

        def has_followed_all():
            if in_sqlite(tmp_path, "SELECT * FROM copy ORDER BY id") != server.run("SELECT * FROM notes ORDER BY id"):
                return False
            return not steps or server.run(steps.pop(0))

        check_query(script, has_followed_all)

    def test_the_editor_finds_types_that_a_query_can_read(self, server, monkeypatch):
        from rainband.topology.secrets import Secrets
        from rainband.ui.editor.previews.previewer import Previewer
        from rainband.ui.editor.records import PreviewOrder

        monkeypatch.setattr("rainband.ui.editor.previews.samples.READ_S", 60.0)
        cases = fill_with_every_type(server)
        text = f"CREATE TABLE every WITH (connector = 'mysql-changes', url = '{server.url}');"
        *_, (_, step) = Previewer(Secrets()).steps(PreviewOrder(text))
        assert (step.error, step.bad, step.count, step.key) == (None, (), len(cases), ("id",))
        types = dict(zip(step.columns, step.types, strict=True))
        assert [types[name] for name in ("INT UNSIGNED", "BIGINT UNSIGNED", "DECIMAL(10,2)", "TIME", "BINARY(4)")] == [
            *("BIGINT", "UBIGINT", "DECIMAL(10,2)", "INTERVAL", "BLOB")
        ]

    def test_json_and_booleans_in_a_query(self, server, tmp_path):
        values = """(1, '5', TRUE), (2, '"5"', FALSE), (3, '{"a": [1]}', NULL)"""
        server.run("CREATE TABLE t (id INT PRIMARY KEY, j JSON, b BOOLEAN)", f"INSERT INTO t VALUES {values}")
        script = f"""CREATE TABLE t (id INT PRIMARY KEY, j JSON, b BOOLEAN)
            WITH (connector = 'mysql-changes', url = '{server.url}');
            CREATE TABLE copy (id INT PRIMARY KEY, kind VARCHAR, b INT)
              WITH (connector = 'sqlite', url = 'sqlite:///{tmp_path}/out.db');
            INSERT INTO copy SELECT id, json_type(j), b::INT FROM t"""
        check_query(script, lambda: len(in_sqlite(tmp_path, "SELECT * FROM copy")) == 3)
        expected = [(1, "UBIGINT", 1), (2, "VARCHAR", 0), (3, "OBJECT", None)]
        assert in_sqlite(tmp_path, "SELECT * FROM copy ORDER BY id") == expected

    def test_a_sink_shows_only_whole_transactions_through_a_kill_and_a_deploy(self, server, tmp_path):
        from rainband.sql import Query

        rows = ", ".join([f"({n}, 100)" for n in range(700)])
        for name in ("cash", "saved"):
            server.run(f"CREATE TABLE {name} (id INT PRIMARY KEY, cents INT)", f"INSERT INTO {name} VALUES {rows}")
        with closing(sqlite3.connect(tmp_path / "out.db")) as database:
            database.executescript("""
                CREATE TABLE total (one INTEGER PRIMARY KEY, cents INTEGER, saved INTEGER);
                CREATE TABLE seen (cents INTEGER, saved INTEGER);
                CREATE TRIGGER i AFTER INSERT ON total BEGIN INSERT INTO seen VALUES (NEW.cents, NEW.saved); END;
                CREATE TRIGGER u AFTER UPDATE ON total BEGIN INSERT INTO seen VALUES (NEW.cents, NEW.saved); END""")
        source = f"connector = 'mysql-changes', url = '{server.url}', batch_rows = 100, batch_s = 0.1"
        script = f"""SET consistency = 'transaction'; SET topology.checkpoint.interval.secs = 0.3;
            CREATE TABLE cash (id INT PRIMARY KEY, cents BIGINT) WITH ({source});
            CREATE TABLE saved (id INT PRIMARY KEY, cents BIGINT) WITH ({source});
            CREATE TABLE total (one INT PRIMARY KEY, cents BIGINT, saved BIGINT)
              WITH (connector = 'sqlite', url = 'sqlite:///{tmp_path}/out.db');
            INSERT INTO total SELECT 1, sum(cents), sum(saved)
              FROM (SELECT cents, 0 AS saved FROM cash UNION ALL SELECT cents, cents FROM saved)"""

        def transfer(dice):
            where = f"id < {dice.choice([1, 1, 1, 2, 150])}"
            return [
                f"UPDATE cash SET cents = cents - 1 WHERE {where}",
                f"UPDATE saved SET cents = cents + 1 WHERE {where}",
            ]

        def seen():
            return in_sqlite(tmp_path, "SELECT * FROM seen ORDER BY rowid")

        def see_more():
            enough = len(seen()) + 3
            running.wait_until(lambda _: len(seen()) >= enough, 200)

        with LocalCluster(processes=True, supervisors=1, slots=1) as cluster:
            with writing(server, transfer, pause_s=0.1):
                running = cluster.submit(topology := Query(script).topology())
                see_more()
                cluster.kill_worker(topology=topology.name)
                see_more()
                running = cluster.submit(Query(script).topology(), replace=True)
                see_more()
            ((saved,),) = server.run("SELECT sum(cents) FROM saved")
            assert running.wait_until(lambda _: seen()[-1][1] == saved, 200).dead_letters == 0
        assert {cents for cents, _ in seen()} == {140_000}
        assert seen() == sorted(seen())


def in_sqlite(folder, query):
    with closing(sqlite3.connect(folder / "out.db")) as database, suppress(sqlite3.OperationalError):  # no table yet
        return database.execute(query).fetchall()
    return []
