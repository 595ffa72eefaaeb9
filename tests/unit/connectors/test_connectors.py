"""What needs no server. The rest is in tests/integration/connectors."""

import sqlite3
from contextlib import closing
from uuid import UUID

import pytest

from kit.connectors import piped, reading
from kit.notes import Note, notes
from kit.reading import keeping, read
from rainband import LocalCluster, UsageError
from rainband.cli.commands.dead_letters import lines as letter_lines
from rainband.cli.submitting.guarantees import report_guarantee
from rainband.connectors.database import source as sql
from rainband.connectors.database.connection import engine_of
from rainband.connectors.http.source.bodies import TooManyRecords, decode_csv, records_of
from rainband.formats import Csv, Json, Lines, Raw
from rainband.formats.decoding import Decoder
from rainband.formats.fields import Fields
from rainband.sinks import HttpSink, MqttSink, RabbitSink, RedisSink, SqlSink
from rainband.sources import MqttSpout, PostgresChanges, RabbitSpout, RedisStreamSpout, SqlSpout, WebhookSpout
from rainband.sources.iterables import IterableSpout


@pytest.fixture
def db(tmp_path):
    with closing(sqlite3.connect(tmp_path / "shop.db", isolation_level=None)) as made:
        made.executescript("PRAGMA synchronous = OFF; CREATE TABLE notes (id, text, at DEFAULT '10:00')")
        made.executemany("INSERT INTO notes (id, text) VALUES (?, ?)", notes(0, 7))
        yield made


@pytest.fixture
def query(tmp_path, db):
    url = f"sqlite:///{tmp_path}/shop.db"
    return lambda text="SELECT * FROM notes -- all", **how: SqlSpout(text, url=url, of=Note, poll_s=0, **how)


def test_text_that_is_not_utf_8_is_one_dead_letter(db, query):
    db.execute("UPDATE notes SET text = CAST(x'e4' AS TEXT) WHERE id = 0")
    rows, ((raw, _),) = read(query())
    assert (rows, raw["text"]) == (notes(1, 7), b"\xe4")


def test_a_query_runs_once(db, query):
    db.execute("UPDATE notes SET id = 'six' WHERE id = 6")
    rows, ((raw, reason),) = read(query())
    assert (rows, raw["id"]) == (notes(0, 6), "six")
    assert reason.startswith("row 7 of the query")


def test_a_misspelt_file_is_not_made(tmp_path):
    spout = SqlSpout("SELECT * FROM notes", url=f"sqlite:///{tmp_path}/typo", of=Note)
    with pytest.raises(UsageError, match=r"there is no file .*typo"), reading(spout):
        pass
    assert not list(tmp_path.iterdir())


def test_a_result_that_has_changed_at_a_restart_is_reported(db, query):
    with reading(query()) as first:
        first.read(3)
    db.execute("DELETE FROM notes WHERE id = 0")
    with reading(query(), first.reader.position) as second:
        second.read()
    assert "returned different rows after the" in str(second.errors[0])


@pytest.mark.parametrize("growing", ["id", "at", ["at", "id"]])
def test_rows_with_the_same_value_are_read_once(db, query, growing, monkeypatch):
    monkeypatch.setattr(sql, "PAGE_ROWS", 3)
    rows, position = [], None
    for turn in range(8):
        if turn == 5:
            db.executemany("INSERT INTO notes (id, text) VALUES (?, ?)", notes(7, 9))
        db.executescript("CREATE TABLE t AS SELECT * FROM notes ORDER BY rowid DESC; DELETE FROM notes")
        db.executescript("INSERT INTO notes SELECT * FROM t; DROP TABLE t")
        with reading(query(growing=growing), position) as table:
            rows += table.read(2)
            position = table.reader.position
    assert sorted(rows) == notes(0, 9)


def test_the_row_with_the_highest_id_is_not_read_again_when_it_changes(db, query):
    with reading(query(growing="id")) as table:
        assert table.read() == notes(0, 7)
        db.execute("UPDATE notes SET text = 'other'")
        assert table.read() == []


@pytest.mark.parametrize(
    ("body", "format", "records"),
    [
        (b'\xef\xbb\xbf [{"a": 1}, 7]', Json(), [b'{"a": 1}', b"7"]),
        (b'{"a": 1}\r\n\r\nbad\r\n', Json(), [b'{"a": 1}', b"bad"]),
        (b'{\n"a": 1,\n', Json(), [b'{\n"a": 1,\n']),
        (b"\n\x09123456789", Json(), [b"\n\x09123456789"]),
        (b"{main} started\n{main} ended\n", Json(), [b"{main} started\n{main} ended\n"]),
        (b'\n\x12\x0c\n{"a": 1}\n\x18\x01', Json(), [b'\n\x12\x0c\n{"a": 1}\n\x18\x01']),
        (b'\x01\n{"a": 1}', Json(), [b"\x01", b'{"a": 1}']),
        (b'bad\n{"a": "\xe9"}\nbad', Json(), [b"bad", b'{"a": "\xe9"}', b"bad"]),
        (b"  at x\n" + b"2027-01-03 a\n" * 25 + b"{}", Json(), [b"  at x", *[b"2027-01-03 a"] * 25, b"{}"]),
        (b'[main] a\n12 {"a": 1}\n', Json(), [b'[main] a\n12 {"a": 1}\n']),
        (b'[{"a": 1},\n{"a": 2}, {"a"', Json(), [b'{"a": 1}', b'{"a": 2}', b'{"a"']),
        (b"[1,\n2", Json(), [b"[1,\n2"]),
        (b'1,"a\nb"\r\n2,c', Csv(), [b'1,"a\nb"', b"2,c"]),
        (b'1,5" disk\n2,c\n', Csv(), [b'1,5" disk', b"2,c"]),
        (b'{"a": \n{"a": 2}', Json(), [b'{"a": ', b'{"a": 2}']),
        (b'[{"a": NaN}, {"a": 2}]', Json(), [b'{"a": NaN}', b'{"a": 2}']),
        (b'[null, {"a": NaN}]', Json(), [b"null", b'{"a": NaN}']),
        (b'[]\n[{"a": 1}, {"a": 2}]', Json(), [b'{"a": 1}', b'{"a": 2}']),
        (b'// c\n[{"a": 1},\n {"a":\n2}]', Json(), [b"// c", b'{"a": 1}', b'{"a":\n2}']),
        (b"<a>\n</a>", Json(), [b"<a>\n</a>"]),
        (b"a\nb", Raw(), [b"a\nb"]),
    ],
)
def test_bodies_of_requests(body, format, records):
    assert records_of(body, format, Fields(of=Note)) == records


@pytest.mark.parametrize(
    ("body", "content_type"),
    [
        ("1,Köln\n2,text".encode(), "text/csv; charset=ISO-8859-1"),
        ("1,Köln\n2,text".encode("latin-1"), "text/csv; charset=ISO-8859-1"),
        ("id,text\n1,Köln\n2,text".encode("utf-16"), ""),
        ("Notes\r\nText;ID;more\r\nKöln;1;\r\ntext;2;x\r\n".encode("utf-8-sig"), ""),
    ],
)
def test_csv_as_it_is_posted(body, content_type):
    decoder = Decoder(Fields(of=Note), Csv())
    records = records_of(body, Csv(), decoder.fields, content_type)
    assert decode_csv(records, Csv(), decoder) == [(1, "Köln"), (2, "text")]


@pytest.mark.parametrize(
    ("text", "encoding", "named"),
    [
        ("tea", "utf-16le", "UTF-16LE"),
        ("чай", "utf-16le", '"utf-16le"'),
        ("tea", "utf-16be", "utf-16"),
        ("tea", "utf-16le", "utf-16"),
        ("tea", "utf-32", "utf-8"),
        ("お茶", "iso-2022-jp", "ISO-2022-JP"),
        ("联通", "gbk", "gbk"),
        ("thé", "utf-8", "us-ascii"),
        ("thé", "utf-8", "unknown"),
        ("74", "utf-8", "hex"),
        ("a\\n", "utf-8", "unicode_escape"),
    ],
)
def test_the_charset_of_a_body(text, encoding, named):
    records = records_of(f"{text}\n2".encode(encoding), Lines(), Fields(["line"]), f"text/plain; charset={named}")
    assert records == [text.encode(), b"2"]


@pytest.mark.parametrize(
    ("format", "head", "row", "separator", "tail"),
    [
        (Lines(), b"", b"a b", b"\n\n \n", b"\n"),
        (Lines(), b"", b"a b", b"\r\r\n", b""),
        (Csv(), b"", b'1,"a\n\nb"', b"\r\n\r\n", b""),
        (Csv(), b"\nid,text\n", b"1,a", b"\n\n\n", b"\n\n"),
        (Json(), b"", b'{"id": 1}', b"\n\n\n", b""),
        (Json(), b"", b'{\n"id": 1}', b"\n\n", b""),
        (Json(), b"[", b'{"id": 1, "text": "a,b"}', b",\n", b"]"),
        (Json(), b"[", b"[]", b",", b"]"),
    ],
)
def test_a_body_is_split_in_pieces_without_blank_lines_up_to_a_limit(format, head, row, separator, tail, monkeypatch):
    monkeypatch.setattr("rainband.connectors.http.source.bodies.PIECE_BYTES", 5)
    monkeypatch.setattr("rainband.connectors.http.source.bodies.PIECE_RECORDS", 2)
    body = head + separator.join([row] * 7) + tail
    records = records_of(body, format, Fields(of=Note), most=7)
    assert [record[-1] if isinstance(record, list) else record for record in records] == [row] * 7
    with pytest.raises(TooManyRecords):
        records_of(body, format, Fields(of=Note), most=6)


@pytest.mark.parametrize(("body", "format"), [(b"1,text", Csv()), (b"id,text", Csv(header=False))])
def test_a_row_that_looks_like_a_header(body, format):
    assert records_of(body, format, Fields(of=Note)) == [body]


def test_letters_show_messages_as_text():
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(keeping(IterableSpout(["öps".encode(), [b"id", b"x", b"\xff"]], of=Note)))
        running.wait_drained(60)
        shown = list(letter_lines(running.dead_letters(), "job", False))
    assert shown[1].endswith("raw='öps'")
    assert "raw=['id', 'x', " in shown[4]


def test_a_uuid_fits_a_field_for_text():
    assert read(IterableSpout([(1, UUID(int=0))], of=Note)) == ([(1, "00000000-0000-0000-0000-000000000000")], [])


MISTAKES = {
    "either url= or secret=": lambda: RedisSink("a"),
    "cannot parse its URL": lambda: RabbitSpout("a", url="amqp://me:s3cret/x@host", of=Note),
    "Use the form mqtt://": lambda: MqttSink("a", url="localhost:1883"),
    "is not encrypted": lambda: HttpSink("http://host", tls={"ca": "ca.pem"}),
    "refusals is 409": lambda: HttpSink("http://host", refusals=409),
    "timeout_s is '5'": lambda: HttpSink("http://host", timeout_s="5"),
    "unknown scheme postgress://": lambda: engine_of("SqlSink", "postgress://me:s3cret@host/shop"),
    "its database URL": lambda: engine_of("SqlSink", "postgresql://me:s3cret@a:1,b:x/shop"),
    "PostgresChanges cannot parse": lambda: PostgresChanges("a", url="postgresql://me:s3cret@a:1,::1/shop"),
    "failover is 'no'": lambda: PostgresChanges("a", secret="s", failover="no"),
    "tls is True": lambda: RabbitSink("a", secret="s", tls=True),
    "needs a token": lambda: WebhookSpout(80, host="0.0.0.0", of=Note),
    "has no fields": lambda: RedisStreamSpout("a", secret="s"),
    "only as the last": lambda: MqttSpout("a/#/b", secret="s", of=Note),
    "without wildcards": lambda: MqttSink("a/+", secret="s"),
    "prefetch is 0": lambda: RabbitSpout("a", secret="s", of=Note, prefetch=0),
    "metadata is": lambda: PostgresChanges("a", secret="s", metadata=["offset"]),
    "slot is": lambda: PostgresChanges("a", secret="s", slot='a"b'),
    "truncate_if needs": lambda: SqlSink("a", secret="s", key=["id"], truncate_if={"op": "truncate"}),
    "it needs 'room'": lambda: piped("t", WebhookSpout(80, of=Note), MqttSink("a/{room}", secret="s")),
}


@pytest.mark.parametrize("why", MISTAKES)
def test_mistakes_are_refused_at_once(why):
    with pytest.raises(UsageError, match=why) as refusal:
        MISTAKES[why]()
    assert "s3cret" not in str(refusal.value)


@pytest.mark.parametrize(
    ("rest", "host", "port"),
    [
        ("me:a,b@one:1,two:2/shop", "one,two", "1,2"),
        ("[::1]:1,[fe80::2],three/shop?sslmode=require", "::1,fe80::2,three", "1,,"),
        ("one,two?port=6432", "one,two", "6432,6432"),
        ("/shop?host=one:1&host=two:2", "one,two", "1,2"),
        ("me:a,b/c@one:1/shop", "one", 1),
    ],
)
def test_of_several_hosts_only_a_sink_needs_the_primary(rest, host, port):
    pytest.importorskip("psycopg")
    for writes in False, True:
        engine = engine_of("test", f"postgresql://{rest}", writes=writes)
        _, options = engine.dialect.create_connect_args(engine.url)
        assert (options["host"], options["port"]) == (host, port)
        assert options.get("target_session_attrs") == ("read-write" if writes and "," in host else None)


def test_a_spout_names_each_of_its_hosts_and_the_list_that_earlier_releases_stored():
    spout = PostgresChanges("a", url="postgresql://me:s3cret@One:1,[::1]:2/shop")
    assert spout.reads_from()["host"] == ["one", "[::1]", "one,[::1]"]


def test_submit_states_the_guarantees():
    lines = []
    report_guarantee(piped("t", RabbitSpout("a", secret="s", of=Note), MqttSink("a", secret="s")), (), lines.append)
    assert lines[1].startswith("spout rows: each message counts at least once")
    assert "starts over" not in lines[1]
    assert lines[2] == "sink sink: each row is published at least once"
