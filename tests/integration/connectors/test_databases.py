"""PostgresChanges and SqlSpout against PostgreSQL."""

import os
import sys
from pathlib import Path
from random import Random

import psycopg
import pytest
from msgspec import UNSET
from pydantic import AliasPath, BaseModel, Field, model_validator
from servers import free_port
from servers.daemon import PASSWORD
from servers.postgres import LogicalPostgres

from kit import snapshots, waiting
from kit.chaos import Arena, wait
from kit.connectors import check_failing, check_query, one_more, piped, read_bounded, reading, serving, survive, until
from kit.notes import Note, notes
from kit.sinks import writing
from rainband import LocalCluster, Sink, TopologyBuilder, UsageError
from rainband.cli.main import run
from rainband.connectors.postgres import catalog
from rainband.connectors.postgres.reader import UNSTORED_LOOKS, ChangeReader
from rainband.connectors.postgres.spout import ChangeSource
from rainband.sinks import MqttSink, SqlSink
from rainband.sources import FileSpout, PostgresChanges, SqlSpout
from rainband.sql import Query
from rainband.streams import StreamBuilder
from rainband.testing import check_source

LARGE = Random(1).randbytes(20_000).hex()
SAMPLES = {
    "smallint": ["-7"], "bigint": ["9223372036854775807"], "real": ["0.1", "NaN"], "float8": ["1e-300", "-Infinity"],
    "numeric": ["1.100000000000000000000001", "NaN"], "bool": ["t", "f"], "char(3)": ["a"], "text": ["", "NULL\n\\ü"],
    "bytea": ["\\x00ff", ""], "uuid": ["a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"], "date": ["2026-03-04", "infinity"],
    "timestamp": ["2026-03-04 10:00:00.000001", "0044-03-15 BC"], "timestamptz": ["2026-03-04 10:00+05", "-infinity"],
    "time": ["10:00:01.5"], "timetz": ["10:00+02"], "interval": ["3 days 1.5 seconds", "1 year 2 months"],
    "jsonb": ['{"a": [1, 2.5, null]}', '"text"'], "int[]": ["{{1,2},{3,NULL}}", "{}"], "text[]": ['{"a,b","NULL"}'],
    "inet": ["10.0.0.1/8"], "int4range": ["[1,5)"], "mood": ["glad"], "mood[]": ["{glad}"], "positive": ["3"],
    "money": ["1234.50"], "bit(3)": ["101"], "tsvector": ["a b"], "point": ["(1,2)"],
    "float4": ["114.024994", "1e-45"], "point[]": ['{"(1,2)",NULL}'], "pair[]": ['{"(1,a)"}'],
}  # fmt: skip


class Database(LogicalPostgres):
    def run(self, statement, *parameters):
        with psycopg.connect(self.url, autocommit=True, sslmode="disable") as connection:
            cursor = connection.execute(statement, parameters or None)
            return cursor.fetchall() if cursor.description else None

    def configure(self, setting):
        self.run(f"ALTER SYSTEM SET {setting}")
        self.run("SELECT pg_reload_conf()")

    def add(self, rows):
        self.run("INSERT INTO notes SELECT unnest(%s::int[]), unnest(%s::text[])", *map(list, zip(*rows, strict=True)))

    def await_release(self):
        """A slot is busy for a moment after its reader has closed."""
        until(lambda: not self.run("SELECT 1 FROM pg_replication_slots WHERE active"))

    def slot(self):
        return self.run("SELECT confirmed_flush_lsn - '0/0' FROM pg_replication_slots WHERE NOT temporary")[0][0]


@pytest.fixture(scope="module")
def server():
    yield from serving(Database)


@pytest.fixture
def db(server, monkeypatch):
    monkeypatch.setattr(catalog, "SLOT_LOOKS", 1000)  # without the engine, nobody would try again
    server.await_release()
    server.run("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
    server.run("DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT USAGE ON SCHEMA public TO public")
    server.run("CREATE TABLE notes (id int PRIMARY KEY, text text); CREATE TABLE copy (id int, text text, op text)")
    return server


def test_conformance_over_tls_with_few_rights(db):
    db.add([*notes(0, 30), (30, None)])
    db.run(f"CREATE USER reader REPLICATION PASSWORD '{PASSWORD}'; GRANT SELECT ON notes TO reader")
    db.run('CREATE PUBLICATION "Our notes" FOR TABLE notes')
    secrets = {"db": db.url.replace("rainband", "reader:s3cret%40%2F") + f"?sslmode=verify-full&sslrootcert={db.cert}"}
    changes = PostgresChanges("public.notes", secret="db", of=Note, publication="Our notes")
    copied = [(*row, "snapshot") for row in notes(0, 30)]
    check_source(changes, copied, bad=1, secrets=secrets, add_row=one_more(db.add, "insert"))
    db.run("DELETE FROM notes WHERE id > 30")
    query = "SELECT id::int8, text, date '2026-01-01' + id / 10 AS day FROM notes WHERE 'a :b' LIKE '%:b' ORDER BY id;"
    for growing in ((), "day"):
        check_source(SqlSpout(query, secret="db", of=Note, growing=growing), notes(0, 30), bad=1, secrets=secrets)


def test_a_lookup_waits_for_the_snapshot_and_follows_updates_and_deletes(db, tmp_path):
    db.add(notes(0, 3000))
    (asked := tmp_path / "asked.jsonl").write_text('{"id": 2999}\n')
    builder = StreamBuilder("lookup")
    changes = PostgresChanges("notes", url=db.url, of=Note)
    changes.idle_s = 3600  # so only its lag can say that it has caught up
    table = builder.source(changes, name="notes").key_by("id")
    joined = builder.source(FileSpout(asked, outputs=["id"], follow=True)).key_by("id").latest_join(table)
    joined.map(lambda pair: pair.right and pair.right.text).to("written", waiting.Written())
    waiting.WRITTEN.clear()
    with LocalCluster() as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_until(lambda _: waiting.written(), 60)
        db.run("UPDATE notes SET text = 'new' WHERE id = 1; DELETE FROM notes WHERE id = 2")
        running.wait_until(lambda now: now.components["notes"].acked == 3002, 60)
        with asked.open("a") as file:
            file.write('{"id": 1}\n{"id": 2}\n')
        running.wait_until(lambda _: len(waiting.written()) == 3, 60)
    assert waiting.written() == [(notes(2999, 3000)[0][1],), ("new",), (None,)]


@pytest.mark.parametrize("is_sql", [False, True], ids=["stream", "sql"])
def test_an_interrupted_snapshot_holds_the_watermark(db, is_sql, tmp_path):
    db.run("CREATE TABLE visits (id int PRIMARY KEY, seen timestamptz)")
    columns = map(list, zip(*snapshots.VISITS, strict=True))
    db.run("INSERT INTO visits SELECT unnest(%s::int[]), unnest(%s::timestamptz[])", *columns)
    if is_sql:
        topology = snapshots.count_in_sql(f"connector = 'postgres-changes', url = '{db.url}'")
    else:
        topology = snapshots.count_in_stream(PostgresChanges("visits", url=db.url, outputs=["seen"], event_time="seen"))
    snapshots.check_interrupted_snapshot(
        topology, ChangeReader, lambda *visit: db.run("INSERT INTO visits VALUES (%s, %s)", *visit), tmp_path
    )


def test_a_bounded_run_reads_the_present_rows_without_a_slot(db):
    db.add(notes(0, 50))
    changes = PostgresChanges("notes", url=db.url, of=Note)
    assert read_bounded(changes, lambda: db.add(notes(50, 60))) == [(*row, "snapshot") for row in notes(0, 50)]
    assert db.run("SELECT 1 FROM pg_replication_slots") == []
    assert db.run("SELECT 1 FROM pg_publication_tables") == []
    query = SqlSpout("TABLE notes", url=db.url, of=Note, growing="id")
    assert read_bounded(query, lambda: db.add(notes(60, 70))) == notes(0, 60)


@pytest.mark.parametrize("kind", ["changes", "query"])
def test_each_row_once_although_worker_and_server_die(db, cluster, kind):
    changes = PostgresChanges("notes", url=db.url, of=Note)
    spout = changes if kind == "changes" else SqlSpout("TABLE notes", url=db.url, of=Note, growing="id", poll_s=0.05)
    topology = piped(kind, spout, SqlSink("copy", url=db.url))
    rows = survive(cluster, db, topology, db.add, lambda: db.run("SELECT id, text FROM copy ORDER BY id"))
    assert rows == notes(0, len(rows))


def test_a_snapshot_that_is_interrupted_while_its_tables_change(db):
    """Each row must be inserted once, and updated or deleted only while it exists."""
    db.run('CREATE TABLE a (k text COLLATE "und-x-icu", n int, v int, PRIMARY KEY (k, n)) PARTITION BY HASH (n)')
    db.run("CREATE TABLE a0 PARTITION OF a FOR VALUES WITH (modulus 1, remainder 0)")
    db.run("INSERT INTO a SELECT (ARRAY['a', 'B', 'c''%'])[n % 3 + 1], n, 0 FROM generate_series(1, 40) n")
    db.run('CREATE TABLE "B" (LIKE a INCLUDING ALL); INSERT INTO "B" TABLE a')
    spout = PostgresChanges(["a", "B"], url=db.url, outputs=["v", "k", "n"], metadata=["table"])
    dice, position, mirror = Random(3), None, {}

    def apply(rows):
        for value, text, number, op, table in rows:
            assert (mirror.pop((table, text, number), None) is None) == (op in ("snapshot", "insert"))
            if op != "delete":
                mirror[table, text, number] = value

    for turn in range(1, 17):
        with reading(spout, position) as changes:
            for table in ("a", '"B"'):
                db.run(f"""
                    UPDATE {table} SET v = v + 1 WHERE n % 17 = {dice.randrange(17)};
                    UPDATE {table} SET k = '{dice.choice("AbC")}' WHERE n % 19 = {dice.randrange(19)};
                    DELETE FROM {table} WHERE n = {dice.randrange(40)};
                    INSERT INTO {table} VALUES ('{dice.choice("AbC")}', {40 + turn}, 0)""")
            apply(changes.take(dice.choice([1, 3, 16, 19])))
            changes.reader.commit(position := changes.reader.position)
    wanted = {row[:3]: row[3] for row in db.run("""SELECT 'a', * FROM a UNION SELECT 'B', * FROM "B" """)}
    with reading(spout, position) as changes:
        until(lambda: apply(changes.read()) or mirror == wanted)


@pytest.mark.filterwarnings("ignore:Did not recognize type")
def test_a_mirror_equals_its_table(db):
    names = [f"c{number}" for number in range(len(SAMPLES))]
    db.run(f"""
        CREATE TYPE mood AS ENUM ('glad'); CREATE DOMAIN positive AS int CHECK (VALUE > 0);
        CREATE TYPE pair AS (n int, t text);
        CREATE TABLE items (id int PRIMARY KEY, large text NOT NULL, {", ".join(map("{} {}".format, names, SAMPLES))});
        CREATE TABLE mirror (LIKE items INCLUDING ALL); ALTER TABLE mirror ALTER id ADD GENERATED ALWAYS AS IDENTITY""")

    def fill(first):
        for at in range(3):
            values = [[*samples, None, None][at] for samples in SAMPLES.values()]
            db.run(f"INSERT INTO items VALUES (%s, %s{', %s' * len(names)})", first + at, LARGE, *values)

    def is_equal():
        assert not running.errors()
        first, second = (db.run(f"SELECT t::text FROM {table} t ORDER BY id") for table in ("items", "mirror"))
        return first == second

    fill(0)
    spout = PostgresChanges("items", url=db.url, outputs=["id", "large", *names])
    query = SqlSpout("TABLE items ORDER BY id", url=f"{db.url}?options=-cTimeZone%3DUTC", outputs=spout.outputs[:-1])
    with reading(spout) as changes, reading(query) as rows:
        assert [[*map(str, row[:-1])] for row in changes.take(3)] == [[*map(str, row)] for row in rows.take(3)]
    sink = SqlSink("mirror", url=db.url, key=["id"], delete_if={"op": "delete"}, truncate_if={"op": "truncate"})
    with LocalCluster() as cluster:
        running = cluster.submit(piped("mirror", spout, sink))
        until(is_equal)
        fill(10)
        for statements in (
            "UPDATE items SET c0 = 1",
            "UPDATE items SET id = id + 100 WHERE id < 2; DELETE FROM items WHERE id = 10",
            "ALTER TABLE items REPLICA IDENTITY FULL; UPDATE items SET id = id + 1000; UPDATE items SET id = -id",
            "UPDATE items SET c0 = 2; TRUNCATE items; INSERT INTO items VALUES (5, 'last')",
        ):
            db.run(statements)
            until(is_equal)


@pytest.mark.parametrize(("fetch", "unchanged"), [(False, UNSET), (True, LARGE)], ids=["unset", "fetched"])
def test_what_each_change_has(db, fetch, unchanged):
    db.add([(1, LARGE), (2, "b")])
    spout = PostgresChanges("notes", url=db.url, of=Note, snapshot=False, fetch_unchanged=fetch, metadata=["before"])
    with reading(spout) as changes:
        db.run("DELETE FROM notes WHERE id = 2; ALTER TABLE notes ADD more int; UPDATE notes SET more = 1")
        assert changes.take(2) == [(2, None, "delete", None), (1, unchanged, "update", None)]
        db.run("ALTER TABLE notes REPLICA IDENTITY FULL; UPDATE notes SET more = 2; TRUNCATE notes")
        before = {"id": 1, "text": LARGE, "more": 1}
        assert changes.take(2) == [(1, LARGE, "update", before), (None, None, "truncate", None)]


class Measured(BaseModel):
    id: int
    size: int = 0

    @model_validator(mode="before")
    @classmethod
    def measure(cls, record):
        return record | {"size": len(record.get("text", ""))}


class Nested(BaseModel):
    id: int
    text: str
    size: int = Field(0, validation_alias=AliasPath("details", "size"))


def mirrored(spout):
    return reading(spout, topology=piped("mirror", spout, SqlSink("copy", secret="s", key=["id"])))


@pytest.mark.parametrize(("model", "values"), [(Measured, [len(LARGE)]), (Nested, [LARGE, 2])])
def test_a_model_that_computes_fields_gets_large_values(db, model, values):
    db.add([(1, LARGE)])
    db.run("ALTER TABLE notes ADD details jsonb")
    with mirrored(PostgresChanges("notes", url=db.url, of=model, snapshot=False)) as changes:
        db.run("UPDATE notes SET details = jsonb_build_object('size', 2)")
        assert changes.take(1) == [(1, *values, "update")]
        assert changes.errors == []


def test_a_large_value_that_a_validator_can_no_longer_get_is_reported_once(db):
    db.add([(1, LARGE)])
    with mirrored(PostgresChanges("notes", url=db.url, of=Measured, snapshot=False)) as changes:
        db.run("UPDATE notes SET id = 1; UPDATE notes SET id = 1; DELETE FROM notes")
        assert changes.take(3) == [(1, 0, "update"), (1, 0, "update"), (1, None, "delete")]
        assert ["without its large column text" in str(error) for error in changes.errors] == [True]


def test_a_key_that_only_a_validator_could_find_is_reported(db):
    db.run("ALTER TABLE notes RENAME id TO number")
    with mirrored(PostgresChanges("notes", url=db.url, of=Measured, snapshot=False)) as changes:
        assert ["no field for the key column number" in str(error) for error in changes.errors] == [True]


@pytest.mark.parametrize("sink", [SqlSink("copy", secret="s"), MqttSink("{table}", secret="s", retain=True)])
def test_a_sink_of_whole_rows_gets_large_values_also_of_a_new_column(db, sink):
    spout = PostgresChanges("notes", url=db.url, snapshot=False)
    with reading(spout, topology=piped("log", spout, sink)) as changes:
        db.run(f"ALTER TABLE notes ADD more text; INSERT INTO notes VALUES (1, '{LARGE}', '{LARGE}')")
        db.run("UPDATE notes SET id = 1; UPDATE notes SET text = NULL")
        rows = [(row["text"], row["more"]) for _, row, _ in changes.take(3)]
    assert rows == [(LARGE, LARGE), (UNSET, LARGE), (None, LARGE)]


@pytest.mark.parametrize("name", ["Our Notes", "public.Our Notes", 'PUBLIC."Our Notes"'])
def test_spellings_of_a_table(db, name):
    db.add([(1, "a")])
    db.run('ALTER TABLE notes RENAME TO "Our Notes"')
    with reading(PostgresChanges(name, url=db.url, of=Note)) as changes:
        assert changes.take(1) == [(1, "a", "snapshot")]


def test_a_wait_without_a_snapshot_needs_a_slot_that_exists(db, monkeypatch):
    def build():
        builder = StreamBuilder("waits")
        history = builder.source([{"id": 1}], name="history")
        spout = PostgresChanges("notes", url=db.url, outputs=["id"], snapshot=False, slot="kept")
        live = builder.source(spout, name="live", after="history")
        history.merge(live).key_by("id").count(name="count")
        return builder.create_topology()

    def is_refused(running):
        return any("the slot kept does not exist" in error.error for error in running.errors())

    with LocalCluster() as cluster:
        running = cluster.submit(build())
        until(lambda: is_refused(running))
        assert running.statistics().components["count"].executed == 0  # before the history is read
    with monkeypatch.context() as patch, LocalCluster() as cluster:
        patch.setattr(ChangeSource, "_check_slot_before_wait", lambda source: None)  # as if the server was down then
        running = cluster.submit(build())
        until(lambda: is_refused(running))
    assert db.run("SELECT slot_name FROM pg_replication_slots") == []

    db.run("CREATE PUBLICATION kept FOR TABLE notes")
    db.run("SELECT pg_create_logical_replication_slot('kept', 'pgoutput')")
    db.add([(2, "b")])
    with LocalCluster() as cluster:
        running = cluster.submit(build())
        until(lambda: running.state("count", 2) == {"value": 1})


def test_a_slot_that_is_older_than_its_publication(db):
    db.run("SELECT pg_create_logical_replication_slot('older', 'pgoutput')")
    db.add([(1, "a")])
    spout = PostgresChanges("notes", url=db.url, snapshot=False, slot="older")
    with reading(spout) as changes:
        if int(db.run("SHOW server_version_num")[0][0]) >= 180000:
            db.add([(2, "b")])
            assert changes.take(1) == [("notes", {"id": 2, "text": "b"}, "insert")]
        else:
            with pytest.raises(ConnectionError, match="made after it"):
                changes.take(1)
    assert changes.count("gaps") == 1
    assert "did not exist for a time" in str(changes.errors[0])


def test_a_schema_that_is_published_again_is_a_gap(db):
    db.run("CREATE PUBLICATION schema FOR TABLES IN SCHEMA public")
    with reading(spout := PostgresChanges("notes", url=db.url, snapshot=False, publication="schema")) as first:
        db.run("ALTER PUBLICATION schema DROP TABLES IN SCHEMA public")
    db.run("ALTER PUBLICATION schema ADD TABLES IN SCHEMA public")
    with reading(spout, first.reader.position) as second:
        assert "was published again" in str(second.errors[0])
    db.run("DROP PUBLICATION schema")


def test_a_table_that_stays_published_by_its_schema_or_its_own_entry_has_no_gap(db):
    db.run("CREATE PUBLICATION schema FOR TABLES IN SCHEMA public")
    spout, position = PostgresChanges("notes", url=db.url, snapshot=False, publication="schema"), None
    for step in "ADD TABLE notes", "DROP TABLES IN SCHEMA public", "ADD TABLES IN SCHEMA public", "DROP TABLE notes":
        with reading(spout, position) as changes:
            db.run(f"ALTER PUBLICATION schema {step}")
        assert not changes.errors
        position = changes.reader.position
    with reading(spout, position) as changes:
        assert not changes.errors
    db.run("DROP PUBLICATION schema")


def test_the_primary_key_gets_another_column(db):
    db.add([(1, "a")])
    with reading(PostgresChanges("notes", url=db.url, of=Note, snapshot=False)) as changes:
        db.run("ALTER TABLE notes DROP CONSTRAINT notes_pkey, ADD PRIMARY KEY (id, text); UPDATE notes SET text = 'b'")
        assert changes.take(2) == [(1, "a", "delete"), (1, "b", "insert")]


def test_a_database_without_an_encoding(db):
    db.run("CREATE DATABASE bare ENCODING 'SQL_ASCII' TEMPLATE template0")
    url = db.url.removesuffix("postgres") + "bare"
    with writing(SqlSink("notes", url=url)) as write:
        assert not write("id text", [(1, "Köln")])
    with reading(SqlSpout("TABLE notes", url=url, outputs=["id", "text"])) as rows:
        assert rows.take(1) == [(1, "Köln")]


def test_a_url_for_a_driver_that_is_not_installed(db, monkeypatch):
    monkeypatch.setitem(sys.modules, "psycopg2", None)
    db.add([(1, "a")])
    with reading(SqlSpout("TABLE notes", url=db.url.replace("://", "+psycopg2://"), of=Note)) as rows:
        assert rows.take(1) == [(1, "a")]


def test_a_large_query_continues_at_its_row(db):
    db.run("INSERT INTO copy SELECT generate_series(1, 20000), repeat('x', 300)")  # over a quarter of shared_buffers
    spout = SqlSpout("SELECT id FROM copy", url=db.url, outputs=["id"])
    with reading(spout) as first:
        first.take(5000)
    with reading(spout, first.reader.position) as second:
        assert (second.take(1), second.errors) == ([(5001,)], [])


def test_without_state_the_slot_follows_later_and_an_older_position_is_refused(db):
    builder, spout = TopologyBuilder("plain"), PostgresChanges("notes", url=db.url, of=Note, snapshot=False)
    builder.set_spout("rows", spout)
    plain = builder.create_topology()
    with reading(spout, topology=plain) as changes:
        reader, old = changes.reader, changes.reader.position
        db.add([(1, "a")])
        changes.take(1)
        reader.commit(reader.position)
        for _ in range(UNSTORED_LOOKS):
            reader.lag()
        assert db.slot() == old[0]
        reader.lag()
        until(lambda: db.slot() == reader.position[0])
    with pytest.raises(UsageError, match="is behind the slot"), reading(spout, old, topology=plain):
        pass
    with reading(spout, (*old[:3], "another host"), topology=plain) as changes:
        assert "is behind the slot" in str(changes.errors[0])


def test_a_slot_that_has_lost_its_log_is_replaced_only_to_start_over(db):
    def is_lost():
        db.run("INSERT INTO copy VALUES (1); SELECT pg_switch_wal(); CHECKPOINT")
        return db.run("SELECT 1 FROM pg_replication_slots WHERE wal_status = 'lost'")

    with reading(spout := PostgresChanges("notes", url=db.url, of=Note)) as first:
        db.add([(1, "a")])
    db.configure("max_slot_wal_keep_size = 0")
    until(is_lost)
    db.configure("max_slot_wal_keep_size = DEFAULT")
    with pytest.raises(UsageError, match="has lost its log"), reading(spout, first.reader.position):
        pass
    with reading(spout) as second:
        assert second.take(1) == [(1, "a", "snapshot")]


class Gated(Sink):
    is_down = True

    def write(self, tups, batch):
        if Gated.is_down:
            raise ConnectionError("the ledger is restarting")


def test_the_slot_waits_for_a_sink_that_is_down_and_health_says_so(db, monkeypatch):
    def holds_log():
        return any(finding.kind == "held_log" for finding in running.statistics().health.findings)

    builder = TopologyBuilder("mirror")
    builder.set_spout("notes", PostgresChanges("notes", url=db.url, snapshot=False))
    builder.set_bolt("ledger", Gated()).shuffle_grouping("notes")
    with LocalCluster() as cluster:
        running = cluster.submit(builder.create_topology())
        until(lambda: "slot_bytes" in running.statistics().components["notes"].gauges)
        db.add([(1, "a")])
        ((end,),) = db.run("SELECT pg_current_wal_flush_lsn() - '0/0'")
        until(holds_log)
        assert db.slot() < end
        monkeypatch.setattr(Gated, "is_down", False)
        until(lambda: db.slot() >= end and not holds_log())


def test_the_slot_follows_commits_only_and_an_older_position_is_refused(db):
    spout = PostgresChanges("notes", url=db.url)
    with reading(spout) as changes:
        reader, slot, old = changes.reader, db.slot(), changes.reader.position
        db.add([(1, "a")])
        assert changes.take(1) == [("notes", {"id": 1, "text": "a"}, "insert")]
        db.run("INSERT INTO copy SELECT generate_series(1, 1000)")  # which is not published
        ((end,),) = db.run("SELECT pg_current_wal_flush_lsn() - '0/0'")
        until(lambda: not changes.read() and not reader.lag() and reader.position[0] >= end)
        assert db.slot() == slot
        reader.commit(reader.position)
        until(lambda: db.slot() >= end)
    db.await_release()
    for statement, position, why in [
        ("SELECT", old, "is behind the slot rainband_reading_rows"),
        ("DROP TABLE notes; CREATE TABLE notes (id int PRIMARY KEY)", reader.position, "notes was recreated"),
        ("SELECT pg_drop_replication_slot('rainband_reading_rows')", reader.position, "slot .* is missing"),
    ]:
        db.run(statement)
        with pytest.raises(UsageError, match=why), reading(spout, position):
            pass


@pytest.mark.skipif(not os.environ.get("RAINBAND_LONG"), reason="starts a cluster; set RAINBAND_LONG=1")
def test_a_restore_fails_until_it_starts_over_with_a_new_snapshot(db, tmp_path, capsys):
    def rainband(command, *words):
        assert run([command, "--nimbus", arena.address, *map(str, words)]) == 0

    def wait_copied(*ids):
        wait(lambda: db.run("SELECT id FROM copy ORDER BY id") == [(one,) for one in ids], 90)

    db.add([(1, "a")])
    with Arena(tmp_path / "cluster", slots=1) as arena:
        rainband("submit", Path(__file__).parents[1] / "project" / "mirror.py", "--", db.url)
        wait_copied(1)
        rainband("backup", tmp_path / "backup")
        saved = db.run("SELECT pg_current_wal_lsn() - '0/0'")[0][0]
        db.add([(2, "b")])
        wait(lambda: db.slot() > saved, 90)
        rainband("kill", "mirror", "--yes", "--drop-state", "-w", 0)
        rainband("restore", tmp_path / "backup")
        assert "`notes` of mirror needs a new snapshot" in capsys.readouterr().err
        running = arena.client.topology("mirror")
        wait(lambda: (health := running.statistics().health).verdict == "failing" and "were lost" in str(health), 90)
        rainband("kill", "mirror", "--yes", "--drop-state", "-w", 0)
        db.run("TRUNCATE copy")
        rainband("restore", tmp_path / "backup", "--start-over", "mirror")
        wait_copied(1, 2)


def test_mistakes(db):
    nowhere, stranger = f"postgresql://127.0.0.1:{free_port()}/a", db.url.replace("rainband", "nobody:s3cret")
    db.run("""
        CREATE TABLE a (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE PUBLICATION leaves;
        CREATE TABLE b (id int) PARTITION BY LIST (id); CREATE TABLE b0 PARTITION OF b DEFAULT;
        ALTER TABLE b REPLICA IDENTITY FULL;
        CREATE TABLE c (id int PRIMARY KEY, text text GENERATED ALWAYS AS ('a') STORED);
        CREATE TABLE d (n int, id int GENERATED ALWAYS AS (n) STORED PRIMARY KEY);
        CREATE TABLE e (id int PRIMARY KEY); CREATE TABLE e0 () INHERITS (e)""")
    check_failing(
        (PostgresChanges("c", url=db.url, of=Note), "the column text of c is generated"),
        (PostgresChanges("d", url=db.url), "has the generated column id"),
        (PostgresChanges("e", url=db.url), "are in e0, which inherits from it"),
        (PostgresChanges("a typo", url=db.url), "there is no table a typo in the database postgres"),
        (PostgresChanges("a", url=db.url, publication="leaves"), "partitions under their own names"),
        (PostgresChanges("b", url=db.url, snapshot=False), "ALTER TABLE b0 REPLICA IDENTITY FULL"),
        (PostgresChanges("notes", url=nowhere), "Connection refused"),
        (PostgresChanges("notes", url=stranger), "password authentication failed"),
        (PostgresChanges("typo", url=db.url.replace("@", f"@127.0.0.1:{free_port()},")), "there is no table typo"),
        (PostgresChanges("notes", url=db.url, outputs=["txt"]), "notes has no column 'txt'"),
        (PostgresChanges("copy", url=db.url), "copy has no key"),
        (SqlSpout("TABLE notes", url=nowhere, of=Note), "Connection refused"),
        (SqlSpout("TABLE notes", url=stranger, of=Note), "password authentication failed"),
        (SqlSpout("TABLE typo", url=db.url, of=Note), 'relation "typo" does not exist'),
        (SqlSpout("TABLE notes", url=db.url, of=Note, growing="typo"), "typo does not exist"),
    )
    assert db.run("SELECT slot_name FROM pg_replication_slots UNION SELECT pubname FROM pg_publication_tables") == []


def test_in_sql_a_large_value_that_is_gone_is_a_dead_letter(db):
    spout = PostgresChanges("notes", url=db.url, snapshot=False, slot="gone")
    with reading(spout):
        db.run(f"INSERT INTO notes VALUES (1, '{LARGE}'); UPDATE notes SET id = 1; DELETE FROM notes")
    how = f"connector = 'postgres-changes', url = '{db.url}', snapshot = false, slot = 'gone', batch_s = 0.1"
    query = Query(f"CREATE TABLE notes (op TEXT, text TEXT) WITH ({how}); SELECT length(text) FROM notes")
    with LocalCluster() as cluster:
        running = cluster.submit(query.topology())
        until(lambda: running.statistics().dead_letters)
        (letter,) = until(lambda: running.dead_letters().letters)
    assert "set REPLICA IDENTITY FULL" in letter.error


def test_in_sql_changes_without_key_and_op_do_not_pass_for_new_rows(db):
    with reading(PostgresChanges("notes", url=db.url, snapshot=False, slot="blind")):
        db.run("INSERT INTO notes VALUES (1, 'a'); UPDATE notes SET text = 'b'; DELETE FROM notes; TRUNCATE notes")
    how = f"connector = 'postgres-changes', url = '{db.url}', snapshot = false, slot = 'blind', batch_s = 0.1"
    query = Query(f"CREATE TABLE notes (id INT, text TEXT) WITH ({how}); SELECT * FROM notes")
    with LocalCluster(record=True, check_values=False) as cluster:
        running = cluster.submit(query.topology())
        until(lambda: len(running.dead_letters().letters) == 2 and running.emitted("result-rows"))
        assert running.emitted("result-rows") == [(1, "a"), (1, "b")]
        assert "an update was counted as an extra row" in until(
            lambda: running.statistics().components["notes"].degraded
        )
        assert "neither a PRIMARY KEY nor the column op" in running.dead_letters().letters[0].error
        assert running.replay_dead_letters(force=True).left == 2


@pytest.mark.parametrize(
    "how",
    [
        "connector = 'postgres-changes', slot = 'rounded'",
        "connector = 'sql', query = 'TABLE prices'",
        "connector = 'postgres'",
        "connector = 'postgres', cache_s = 60",
    ],
)
def test_in_sql_a_numeric_that_its_type_rounds_is_a_finding(db, how):
    db.run("DROP TABLE IF EXISTS prices; CREATE TABLE prices (id int PRIMARY KEY, fits numeric, price numeric)")
    db.run("INSERT INTO prices VALUES (1, 1.50000000000000, 1.5), (2, 2.5, 0.1234567891)")
    tables = f"""
        CREATE TABLE prices (id INT, fits DECIMAL(38,9), price DECIMAL(38,9)) WITH ({how}, url = '{db.url}');
        CREATE TABLE ids (id INT) WITH (connector = 'sql', url = '{db.url}', query = 'SELECT 2 AS id');"""
    joined = " JOIN prices USING (id)" if "'postgres'" in how else ""
    query = Query(f"{tables} SELECT fits, price FROM {'ids' if joined else 'prices'}{joined}")
    with LocalCluster() as cluster:
        running = cluster.submit(query.topology())
        reasons = until(lambda: [one.degraded for one in running.statistics().components.values() if one.degraded])
    assert "column price have more decimals than its type DECIMAL(38,9)" in reasons[0]


def test_in_sql_another_key_than_that_of_the_table_is_refused(db):
    how = f"connector = 'postgres-changes', url = '{db.url}', slot = 'keys'"
    query = Query(f"CREATE TABLE notes (id INT, text TEXT PRIMARY KEY) WITH ({how}); SELECT count(*) FROM notes")
    with LocalCluster(raise_errors=False) as cluster:
        refusal, *_ = until(cluster.submit(query.topology()).errors)
    assert "by (text), but in PostgreSQL it has the key (id)" in refusal.error
    assert db.run("SELECT 1 FROM pg_replication_slots WHERE slot_name = 'keys'") == []


def test_in_sql(db):
    db.add([(1, LARGE)])
    script = f"""
        CREATE TABLE notes (op TEXT, id INT, text TEXT) WITH (connector = 'postgres-changes', url = '{db.url}');
        CREATE TABLE ids (id INT) WITH (connector = 'sql', url = '{db.url}', query = 'TABLE notes', growing = 'id');
        CREATE TABLE "copy" (id INT, op TEXT) WITH (connector = 'postgres', url = '{db.url}');
        INSERT INTO "copy" SELECT length(text), op FROM notes UNION ALL SELECT id, 'query' FROM ids"""
    wanted = {(len(LARGE), "snapshot"), (len(LARGE), "update"), (1, "query")}
    check_query(script, lambda: db.run("UPDATE notes SET id = 1") or set(db.run("SELECT id, op FROM copy")) == wanted)
