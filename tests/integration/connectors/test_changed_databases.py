"""The connectors of databases, when servers and tables change under them or have other zones and formats."""

import shutil
import subprocess
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
import sqlalchemy
from servers.mariadb import MariaDb
from servers.postgres import LogicalPostgres

from kit.connectors import piped, reading, serving, until
from kit.needs import started
from kit.reading import keeping
from kit.sinks import writing
from rainband import UsageError
from rainband.connectors.addresses import POSTGRES, Address, Server
from rainband.connectors.database.source import _digest
from rainband.connectors.postgres import catalog
from rainband.connectors.postgres.unlogged import shape_of, unlogged_changes
from rainband.sinks import SqlSink
from rainband.sources import PostgresChanges, SqlSpout
from rainband.sources.capture.rows import values_of


def run(server, *statements):
    engine = sqlalchemy.create_engine(server.url, poolclass=sqlalchemy.NullPool, isolation_level="AUTOCOMMIT")
    with engine.connect() as connection:
        for statement in statements:
            result = connection.exec_driver_sql(statement)
        return list(map(tuple, result)) if result.returns_rows else None


@pytest.fixture(scope="module")
def server():
    yield from serving(LogicalPostgres)


@pytest.fixture
def db(server, monkeypatch):
    monkeypatch.setattr(catalog, "SLOT_LOOKS", 1000)
    until(lambda: not run(server, "SELECT 1 FROM pg_replication_slots WHERE active"))
    run(server, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
    run(server, "ALTER DATABASE postgres RESET ALL", "DROP SCHEMA public CASCADE; CREATE SCHEMA public")
    run(server, "CREATE TABLE t (id int PRIMARY KEY, note text)")
    return server


@pytest.fixture(scope="module", params=["Europe/Berlin", "America/New_York"])
def mariadb(request):
    """`repeats` is when the second of the two hours with the same local times begins."""
    with closing(started(MariaDb)) as made:
        made.time_zone = request.param
        made.start()
        made.zone = ZoneInfo(request.param)
        made.repeats = datetime(2026, *(10, 25, 1) if "Berlin" in request.param else (11, 1, 6), tzinfo=UTC)
        yield made


def changes_of(db, **how):
    return PostgresChanges("t", url=db.url, outputs=["id", "note"], snapshot=False, **how)


def check_tables(changes):
    changes.reader.check_at = 0
    changes.reader.lag()


def test_a_restored_disk_is_refused_also_when_its_log_has_grown(db):
    with reading(spout := changes_of(db)) as first:
        pass
    db.kill()
    subprocess.run(["cp", "-a", "data", "copy"], cwd=db.directory, check=True)
    db.start()
    run(db, "INSERT INTO t VALUES (1)")
    with reading(spout, first.reader.position[:4]) as second:  # as earlier releases stored it
        assert second.take(1) == [(1, None, "insert")]
    run(db, "INSERT INTO t VALUES (2)")
    with reading(spout, second.reader.position) as third:
        assert third.take(1) == [(2, None, "insert")]
    db.kill()
    shutil.rmtree(f"{db.directory}/data")
    shutil.move(f"{db.directory}/copy", f"{db.directory}/data")
    db.start()
    run(db, "INSERT INTO t VALUES (3)", "CREATE TABLE other AS SELECT generate_series(1, 50000)")
    with pytest.raises(UsageError, match="not the one that was read"), reading(spout, third.reader.position):
        pass


def test_a_failover_continues_only_if_it_has_lost_nothing(db):
    with reading(spout := changes_of(db)) as first:
        run(db, "INSERT INTO t VALUES (1)")
        first.take(1)
    db.kill()
    subprocess.run(["touch", "data/standby.signal"], cwd=db.directory, check=True)
    db.start()
    run(db, "SELECT pg_promote()", "INSERT INTO t VALUES (2)")
    position = first.reader.position
    with reading(spout, position) as second:
        assert second.take(1) == [(2, None, "insert")]
    for other, why in [
        ((second.reader.position[0], *position[1:]), "left the timeline 1"),
        ((*position[:4], ("7", 1, 0), *position[5:]), "another server"),
    ]:
        with pytest.raises(UsageError, match=why), reading(spout, other):
            pass


def test_a_table_that_is_swapped_by_renaming(db):
    with reading(changes_of(db)) as changes:
        run(db, "ALTER TABLE t RENAME TO old; CREATE TABLE t (LIKE old INCLUDING ALL)")
        with pytest.raises(UsageError, match="another table has taken its name"):
            check_tables(changes)


def test_a_table_that_loses_its_key_is_released_to_the_application(db):
    run(db, "INSERT INTO t VALUES (1)", "UPDATE t SET id = 2")
    until(lambda: run(db, "SELECT 1 FROM pg_stat_user_tables WHERE n_tup_upd > 0"))
    with reading(changes_of(db)) as changes:
        run(db, "ALTER TABLE t DROP CONSTRAINT t_pkey")
        with pytest.raises(UsageError, match="has no key"):
            check_tables(changes)
    run(db, "UPDATE t SET id = 3")


def test_partitions_and_a_replaced_key(db):
    run(db, "DROP TABLE t", "CREATE TABLE t (id int NOT NULL, note text) PARTITION BY RANGE (id)")
    run(db, "CREATE UNIQUE INDEX i ON t (id); ALTER TABLE t REPLICA IDENTITY USING INDEX i")
    run(db, "CREATE UNLOGGED TABLE t0 PARTITION OF t DEFAULT; INSERT INTO t VALUES (1, 'a')")
    for why, fix in ("unlogged", "SET LOGGED"), ("lacks the replica identity", "REPLICA IDENTITY FULL"):
        with pytest.raises(UsageError, match=why), reading(changes_of(db)):
            pass
        run(db, "UPDATE t SET note = 'a'", f"ALTER TABLE t0 {fix}")
    with reading(changes_of(db)) as changes:
        run(db, "UPDATE t SET note = 'b'")
        assert changes.take(1) == [(1, "b", "update")]
        run(db, "ALTER TABLE t REPLICA IDENTITY FULL, ADD PRIMARY KEY (id, note)", "UPDATE t SET note = 'c'")
        assert changes.take(2) == [(1, "b", "delete"), (1, "c", "insert")]


def test_a_publication_with_a_filter_and_without_deletes(db):
    run(db, "CREATE PUBLICATION p FOR TABLE t WHERE (id > 0) WITH (publish = 'insert, update')")
    ((large,),) = run(
        db, "INSERT INTO t SELECT -1, string_agg(md5(n::text), '') FROM generate_series(1, 500) n RETURNING note"
    )
    with reading(changes_of(db, publication="p")) as changes:
        run(db, "UPDATE t SET id = 1")
        assert changes.take(1) == [(1, large, "insert")]
    assert "sends no delete or truncate" in str(changes.errors[0])


def test_the_snapshot_has_only_the_rows_that_the_publication_sends(db):
    run(db, "CREATE PUBLICATION five FOR TABLE t WHERE (id = 5)", "INSERT INTO t VALUES (1, 'a'), (5, 'b')")
    with reading(PostgresChanges("t", url=db.url, outputs=["id"], publication="five")) as changes:
        assert changes.take(1) == [(5, "snapshot")]


@dataclass
class Note:
    id: int
    note: str = ""


@dataclass
class RenamedNote:
    id: int
    text: str = ""


def notes_of(db, of=Note, snapshot=False):
    return PostgresChanges("t", url=db.url, of=of, snapshot=snapshot)


def first_position(spout):
    with reading(spout) as changes:
        return changes.reader.position


def check_waiting(changes):
    until(lambda: changes.read() or changes.reader.parser.changes)
    assert changes.read() == []
    assert "no column 'note', because it was renamed to 'text'" in changes.reader.outage_reason


@pytest.mark.parametrize("make", [changes_of, notes_of])
def test_a_rename_waits_until_it_is_undone(db, make):
    run(db, "ALTER TABLE t DROP note", "ALTER TABLE t ADD note text DEFAULT 'filled', ADD other text")
    with reading(make(db)) as changes:
        position = changes.reader.position
        run(db, "INSERT INTO t VALUES (1, 'a')", "ALTER TABLE t RENAME note TO text", "INSERT INTO t VALUES (2, 'b')")
        assert changes.take(1) == [(1, "a", "insert")]
        check_tables(changes)
        check_waiting(changes)
        run(
            db,
            "ALTER TABLE t RENAME text TO body",
            "INSERT INTO t VALUES (3, 'c')",
            "ALTER TABLE t RENAME body TO note",
        )
        check_tables(changes)
        assert changes.take(2) == [(2, "b", "insert"), (3, "c", "insert")]
        assert (changes.reader.outage_reason, changes.count("gaps")) == ("", 0)
    with reading(make(db), position) as changes:  # as if it had been stopped all along
        assert [row[1] for row in changes.take(3)] == ["a", "b", "c"]
        assert not changes.errors


def test_a_rename_while_the_spout_is_stopped_never_gives_a_default(db):
    position = first_position(notes_of(db))
    run(db, "INSERT INTO t VALUES (1, 'a')", "ALTER TABLE t RENAME note TO text", "INSERT INTO t VALUES (2, 'b')")
    with reading(notes_of(db), position) as changes:
        assert changes.take(1) == [(1, "a", "insert")]
        check_waiting(changes)
    with reading(notes_of(db), changes.reader.position) as changes:
        check_waiting(changes)
    with reading(notes_of(db, of=RenamedNote), position) as changes:
        assert changes.take(2) == [(1, "a", "insert"), (2, "b", "insert")]
        assert not changes.errors


def test_a_snapshot_does_not_resume_after_a_rename(db):
    run(db, "INSERT INTO t VALUES (1, 'a')")
    position = first_position(spout := notes_of(db, snapshot=True))
    run(db, "ALTER TABLE t RENAME note TO text")
    with pytest.raises(UsageError, match="renamed to 'text'"), reading(spout, position):
        pass


def test_a_dropped_column_gives_the_default_and_a_notice(db):
    with reading(notes_of(db)) as changes:
        run(db, "ALTER TABLE t DROP note, ADD text text", "INSERT INTO t VALUES (1, 'a')")
        assert changes.take(1) == [(1, "", "insert")]
        for _ in range(2):
            check_tables(changes)
    assert ["column note of t was renamed or dropped" in str(error) for error in changes.errors] == [True]


def test_a_column_that_came_and_went_is_not_taken_for_a_later_one(db):
    position = first_position(notes_of(db))
    run(db, "ALTER TABLE t ADD x text", "INSERT INTO t VALUES (1, 'a', 'x')", "ALTER TABLE t DROP x, ADD text text")
    with reading(notes_of(db, of=RenamedNote), position) as changes:
        assert changes.take(1) == [(1, "", "insert")]


@pytest.mark.parametrize("first_step", ["RENAME note TO former", "DROP note"])
def test_a_column_that_takes_the_name_of_another_is_a_gap(db, first_step):
    run(db, "ALTER TABLE t ADD fresh text")
    with reading(changes_of(db)) as changes:
        position = changes.reader.position
        for step in first_step, "RENAME fresh TO note", "ADD unread int":
            run(db, f"ALTER TABLE t {step}")
            check_tables(changes)
        assert (changes.reader.outage_reason, changes.count("gaps")) == ("", 1)
    with reading(changes_of(db), position) as changes:
        assert ["another column has taken the name note" in str(error) for error in changes.errors] == [True]


def test_a_model_with_a_keyed_sink_is_degraded_by_a_swap_but_not_by_a_wider_type(db):
    run(db, "ALTER TABLE t ADD fresh text")
    spout = notes_of(db)
    with reading(spout, topology=keeping(spout, bolt=SqlSink("copy", url=db.url, key=["id"]))) as changes:
        metrics = changes.source.context.task.metrics
        run(db, "ALTER TABLE t ALTER id TYPE bigint")
        check_tables(changes)
        assert (changes.count("gaps"), metrics.degraded) == (1, "")
        run(db, "ALTER TABLE t DROP note", "ALTER TABLE t RENAME fresh TO note")
        check_tables(changes)
        assert "another column has taken the name note" in metrics.degraded


def connect_directly(db):
    return catalog.connect(Server(Address("the test", POSTGRES, db.url, secret=""), db.url))


def test_changes_that_are_not_in_the_log_are_noticed(db):
    def partition(number):
        return f"CREATE TABLE p{number} PARTITION OF p FOR VALUES IN ({number}); INSERT INTO p VALUES ({number}, 1)"

    run(db, "CREATE TABLE p (id int PRIMARY KEY, n int) PARTITION BY LIST (id)", *map(partition, (1, 2, 3)))
    with connect_directly(db) as connection:
        asking = catalog.Catalog(connection, exact=False)
        table = asking.table("p", needs_key=True)
        for statement, expected in [
            (partition(4), []),
            ("VACUUM FULL p1", []),
            ("ALTER TABLE p ALTER n SET DEFAULT 5, ADD COLUMN unread int DEFAULT 1", []),
            ("ALTER TABLE p DETACH PARTITION p1", ["the partition p1 was detached or dropped"]),
            ("ALTER TABLE p ATTACH PARTITION p1 FOR VALUES IN (1)", ["the partition p1 was attached with rows"]),
            ("TRUNCATE p2", ["the partition p2 was truncated"]),
            ("ALTER TABLE p ALTER n TYPE int USING n + 1", ["ALTER TABLE has filled in or converted the column n"]),
            ("ALTER TABLE p ADD COLUMN m int DEFAULT 1", ["ALTER TABLE has filled in or converted the column m"]),
            ("TRUNCATE p", []),
        ]:
            before = shape_of(asking, table)
            run(db, statement)
            assert list(unlogged_changes(asking, before, shape_of(asking, table), ["id", "n", "m"])) == expected


@pytest.mark.filterwarnings("ignore:Did not recognize type")
def test_a_copy_keeps_intervals_and_arrays(db):
    run(db, "CREATE EXTENSION hstore; CREATE DOMAIN ints AS int[]")
    run(db, "CREATE TABLE a (id int PRIMARY KEY, b interval, c interval, d int[], e jsonb[], f hstore[], g ints[])")
    run(db, """INSERT INTO a VALUES (1, '36 hours', '-30 min', '[0:1]={7,8}', '{"[1]"}', '{"a=>b"}', '{"{1}"}')""")
    run(db, "CREATE TABLE copy (LIKE a)")
    names = ["id", *"bcdefg"]
    for spout in PostgresChanges("a", url=db.url, outputs=names), SqlSpout("TABLE a", url=db.url, outputs=names):
        sink = SqlSink("copy", url=db.url)
        with reading(spout, topology=piped("copy", spout, sink)) as rows, writing(sink) as write:
            assert not write(" ".join(names), [rows.take(1)[0][:7]])
    assert run(db, "SELECT copy::text FROM copy") == 2 * run(db, "SELECT a::text FROM a")
    with reading(spout) as rows:
        assert rows.take(1)[0][1] == timedelta(hours=36)


def test_the_sink_notices_an_altered_column(db):
    noon = datetime(2026, 7, 1, 12, tzinfo=UTC)
    run(db, "ALTER DATABASE postgres SET TimeZone = 'Europe/Berlin'", "ALTER TABLE t ADD at timestamp")
    with writing(SqlSink("t", url=db.url)) as write:
        write("id at", [(1, noon)])
        run(db, "ALTER TABLE t ALTER at TYPE timestamptz USING at AT TIME ZONE 'UTC'")
        write("id at", [(2, noon)])
    assert run(db, "SELECT at FROM t") == [(noon,), (noon,)]


@pytest.mark.parametrize("zone", ["Europe/Berlin", "America/New_York"])
def test_a_query_of_postgres_with_other_formats(db, zone):
    for setting in (
        f"TimeZone = '{zone}'",
        "DateStyle = 'SQL, DMY'",
        "IntervalStyle = iso_8601",
        "extra_float_digits = 0",
    ):
        run(db, f"ALTER DATABASE postgres SET {setting}")
    run(db, "INSERT INTO t VALUES (1), (2)")
    query = (
        "SELECT timestamptz '02/07/2026' + id * interval '1h' AS at, interval '2d' AS b, 0.1::float8 + 0.2 AS c FROM t"
    )
    spout = SqlSpout(query, url=db.url, outputs=["at", "b", "c"], growing="at")
    one = datetime(2026, 7, 2, 1, tzinfo=ZoneInfo(zone))
    with reading(spout, ((one,), _digest((one, timedelta(2), 0.3)))) as rows:  # as earlier releases stored it
        assert repr(rows.read()) == repr([(one.astimezone(UTC) + timedelta(hours=1), timedelta(2), 0.1 + 0.2)])


@pytest.mark.parametrize("count", [1, 9])
def test_ids_that_begin_again_are_reported_but_a_delete_is_not(db, count):
    run(db, "INSERT INTO t SELECT generate_series(1, 5), 'old'")
    with reading(SqlSpout("TABLE t", url=db.url, outputs=["id"], growing="id", poll_s=0)) as rows:
        rows.take(5)
        run(db, "DELETE FROM t WHERE id = 5")
        assert (rows.read(), rows.errors) == ([], [])
        run(db, f"TRUNCATE t; INSERT INTO t SELECT generate_series(1, {count}), 'new'")
        rows.read()
        rows.read()
    assert ["--drop-state rows" in str(error) for error in rows.errors] == [True]


def test_timestamps_of_mariadb_when_summer_time_ends(mariadb):
    rows = [(n, mariadb.repeats + timedelta(minutes=at)) for n, at in enumerate([-200, -30, -10, 10, 30, 70])]
    values = ", ".join([f"({n}, '{at:%Y-%m-%d %H:%M}')" for n, at in rows])
    run(
        mariadb,
        "CREATE TABLE t (id int, at TIMESTAMP, KEY (at))",
        "SET time_zone = '+00:00'",
        f"INSERT t VALUES {values}",
    )
    how = {"url": mariadb.url, "outputs": ["id", "at"]}
    spout, position = SqlSpout("SELECT * FROM t", growing="at", **how), None
    for number, at in rows:
        with reading(spout, position) as found:
            assert found.read(1) == [(number, at)]
        position, local = found.reader.position, at.astimezone(mariadb.zone).replace(tzinfo=None, fold=0)
        with reading(spout, ((local,), _digest((number, local)))) as found:  # as earlier releases stored it
            assert (found.read(), found.errors) == (rows[number + 1 :], [])
    assert len(position[2]) == 2
    table = sqlalchemy.table("t", sqlalchemy.column("id"), sqlalchemy.column("at"))
    text = "SELECT *, 1 AS a, 2 AS a FROM t ORDER BY id DESC"
    for query in text, f"{text} LIMIT 9", table.select().order_by(table.c.id.desc()):
        with reading(SqlSpout(query, **how)) as found:
            assert (found.read(), found.errors) == (rows[::-1], [])
    with reading(SqlSpout("SELECT id, at FROM t WHERE now() <> utc_timestamp()", **how)) as found:
        assert sorted(found.read()) == rows


def test_values_that_mariadb_would_change(mariadb):
    columns = "id int, at TIMESTAMP NOT NULL, size ENUM('s', 'l'), tags SET('a', 'b'), built YEAR, paid BIT(1)"
    run(mariadb, f"CREATE TABLE v ({columns})")
    good = [0, mariadb.repeats, "s", ["a"], 1999, b"\1"]
    bad = [[at, *good[1:at], value, *good[at + 1 :]] for at, value in enumerate([None, 2, 3, 69], 1)]
    with writing(SqlSink("v", url=mariadb.url)) as write:
        assert list(write("id at size tags built paid", [good, *bad])) == [1, 2, 3, 4]
    assert run(mariadb, "SELECT size, tags, built, paid FROM v") == [("s", "a", 1999, b"\1")]


def test_a_float_of_mariadb_is_reported(mariadb):
    with reading(SqlSpout("SELECT CAST(1.2345678 AS FLOAT) AS x", url=mariadb.url, outputs=["x"])) as rows:
        assert rows.take(1) == [(1.23457,)]
    assert "six digits of the FLOAT column x" in str(rows.errors[0])


def test_json_that_a_copy_would_change_is_reported(db):
    run(db, "CREATE TABLE docs (id int PRIMARY KEY, a jsonb, b json, c jsonb)")
    with connect_directly(db) as connection:
        asking, reported = catalog.Catalog(connection, exact=True), []
        asking.report_json = lambda table, column: reported.append(column)
        table = asking.table("docs", needs_key=True)
        cells = [b"1", b"null", b'{"n": 0.12345678901234567890}', b'{"n": null, "m": 12345678901234567890}']
        values_of(asking.relation(table, table.types), cells)
    assert reported == ["a", "b"]
