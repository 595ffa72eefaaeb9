"""SqlSink stores exactly what it was given, on SQLite, PostgreSQL and MariaDB."""

import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from math import inf, nan
from pathlib import Path
from time import sleep
from types import SimpleNamespace
from uuid import UUID, uuid4

import numpy as np
import pytest
import sqlalchemy
from hypothesis import HealthCheck, given, settings
from msgspec import UNSET
from servers.mariadb import MariaDb

from kit.connectors import until
from kit.needs import started
from kit.sinks import BATCHES, FAULTS_S, Colour, prepared, reads_back, tuples, write_values, writing
from rainband import Batch, FailTuple, Tuple, UsageError
from rainband.connectors.database.sink.libpq import LibpqConnection
from rainband.connectors.database.sink.transactions import Target, TransactionWriter
from rainband.sinks import SqlSink
from rainband.sql.running.operators.transactions import TransactionSink
from rainband.testing import check_sink

NOON = datetime(2026, 3, 1, 12, tzinfo=UTC)


class Database:
    """{t} in a statement is the table of the test."""

    def __init__(self, url):
        self.url = url
        self.table = f"t{uuid4().hex[:8]}"
        in_utc = {"init_command": "SET time_zone = '+00:00'"} if url.startswith("mysql") else {}  # unlike the sink's
        self.engine = sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool, connect_args=in_utc)

    def run(self, *statements):
        with self.engine.begin() as connection:
            for statement in statements:
                result = connection.exec_driver_sql(statement.format(t=self.table))
            return list(map(tuple, result)) if result.returns_rows else None

    def rows(self):
        return self.run("SELECT * FROM {t} ORDER BY 1")

    def sink(self, **options):
        return SqlSink(self.table, url=self.url, **options)

    def write(self, fields, rows, **options):
        with writing(self.sink(**options)) as write:
            return write(fields, rows)


@pytest.fixture(scope="module")
def mariadb():
    server = started(MariaDb)
    server.start()
    yield server
    server.close()


@pytest.fixture(params=["sqlite", "postgres", "mariadb"])
def db(request, tmp_path):
    if request.param == "sqlite":
        return Database(f"sqlite:///{tmp_path}/shop.db")
    return Database(request.getfixturevalue(request.param).url)


def on(*names):
    return pytest.mark.parametrize("db", names, indirect=True)


@pytest.mark.parametrize("key", [(), ["id"]])
def test_it_conforms(db, key):
    check_sink(db.sink(key=key), db.rows, refused="\ud83d", faults_s=FAULTS_S)


@settings(max_examples=25, deadline=None, derandomize=True, suppress_health_check=list(HealthCheck))
@given(batches=BATCHES)
def test_any_value_reads_back_or_is_refused(db, batches):
    db.run("DROP TABLE IF EXISTS {t}")
    kept = write_values(db.sink(), batches)
    found = dict(db.rows())
    assert found.keys() == kept.keys()
    assert all(reads_back(found[number], kept[number]) for number in kept), found


@pytest.mark.parametrize(
    "values",
    [
        [None, True, 10, 19.99, 0.1 + 0.2, Decimal("1234567890.123456789012"), "007"],
        [2**62 + 1, 0.5, 2**70],
        [None, NOON + timedelta(microseconds=1)],
        [None, b"\0" * 70_000],
        [{"a": [1]}, "🍵" * 70_000],
    ],
)
def test_its_own_table_is_widened_for_every_value(db, values):
    write_values(db.sink(), [[value] for value in values])
    assert all(reads_back(found, sent) for (_, found), sent in zip(db.rows(), values, strict=True))


def test_numbers_stay_numbers_while_tasks_widen_at_the_same_time(db):
    db.write("n", [[None]])
    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda n: db.write("n", [[n]]), [9, np.float64(10.5), 3, True]))
    assert db.run("SELECT max(n), sum(n) FROM {t}") == [(10.5, 23.5)]


@on("sqlite")
def test_the_rules_of_a_table_and_its_triggers_for_conflicts_hold(db):
    db.run("CREATE TABLE {t} (n INT UNIQUE ON CONFLICT IGNORE)")
    assert not db.write("n", [[1], [1], [2]])
    assert db.rows() == [(1,), (2,)]
    db.run("DROP TABLE {t}", "CREATE TABLE {t} (n INT CHECK (n > 0))", "CREATE TABLE seen (n INT UNIQUE)")
    with writing(db.sink()) as write:
        assert len(write("n", [[1], [2], [0], [3]])) == 1
        db.run("CREATE TRIGGER noting AFTER INSERT ON {t} BEGIN INSERT OR IGNORE INTO seen VALUES (new.n); END")
        assert not write("n", [[4], [4]])
    assert db.rows() == [(1,), (2,), (3,), (4,), (4,)]


def test_a_task_notices_that_another_has_changed_a_column(db):
    with writing(db.sink()) as one, writing(db.sink()) as other:
        one("id code", [[1, None]])
        db.run("CREATE INDEX {t}_id ON {t} (id)")
        other("id code note", [[2, 5, "new"]])
        one("id code", [[3, "007"]])
    assert db.rows() == [(1, None, None), (2, "5", "new"), (3, "007", None)]
    assert len(sqlalchemy.inspect(db.engine).get_indexes(db.table)) == 1


@contextmanager
def steady(sink):
    """Gives `write(number, value)`, which names the previous batch as the engine does, and the reported errors."""
    writer, errors = uuid4().hex, []

    def write(number, value=0):
        batch = Batch(f"{writer}-{number}")
        batch.previous = f"{writer}-{number - 1}" if number > 1 else ""
        sink.write(tuples("id value", [[number, value]]), batch)

    sink.prepare(SimpleNamespace(report_error=errors.append, report_degraded=str))
    try:
        write(1)
        write(2)
        yield write, errors
    finally:
        sink.cleanup()


@on("postgres")
@pytest.mark.parametrize("key", [(), ["id"]])
@pytest.mark.parametrize("is_own", [False, True])
def test_a_steady_batch_takes_five_statements_in_one_round_trip(db, postgres, key, is_own, monkeypatch):
    if not is_own:
        db.run("CREATE TABLE {t} (id INT PRIMARY KEY, value INT)")
    log = Path(postgres.directory, "log")
    round_trips = []

    def counted_wait(connection, wait=LibpqConnection.wait):
        if connection.in_flight:
            round_trips.append(len(connection.in_flight))
        wait(connection)

    with steady(SqlSink(db.table, url=f"{db.url}?options=-c%20log_statement%3Dall", key=key)) as (write, _):
        before = len(log.read_bytes())
        monkeypatch.setattr(LibpqConnection, "wait", counted_wait)
        write(3)
        statements = re.findall(r"LOG:  (?:statement|execute \S+):\s*(\S*)", log.read_bytes()[before:].decode())
    assert statements == ["BEGIN", "WITH", "INSERT", "SELECT", "COMMIT"]
    assert round_trips == [5]


@on("postgres")
@pytest.mark.parametrize("has_pipeline", [True, False])
def test_a_steady_batch_is_written_whole_or_not_at_all(db, has_pipeline, monkeypatch):
    monkeypatch.setattr("psycopg.Pipeline.is_supported", lambda: has_pipeline)
    # Without a unique index on the key, each UPDATE needs its answer in the middle of the transaction.
    db.run("CREATE TABLE {t} (id INT, value INT UNIQUE DEFERRABLE INITIALLY DEFERRED)")
    with writing(db.sink(key=["id"])) as write:
        write("id value", [[1, 10]])
        write("id value", [[1, 11], [2, 20]])
        assert len(write("id value", [[3, 30], [4, 20]])) == 1  # only the COMMIT fails
        assert len(write("id value", [[5, 50], [6, "text"]])) == 1
    assert db.rows() == [(1, 11), (2, 20), (3, 30), (5, 50)]


@on("postgres")
def test_a_steady_batch_may_be_larger_than_the_buffers_of_its_connection(db):
    with writing(db.sink()) as write:
        write("id value", [[0, ""]])
        write("id value", [[number, "x" * 1000] for number in range(1, 12_000)])
    assert db.run("SELECT count(DISTINCT id), count(*) FROM {t}") == [(12_000, 12_000)]


def test_a_steady_batch_checks_its_number(db):
    with steady(db.sink()) as (write, errors):
        write(2)
        write(3)
        assert errors == []
        db.run("UPDATE rainband_batches SET number = 2 WHERE number = 3", "DELETE FROM {t} WHERE id = 3")
        write(4)
        write(5)
    assert db.run("SELECT id FROM {t} ORDER BY 1") == [(1,), (2,), (4,), (5,)]
    assert ["restored or replaced" in str(error) for error in errors] == [True]


@on("postgres", "mariadb")
def test_a_steady_batch_is_not_rounded_by_an_altered_column(db):
    db.run("CREATE TABLE {t} (id INT, value NUMERIC(6, 2))")
    with steady(db.sink()) as (write, _):
        db.run("ALTER TABLE {t} " + ("ALTER value TYPE INT" if "postgres" in db.url else "MODIFY value INT"))
        with pytest.raises(FailTuple):
            write(3, 0.25)
    assert len(db.rows()) == 2


@on("postgres")
def test_a_connection_that_the_server_has_closed_is_replaced_silently(db, caplog):
    with steady(SqlSink(db.table, url=f"{db.url}?application_name={db.table}")) as (write, errors):
        closed = db.run("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE application_name = '{t}'")
        write(3)
    assert (closed, len(db.rows()), errors, caplog.messages) == ([(True,)], 3, [], [])


@on("postgres")
def test_a_subclass_can_set_up_each_transaction(db):
    class ForTenant(SqlSink):
        def prepare(self, context):
            super().prepare(context)
            sqlalchemy.event.listen(self.engine, "begin", lambda made: made.exec_driver_sql("SET LOCAL my.id = 'a'"))

    db.run("CREATE TABLE {t} (id INT, value INT, tenant TEXT DEFAULT current_setting('my.id'))")
    with steady(ForTenant(db.table, url=db.url)):
        assert db.rows() == [(1, 0, "a"), (2, 0, "a")]


def test_a_table_that_the_user_made_again_is_not_altered(db):
    db.write("id", [[1]])
    db.run("DROP TABLE {t}", "CREATE TABLE {t} (id bigint)")
    assert "not a number" in db.write("id", [[1], ["a"]])["a"]
    with pytest.raises(UsageError, match="has no column 'more'"):
        db.write("id more", [[1, 2]])


@dataclass
class Sale:
    id: int
    start: datetime
    price: Decimal | None


def test_a_model_states_the_types(db):
    rows = [[1, NOON.timestamp(), 19.99], [2, "soon", 1]]
    assert list(db.write("id start price", rows, of=Sale)) == [2]
    assert all(map(reads_back, db.rows()[0], [1, NOON, Decimal("19.99")]))


def test_keys_keep_their_spelling_and_stay_apart(db):
    keys = ["a", "A", "a ", "ä", (1, "b"), [2], Colour.RED, NOON]
    for n in 1, 2:
        db.write("k zero n", [[key, 0, n] for key in keys], key=["k", "zero"])
    texts = ["a", "A", "a ", "ä", '[1, "b"]', "[2]", "Colour.RED", "2026-03-01 12:00:00+00:00"]
    assert sorted(db.rows()) == sorted((text, 0, 2) for text in texts)


@pytest.mark.parametrize("index", ["PRIMARY KEY", "UNIQUE", ""])
@pytest.mark.parametrize("note", ["", "NOT NULL"])
def test_rows_are_updated_in_place(db, index, note):
    db.run(f"CREATE TABLE {{t}} (id int {index}, n int, note text {note})", "INSERT INTO {t} VALUES (1, 0, 'old')")
    assert list(db.write("id n", [[1, 1], [2, 2], [1, 3]], key=["id"])) == ([2] if note else [])
    assert db.rows() == [(1, 3, "old"), (2, 2, None)][: 1 if note else 2]


def test_a_null_key_is_one_row_and_another_unique_column_replaces_none(db):
    db.run("CREATE TABLE {t} (n int UNIQUE, id int UNIQUE)")
    for n in 1, 2:
        db.write("id n", [[None, n]], key=["id"])
    assert list(db.write("id n", [[7, 2]], key=["id"])) == [7]
    assert db.rows() == [(2, None)]


def test_a_key_keeps_its_newest_row_that_is_not_refused(db):
    db.run("CREATE TABLE {t} (n int CHECK (n < 30), id int PRIMARY KEY)")
    assert list(db.write("n id", [[n, 1] for n in range(40)], key=["id"])) == list(range(30, 40))
    assert db.rows() == [(29, 1)]


def test_a_table_can_be_mirrored(db):
    with writing(db.sink(key=["id"], delete_if={"op": "d"})) as write:
        write("op id n text", [["d", 9, None, None]])
        write("op id n text", [["i", n, 0, "long"] for n in (1, 2, 3)])
        write("op id n text", [["d", 1, None, None], ["d", 2, None, None], ["i", 2, 5, "new"], ["u", 2, 6, UNSET]])
    assert db.rows() == [(2, 6, "new"), (3, 0, "long")]


def test_a_column_that_no_input_can_fill_is_not_the_fault_of_a_row(db):
    db.run("CREATE TABLE {t} (id int, tenant int NOT NULL)")
    with pytest.raises(sqlalchemy.exc.DBAPIError, match="tenant"):
        db.write("id", [[1]])


def test_names_are_quoted(db):
    name = f'{db.table} "%s`;'
    with writing(SqlSink(name, url=db.url, key=["order"])) as write:
        for value in 1, 1.5:
            assert write('order 100%"`:x?{0}', [[1, value]]) == {}
    with db.engine.connect() as connection:
        assert connection.execute(sqlalchemy.select("*").select_from(sqlalchemy.table(name))).all() == [(1, 1.5)]


@on("postgres", "mariadb")
def test_a_schema_is_chosen_unless_a_table_has_the_dotted_name(db):
    dotted = db.engine.dialect.identifier_preparer.quote(f"{db.table}.old")
    db.run("CREATE SCHEMA {t}", f"CREATE TABLE {dotted} (id int, value int)")
    for name, schema in (f"{db.table}.new", None), ("new", db.table), (f"{db.table}.old", None):
        write_values(SqlSink(name, url=db.url, schema=schema), [[5]])
    assert db.run(f"SELECT (SELECT count(*) FROM {{t}}.new), count(*) FROM {dotted}") == [(2, 1)]


BOTH = [
    ("int", 3.0, 3, 19.99),
    ("smallint", True, 1, 70_000),
    ("numeric(6, 2)", 19.99, Decimal("19.99"), 19.999),
    ("float4", 19.99, 19.99, 16_777_217),
    ("double precision", Decimal("0.1"), 0.1, 2**53 + 1),
    ("varchar(3)", "abc", "abc", "abc "),
    ("timestamp(0)", "2026-03-01T14:00+02:00", NOON.replace(tzinfo=None), NOON.replace(microsecond=5)),
    ("date", "2026-03-01", date(2026, 3, 1), NOON),
]
POSTGRES = [
    ("text[]", ("a,b", None), ["a,b", None], "tea"),
    ("int[]", np.eye(2), [[1, 0], [0, 1]], [1.5]),
    ("jsonb", "text", "text", {"a": "\0"}),
    ("float8", inf, inf, {}),
    ("uuid", UUID(int=1), UUID(int=1), "x"),
    ("interval", timedelta(-1, 5, 7), timedelta(-1, 5, 7), "x"),
    ("time", time(1, 2), time(1, 2), time(1, tzinfo=UTC)),
    ("int REFERENCES {t} DEFERRABLE INITIALLY DEFERRED", 1, 1, 99),
]
MARIADB = [("double", 1, 1, nan), ("enum('red')", Colour.RED, "red", "x"), ("longblob", b"a", b"a", bytes(17 << 20))]


@pytest.mark.parametrize(("db", "cases"), [("postgres", BOTH + POSTGRES), ("mariadb", BOTH + MARIADB)], indirect=["db"])
def test_what_a_column_of_the_user_would_change_is_refused(db, cases):
    for column, good, stored, bad in cases:
        db.run("DROP TABLE IF EXISTS {t}", f"CREATE TABLE {{t}} (id int PRIMARY KEY, v {column})")
        assert list(db.write("id v", [[1, good], [2, bad]])) == [2], column
        assert db.rows() == [(1, stored)], column


@on("postgres")
def test_a_missing_right_is_no_dead_letter_and_insert_is_enough(db):
    db.write("id", [[1]])
    db.run("DROP TABLE {t}", "CREATE TABLE {t} (id int)", "CREATE USER {t}", "GRANT ALL ON rainband_batches TO {t}")
    with writing(SqlSink(db.table, url=db.url.replace("rainband@", f"{db.table}@"))) as write:
        with pytest.raises(sqlalchemy.exc.DBAPIError, match="permission denied"):
            write("id", [[1]])
        db.run("GRANT INSERT ON {t} TO {t}")
        write("id", [[2]])
    assert db.rows() == [(2,)]


@pytest.mark.parametrize("password", ["a@b:Sesame", "a@Sesame"])
def test_a_url_that_cannot_be_read_is_not_shown(password):
    with pytest.raises(UsageError, match="%40") as raised:
        prepared(SqlSink("t", url=f"postgresql://me:{password}@127.0.0.1:1/shop"))
    assert "Sesame" not in str(raised.value)
    assert raised.value.__context__ is None


def in_one_transaction(db, tables, *, staged=False):
    """`tables` has the fields and rows by the suffix of each name. A key alone is a deletion. Returns refused keys."""
    sinks = {name: prepared(SqlSink(db.table + name, url=db.url, key=["id"], delete_if={"op": "-"})) for name in tables}
    targets, tups = [], {}
    for name, (fields, rows) in tables.items():
        fields = [*fields.split(), "op"]
        full = [(*row, None) if len(row) > 1 else (*row, *[None] * (len(fields) - 2), "-") for row in rows]
        targets.append(Target(sinks[name]._new_writer(), name, fields))
        tups[name] = [Tuple.of(row, fields, name) for row in full]
    writer, batch = TransactionWriter(targets), uuid4().hex
    try:
        if staged:
            writer.write(None, tups, Batch(f"{batch}-1"))
        writer.write({} if staged else tups, {}, Batch(f"{batch}-2"))
    except FailTuple as error:
        writer.write({} if staged else tups, {}, Batch(f"{batch}-2"))
        return sorted(tup["id"] for tup in error.tups)
    finally:
        for sink in sinks.values():
            sink.cleanup()
    return []


@on("postgres", "mariadb")
@pytest.mark.parametrize(("action", "staged"), [("", False), ("ON DELETE CASCADE", True)])
def test_a_transaction_obeys_foreign_keys_in_any_order_of_tables(db, action, staged):
    db.run(
        "CREATE TABLE {t}c (id INT PRIMARY KEY, email VARCHAR(30) NOT NULL UNIQUE)",
        f"CREATE TABLE {{t}}o (id INT PRIMARY KEY, c INT NOT NULL, FOREIGN KEY (c) REFERENCES {{t}}c (id) {action})",
        f"CREATE TABLE {{t}}i (id INT PRIMARY KEY, o INT NOT NULL, FOREIGN KEY (o) REFERENCES {{t}}o (id) {action})",
        "INSERT INTO {t}c VALUES (1, 'ann'), (2, 'ben')",
        "INSERT INTO {t}o VALUES (1, 1), (2, 2)",
        "INSERT INTO {t}i VALUES (1, 1), (2, 2)",
    )
    # Ann gets another id and keeps her order, Ben leaves with his, and Cem is new. Nobody has the id 9.
    tables = {
        "o": ("id c", [(1, 3), (2,), (4, 4), (5, 9)]),
        "i": ("id o", [(2,), (4, 4)]),
        "c": ("id email", [(1,), (2,), (3, "ann"), (4, "cem")]),
    }
    assert in_one_transaction(db, tables, staged=staged) == [5]
    found = [db.run(f"SELECT * FROM {{t}}{name} ORDER BY id") for name in "coi"]
    assert found == [[(3, "ann"), (4, "cem")], [(1, 3), (4, 4)], [(1, 1), (4, 4)]]


@pytest.mark.parametrize(
    ("column", "values"),
    [
        ("INT", (1, 2, 3)),
        ("VARCHAR(5) NOT NULL", "abc"),
        ("INT NOT NULL CHECK (v BETWEEN 1 AND 3)", (1, 2, 3)),
    ],
)
def test_a_transaction_may_rotate_unique_values(db, column, values):
    db.run(f"CREATE TABLE {{t}}u (id INT PRIMARY KEY, v {column}, UNIQUE (v))")
    one, two, three = values
    assert in_one_transaction(db, {"u": ("id v", [(1, one), (2, two), (3, three)])}) == []
    assert in_one_transaction(db, {"u": ("id v", [(1, two), (2, three), (3, one)])}) == []
    assert db.run("SELECT * FROM {t}u ORDER BY id") == [(1, two), (2, three), (3, one)]


def test_a_duplicate_beside_a_swap_keeps_its_old_row(db):
    db.run(
        "CREATE TABLE {t}u (id INT PRIMARY KEY, v INT NOT NULL UNIQUE, note VARCHAR(9))",
        "INSERT INTO {t}u VALUES (1, 1, 'mine'), (2, 2, 'yours'), (3, 3, NULL), (4, 4, NULL)",
    )
    assert in_one_transaction(db, {"u": ("id v", [(1, 2), (2, 1), (3, 4)])}) == [3]
    assert db.run("SELECT * FROM {t}u ORDER BY id") == [(1, 2, "mine"), (2, 1, "yours"), (3, 3, None), (4, 4, None)]


@on("postgres", "mariadb")
def test_rows_of_a_transaction_may_refer_to_each_other(db):
    db.run("CREATE TABLE {t}e (id INT PRIMARY KEY, boss INT, FOREIGN KEY (boss) REFERENCES {t}e (id))")
    ring = [(number, (number + 1) % 8) for number in range(8)]
    assert in_one_transaction(db, {"e": ("id boss", [(20, 99), *ring])}) == [20]
    assert db.run("SELECT * FROM {t}e ORDER BY id") == ring
    assert in_one_transaction(db, {"e": ("id boss", [(number,) for number in range(8)])}) == []
    assert db.run("SELECT * FROM {t}e") == []


@on("postgres")
def test_a_transaction_defers_constraints_and_still_finds_the_row_that_breaks_one(db):
    db.run(
        "CREATE TABLE {t}a (id INT PRIMARY KEY, b INT NOT NULL)",
        "CREATE TABLE {t}b (id INT PRIMARY KEY, a INT NOT NULL REFERENCES {t}a DEFERRABLE)",
        "ALTER TABLE {t}a ADD FOREIGN KEY (b) REFERENCES {t}b DEFERRABLE",
    )
    assert in_one_transaction(db, {"a": ("id b", [(1, 1), (2, None)]), "b": ("id a", [(1, 1)])}) == [2]
    assert in_one_transaction(db, {"a": ("id b", [(3, 1), (4, 9)]), "b": ("id a", [(3, 3)])}) == [4]
    assert db.run("SELECT id FROM {t}a UNION ALL SELECT id FROM {t}b ORDER BY 1") == [(1,), (1,), (3,), (3,)]


@on("sqlite", "postgres", "mariadb")
def test_equal_keys_are_one_row_and_a_stored_spelling_stays(db):
    db.run("CREATE TABLE {t} (id VARCHAR(99) PRIMARY KEY, n INT)", """INSERT INTO {t} VALUES ('["old", 2.0]', 0)""")
    keys = [("tea", 2.0), ["tea", Decimal("2.00")], ("tea", 2), ("old", 2.0), {"b": 1, "a": 2.5}]
    with writing(db.sink(key=["id"])) as write:
        for number, key in enumerate(keys):
            write("id n", [(key, number)])
        write("id n", [({"b": 1.0, "a": 2.5}, 5), ({"a": Decimal("2.50"), "b": 1}, 6)])
    assert db.run("SELECT * FROM {t} ORDER BY n") == [('["tea", 2]', 2), ('["old", 2.0]', 3), ('{"a": 2.5, "b": 1}', 6)]


@on("postgres")
def test_owned_tables_of_a_transaction_are_emptied_children_first(db):
    db.run(
        "CREATE TABLE {t}c (id INT PRIMARY KEY); CREATE TABLE {t}o (id INT PRIMARY KEY REFERENCES {t}c)",
        "INSERT INTO {t}c VALUES (1); INSERT INTO {t}o VALUES (1)",
    )
    sink = TransactionSink({name: SqlSink(db.table + name, url=db.url, key=["id"], owns_table=True) for name in "co"})
    sink.prepare(SimpleNamespace(is_first_start=True, task_index=0, tasks=lambda: [1], fields=lambda name: ["id"]))
    sink.cleanup()
    assert db.run("SELECT id FROM {t}c UNION ALL SELECT id FROM {t}o") == []


def notices_of(sink, fields, rows, batch):
    notices = []
    sink.prepare(SimpleNamespace(task_index=0, tasks=lambda: [2], report_notice=notices.append))
    try:
        sink.write(tuples(fields, rows), batch)
    finally:
        sink.cleanup()
    return notices


@pytest.mark.parametrize(
    ("db", "statements", "collation"),
    [
        ("sqlite", ["CREATE TABLE {t} (city TEXT COLLATE NOCASE)"], "NOCASE"),
        ("sqlite", ["CREATE TABLE {t} (city TEXT, UNIQUE (city COLLATE rtrim))"], "RTRIM"),
        ("sqlite", ["CREATE TABLE {t} (city TEXT PRIMARY KEY, other TEXT COLLATE NOCASE)"], None),
        ("postgres", ["CREATE EXTENSION IF NOT EXISTS citext", "CREATE TABLE {t} (city citext UNIQUE)"], "citext"),
        (
            "postgres",
            [
                "CREATE COLLATION {t}_c (provider = icu, locale = 'und-u-ks-level1', deterministic = false)",
                "CREATE TABLE {t} (city text)",
                "CREATE UNIQUE INDEX ON {t} (city COLLATE {t}_c)",
            ],
            "_c,",
        ),
        ("postgres", ['CREATE TABLE {t} (city text COLLATE "C" PRIMARY KEY)'], None),
        ("mariadb", ["CREATE TABLE {t} (city VARCHAR(9) COLLATE utf8mb4_general_ci UNIQUE)"], "utf8mb4_general_ci"),
        ("mariadb", ["CREATE TABLE {t} (city VARCHAR(9) COLLATE utf8mb4_bin UNIQUE)"], "in trailing spaces"),
        ("mariadb", ["CREATE TABLE {t} (city ENUM('Oslo') UNIQUE, other TEXT)"], None),
        ("mariadb", [], None),
    ],
    indirect=["db"],
)
def test_a_key_whose_collation_merges_texts_is_named(db, statements, collation):
    for statement in statements:
        db.run(statement)
    notices = notices_of(db.sink(key=["city"]), "city", [["Oslo"]], f"{db.table}-2-1")
    assert [collation in notice and "'city'" in notice for notice in notices] == ([True] if collation else [])
    assert db.run("SELECT city FROM {t}") == [("Oslo",)]


@on("postgres", "mariadb")
def test_no_twin_of_a_table_is_created(db):
    db.run("CREATE TABLE {t} (id int)")
    twin = db.table.upper()
    with writing(SqlSink(twin, url=db.url)) as write:
        with pytest.raises(UsageError, match=f"there is '{db.table}', which differs only in case"):
            write("id", [[1]])
        db.run(f"CREATE TABLE {db.engine.dialect.identifier_preparer.quote(twin)} (id int)")
        write("id", [[2]])
    assert db.rows() == []


@on("postgres", "mariadb")
def test_a_name_that_is_too_long_is_refused_with_the_limit(db):
    for _ in "a new table", "an existing table":
        with pytest.raises(UsageError, match=r"too long .* 6[34] "):
            db.write(f"id {'ü' * 65}", [[1, 2]])
        db.write("id", [[1]])


@on("mariadb")
def test_an_engine_without_transactions_is_refused_unless_the_sink_has_written_before(db):
    db.run("CREATE TABLE {t} (id int) ENGINE = MyISAM")
    with pytest.raises(UsageError, match=r"MyISAM.*ENGINE = InnoDB"):
        notices_of(db.sink(), "id", [[1]], f"{db.table}-2-1")
    db.run("INSERT INTO rainband_batches VALUES ('{t}-3', 1)")  # another task, before an upgrade
    (notice,) = notices_of(db.sink(), "id", [[2]], f"{db.table}-2-1")
    assert "MyISAM" in notice
    assert db.rows() == [(2,)]


@on("mariadb")
def test_a_new_table_has_transactions_whatever_the_default_is(db):
    url = f"{db.url}{'&' if '?' in db.url else '?'}init_command=SET default_storage_engine%3DMyISAM"
    assert notices_of(SqlSink(db.table, url=url), "id", [[1]], f"{db.table}-2-1") == []
    assert "InnoDB" in db.run("SHOW CREATE TABLE {t}")[0][1]


def create_with_serial_id(db, key="item varchar(9)", unique="item"):
    serial = "serial" if db.engine.name == "postgresql" else "int AUTO_INCREMENT"
    db.run(f"CREATE TABLE {{t}} (id {serial} PRIMARY KEY, {key}, cents int, UNIQUE ({unique}))")


@on("postgres", "mariadb")
@pytest.mark.parametrize("day", ["date", "timestamp"])
def test_updates_use_up_no_serial_ids(db, day):
    create_with_serial_id(db, f"item varchar(9), day {day}", "item, day")
    with writing(db.sink(key=["item", "day"])) as write:
        for size in 600, 600, 601, 602:
            assert write("item day cents", [[str(number), NOON.date(), size] for number in range(size)]) == {}
    assert db.run("SELECT count(*), max(id), min(cents) FROM {t}") == [(602, 602, 602)]


@on("mariadb")
def test_keys_with_a_time_zone_are_upserted_together(db, monkeypatch):
    monkeypatch.setattr("rainband.connectors.database.sink.mariadb.MariaTable.store_one_by_one", None)
    create_with_serial_id(db, "at datetime", "at")
    with writing(db.sink(key=["at"])) as write:
        for size in 5, 10:
            times = [datetime(2026, 1, 1, hour, tzinfo=timezone(timedelta(hours=2))) for hour in range(size)]
            assert write("at cents", [[at, size] for at in times]) == {}
    assert db.run("SELECT count(*), max(id), min(cents) FROM {t}") == [(10, 10, 10)]


@on("postgres", "mariadb")
def test_an_upsert_with_a_serial_id_wins_over_a_writer_that_it_waits_for(db):
    create_with_serial_id(db)
    waiting = "pg_locks WHERE NOT granted" if db.engine.name == "postgresql" else "information_schema.innodb_lock_waits"
    with writing(db.sink(key=["item"])) as write, ThreadPoolExecutor() as pool:
        write("item cents", [["tea", 1], ["salt", 1]])
        with db.engine.begin() as other:
            other.exec_driver_sql(f"UPDATE {db.table} SET cents = 2 WHERE item = 'tea'")
            other.exec_driver_sql(f"UPDATE {db.table} SET item = 'pepper' WHERE item = 'salt'")
            other.exec_driver_sql(f"INSERT INTO {db.table} (item, cents) VALUES ('rice', 2)")
            written = pool.submit(write, "item cents", [["tea", 3], ["rice", 3], ["salt", 3]])
            until(lambda: sleep(0.1) or db.run(f"SELECT 1 FROM {waiting}"))  # InnoDB refreshes it only after a pause
        assert written.result() == {}
    assert dict(db.run("SELECT item, cents FROM {t}")) == {"tea": 3, "rice": 3, "salt": 3, "pepper": 1}


@on("postgres", "mariadb")
def test_tasks_that_share_a_table_with_a_serial_id_do_not_deadlock(db):
    create_with_serial_id(db, "item int")
    db.write("item cents", [[0, 0]], key=["item"])

    def run_task(task):
        with writing(db.sink(key=["item"])) as write:
            for size in range(1, 21):
                write("item cents", [[3 * number + task, size] for number in range(size)])

    with ThreadPoolExecutor() as pool:
        list(pool.map(run_task, range(3)))
    assert db.run("SELECT count(*), min(cents) FROM {t}") == [(60, 20)]


@on("postgres")
def test_the_rights_that_the_manual_lists_are_enough(db):
    create_with_serial_id(db)
    db.write("item cents", [["tea", 1], ["salt", 1]], key=["item"])
    db.run(
        "CREATE USER {t}",
        "GRANT SELECT, INSERT, UPDATE ON rainband_batches TO {t}",
        "GRANT INSERT, SELECT, UPDATE, DELETE ON {t} TO {t}",
        "GRANT USAGE ON SEQUENCE {t}_id_seq TO {t}",
    )
    url = db.engine.url.set(username=db.table).render_as_string()
    with writing(SqlSink(db.table, url=url, key=["item"], delete_if={"op": "delete"})) as write:
        write("item cents op", [["tea", 2, ""], ["rice", 2, ""], ["salt", 2, "delete"]])
    assert dict(db.run("SELECT item, cents FROM {t}")) == {"tea": 2, "rice": 2}


@on("postgres")
def test_the_last_of_two_spellings_of_a_key_wins_beside_a_serial_id(db):
    create_with_serial_id(db, "item int")
    for cents in 1, 3:
        assert db.write("item cents", [[7, cents], ["7", cents + 1]], key=["item"]) == {}
        assert db.run("SELECT item, cents FROM {t}") == [(7, cents + 1)]


@on("postgres")
def test_a_trigger_before_inserts_still_sees_updates(db):
    create_with_serial_id(db)
    db.run(
        "CREATE FUNCTION {t}() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.cents = -NEW.cents; RETURN NEW; END'",
        "CREATE TRIGGER negate BEFORE INSERT ON {t} FOR EACH ROW EXECUTE FUNCTION {t}()",
        "INSERT INTO {t} (item) VALUES ('tea')",
    )
    (notice,) = notices_of(db.sink(key=["item"]), "item cents", [["tea", 3]], f"{db.table}-2-1")
    assert "uses up a value of the sequence" in notice
    assert db.rows() == [(1, "tea", -3)]


def test_the_table_of_another_job_is_not_altered_if_it_would_still_refuse_the_rows(db):
    db.write("name cents", [["ann", 1]], key=["name"])
    with pytest.raises(UsageError, match="needs a value for 'name'"):
        db.write("shop qty", [["north", 2]], key=["shop"])
    assert db.rows() == [("ann", 1)]
    db.write("name qty", [["ann", 2]], key=["name"])
    assert db.rows() == [("ann", 1, 2)]
