from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from select import select

import pytest
import redis
from msgspec import UNSET
from servers import free_port
from servers.brokers import Redis

from kit.connectors import check_failing, check_query, one_more, piped, read_bounded, reading, serving, survive, until
from kit.notes import Note, notes
from kit.reading import check_divided_in_order
from kit.sinks import FAULTS_S, prepared, tuples, writing
from rainband import Batch, FailTuple, LocalCluster, RainbandError, run_bolt
from rainband.connectors.redis.sink import PART_ROWS
from rainband.formats import Json
from rainband.sinks import RedisSink
from rainband.sources import RedisStreamSpout
from rainband.testing import check_sink, check_source


@pytest.fixture(scope="module")
def server():
    yield from serving(Redis)


@pytest.fixture
def client(server):
    with redis.Redis.from_url(server.url, decode_responses=True, protocol=2) as made:
        made.flushall()
        yield made


def add(client, rows, stream="in"):
    return [client.xadd(stream, {"id": number, "text": text}) for number, text in rows]


def entries(client):
    return [(int(fields["id"]), fields["text"]) for _, fields in client.xrange("out")]


def test_a_bounded_run_ends_at_the_present_last_entry(server, client):
    add(client, notes(0, 50))
    spout = RedisStreamSpout("in", url=server.url, of=Note)
    assert read_bounded(spout, lambda: add(client, notes(50, 60))) == notes(0, 50)
    assert read_bounded(RedisStreamSpout("in", url=server.url, of=Note, start="latest")) == []


def test_one_number_divides_the_streams_and_keeps_each_in_order(server, client):
    streams = [f"in-{number}" for number in range(3)]
    for number, stream in enumerate(streams):
        add(client, notes(0, 90)[number::3], stream)
    with LocalCluster() as cluster:
        check_divided_in_order(cluster, RedisStreamSpout(streams, url=server.url, outputs=["id"]), keys=3, count=90)


def test_the_next_bounded_run_gets_the_entries_that_came_during_the_last(server, client):
    add(client, notes(0, 5))
    spout = RedisStreamSpout("in", url=server.url, of=Note)
    spout.make_source().stop_at_end()
    with reading(spout) as source:
        add(client, notes(10, 15))
        assert source.read() == notes(0, 5)
        assert source.reader.ended
    spout.make_source().stop_at_end()
    with reading(spout, source.reader.position) as source:
        assert (source.read(), source.errors) == (notes(10, 15), [])


def test_conformance_over_tls(server, client):
    add(client, [*notes(0, 20), ("x", "bad")])
    add(client, notes(20, 30), "more")
    how = {"secret": "redis", "tls": {"ca": server.cert}}
    secrets = {"redis": server.tls_url + "?decode_responses=1&protocol=3\n"}
    spout, add_row = RedisStreamSpout(["in", "more"], of=Note, **how), one_more(lambda rows: add(client, rows))
    check_source(spout, notes(0, 30), bad=1, secrets=secrets, add_row=add_row)
    check_sink(RedisSink("out", **how), lambda: entries(client), refused="\ud83d", secrets=secrets, faults_s=FAULTS_S)
    hashes = RedisSink("note", key=["id"], url=server.url)
    check_sink(
        hashes, lambda: [(int(key[5:]), client.hget(key, "text")) for key in client.keys("note:*")], faults_s=FAULTS_S
    )


def test_each_row_once_although_worker_and_server_die(server, client, cluster):
    topology = piped("redis", RedisStreamSpout("in", url=server.url, of=Note), RedisSink("out", url=server.url))
    rows = survive(cluster, server, topology, lambda rows: add(client, rows), lambda: entries(client))
    assert rows == notes(0, len(rows))


@pytest.mark.parametrize("loss", ["closed", "refused", "silent"])
def test_a_lost_wake_up_connection_is_opened_again(server, client, loss):
    def blocked():
        return [other["id"] for other in client.client_list() if "b" in other["flags"]]

    (last,) = add(client, notes(0, 1))
    until(lambda: not blocked())
    with reading(RedisStreamSpout("in", url=server.url, of=Note)) as stream:
        bell = stream.reader.bell
        bell.socket_for("in", last, now=0)
        (waiting,) = until(blocked)
        if loss == "closed":
            client.client_kill_filter(_id=waiting)
        elif loss == "refused":
            client.client_unblock(waiting, error=True)
        lost_at = 60 if loss == "silent" else 1
        until(lambda: bell.socket_for("in", last, lost_at) is None)
        assert bell.socket_for("in", last, lost_at) is None
        socket = bell.socket_for("in", last, lost_at + 1)
        until(lambda: set(blocked()) - {waiting})
        add(client, notes(1, 2))
        until(lambda: select([socket], [], [], 0)[0])


def test_only_entries_that_were_not_read_are_reported(server, client):
    ids = add(client, notes(0, 20))
    client.xtrim("in", 18, approximate=False)
    with reading(RedisStreamSpout("in", url=server.url, of=Note)) as stream:
        assert stream.take(3) == notes(2, 5)
        client.xtrim("in", 15, approximate=False)
        assert (stream.take(1), stream.errors, stream.reader.lag()) == (notes(5, 6), [], 14)
        client.xtrim("in", 10, approximate=False)
        assert stream.take(2) == notes(10, 12)
        client.xdel("in", ids[10], ids[19])
        assert stream.read() == notes(12, 19)
        client.delete("in")
        add(client, notes(50, 52))
        assert (stream.read(), stream.read()) == (notes(50, 52), [])
    assert [str(error)[:12] for error in stream.errors] == ["in: 4 entrie", "in: 1 entrie", "in was recre"]


def numbered(client, first, end, text, **how):
    rows = [(number, text) for number in range(first, end)]
    for number, text in rows:
        client.xadd("in", {"id": number, "text": text}, f"{number}-0", **how)
    return rows


@pytest.mark.parametrize("is_running", [True, False])
@pytest.mark.parametrize(("first", "end"), [(1, 5), (3, 5), (5, 15), (5, 30), (12, 30), (40, 42)])
def test_a_stream_that_was_made_anew_is_read_from_its_beginning(server, client, first, end, is_running):
    spout = RedisStreamSpout("in", url=server.url, of=Note)
    numbered(client, 5, 15, "old")
    with reading(spout) as running:
        running.take(10)
        client.delete("in")
        rows = numbered(client, first, end, "new")
        with reading(spout, running.reader.position) as restarted:
            stream = running if is_running else restarted
            assert (stream.read(), stream.read(), stream.count("gaps")) == (rows, [], 1)
    assert "in was recreated" in str(stream.errors[0])


@pytest.mark.parametrize(("end", "read"), [(8, []), (14, [11, 12, 13])])
@pytest.mark.parametrize("trimming", [{}, {"maxlen": 9, "approximate": False}])
def test_a_stream_that_was_restored_is_reported_and_not_read_again(server, client, end, read, trimming):
    numbered(client, 1, 8, "old")
    backup = redis.Redis.from_url(server.url)
    saved = backup.dump("in")
    with backup, reading(RedisStreamSpout("in", url=server.url, of=Note)) as stream:
        stream.take(7)
        numbered(client, 8, 11, "old", **trimming)
        stream.take(3)
        backup.restore("in", 0, saved, replace=True)
        numbered(client, 8, end, "new", **trimming)
        assert [number for number, _ in stream.read()] == read
        assert (numbered(client, end, end + 1, "last"), stream.count("gaps")) == (stream.read(), 1)
    assert "--drop-state rows" in str(stream.errors[0])


def test_entries_that_may_be_old_or_new_are_counted_as_missed(server, client):
    numbered(client, 20, 30, "old")
    with reading(RedisStreamSpout("in", url=server.url, of=Note)) as stream:
        stream.take(10)
        client.delete("in")
        numbered(client, 1, 10, "new", maxlen=4, approximate=False)
        assert (stream.read(), stream.count("rows_missed")) == ([], 4)


def test_a_position_of_an_earlier_release_adopts_the_stream(server, client):
    rows = numbered(client, 1, 5, "old")
    with reading(RedisStreamSpout("in", url=server.url, of=Note), ("2-0", 2)) as stream:
        assert (stream.read(), stream.errors) == (rows[2:], [])
        client.delete("in")
        assert numbered(client, 1, 5, "new") == stream.read()


def test_the_rights_that_the_manual_names_suffice(server, client):
    for user, rights in {"reader": "+@read +@transaction +select", "writer": "+@read +@write +eval +select"}.items():
        client.execute_command("ACL", "SETUSER", user, "on", ">word", "~*", *rights.split())
    url = f"redis://{{}}:word@127.0.0.1:{server.port}/3"
    with writing(RedisSink("in", url=url.format("writer"))) as write:
        write("id text", notes(0, 2))
    with reading(RedisStreamSpout("in", url=url.format("reader"), of=Note)) as stream:
        assert stream.read() == notes(0, 2)


def test_a_sink_that_may_not_delete_reports_a_loss_and_keeps_writing(server, client):
    client.execute_command("ACL SETUSER appender on >word ~* +type +hget +hset +xadd +eval")
    sink = prepared(RedisSink("out", url=f"redis://appender:word@127.0.0.1:{server.port}"))
    reports = []
    sink.context.report_error = sink.context.report_degraded = reports.append
    batch = Batch("w-2")
    batch.previous = "w-1"
    sink.write(tuples("id text", notes(0, 2)), batch)
    sink.cleanup()
    assert "lacks rows" in str(reports[0])
    assert entries(client) == notes(0, 2)


def test_a_value_above_the_limit_of_the_server_is_one_dead_letter(server, client):
    client.config_set("proto-max-bulk-len", limit := 2 << 20)
    rows = [(0, "x" * limit), (1, "x" * (limit + 1)), (2, "x")]
    with writing(RedisSink("out", url=server.url)) as write:
        assert list(write("id text", rows)) == [1]
    assert entries(client) == rows[::2]


@pytest.mark.parametrize(
    ("start", "first"), [("latest", 3), ("1000-0", 2), (datetime.fromtimestamp(2, UTC), 2), ("1970-01-01 00:00:02Z", 2)]
)
def test_start(server, client, start, first):
    for second in (1, 2):
        client.xadd("in", {"n": second}, f"{second}000-0")
    spout = RedisStreamSpout("in", url=server.url, outputs=["n"], start=start, metadata=["entry_id", "timestamp"])
    with reading(spout) as stream:
        client.xadd("in", {"n": 3}, "3000-0")
        assert (stream.take(1), stream.errors) == ([(str(first), f"{first}000-0", first)], [])


@dataclass
class Values:
    price: Decimal
    at: datetime
    data: bytes
    tags: list[str]
    paid: bool
    note: str | None


@pytest.mark.parametrize("format", [None, Json()])
def test_values_come_back(server, client, format):
    rows = [(Decimal("1.10"), datetime(2026, 3, 4, tzinfo=UTC), b"\xff\0", ["a"], False, note) for note in ("", None)]
    with writing(RedisSink("in", url=server.url, format=format)) as write:
        write("price at data tags paid note", rows * 2)
    with reading(RedisStreamSpout("in", url=server.url, of=Values, format=format)) as stream:
        assert stream.take(1) + stream.take(1) + stream.take(2) == rows * 2


def test_hashes_are_updated_and_deleted(server, client):
    with writing(RedisSink("h", url=server.url, key=["a", "b"], delete_if={"op": "d"}, ttl_s=900)) as write:
        write("a b x y op", [("p:q", "r", 1, 2, "i"), ("p", "q:r", 3, 4, "i")])
        refused = write("a b x y op", [("p:q", "r", UNSET, None, "u"), ("p", "q:r", 0, 0, "d"), (None, 1, 1, 1, "i")])
    (key,) = client.keys("h:*")
    assert (client.hgetall(key), list(refused)) == ({"a": "p:q", "b": "r", "x": "1"}, [None])
    assert client.ttl(key) > 0


def test_a_batch_waits_for_a_key_of_another_type(server, client):
    client.set("out", 1)
    sink, tups = prepared(RedisSink("out", url=server.url, maxlen=10)), tuples("id text", notes(0, 2))
    with pytest.raises(ConnectionError, match="out holds a string, not a stream"):
        sink.write(tups, Batch("w-1"))
    client.delete("out")
    sink.write(tups, Batch("w-1"))
    sink.cleanup()
    assert entries(client) == notes(0, 2)


def test_a_large_batch_continues_behind_the_parts_that_were_written(server, client):
    client.set(last := f"note:{2 * PART_ROWS}", "no hash")
    sink, tups = prepared(RedisSink("note", url=server.url, key=["id"])), tuples("id text", notes(0, 2 * PART_ROWS + 1))
    with pytest.raises(FailTuple) as refusal:
        sink.write(tups, Batch("w-1"))
    assert refusal.value.reasons == {tups[-1]: f"the key {last} holds a string, not a hash"}
    assert client.delete(*client.keys("note:*")) == len(tups)
    sink.write(tups, Batch("w-1"))
    sink.cleanup()
    assert (client.keys("note:*"), client.hgetall("rainband:batches")) == ([last], {"w": "1"})


def test_batch_numbers_are_compared_with_all_their_bits(server, client):
    sink = prepared(RedisSink("note", url=server.url, key=["id"]))
    for id_, number in enumerate([9, 10, 9, 2**62, 2**62 + 1, 2**62 + 1, 11]):
        sink.write(tuples("id text", [[id_, "x"]]), Batch(f"w-{number}"))
    sink.cleanup()
    assert sorted(client.keys("note:*")) == ["note:0", "note:1", "note:3", "note:4"]


def test_mistakes(server, client):
    add(client, notes(0, 1))
    check_failing(
        (RedisStreamSpout("in", url=f"redis://127.0.0.1:{free_port()}", of=Note), "Connection refused"),
        (RedisStreamSpout("in", url=server.url.replace("ret", ""), of=Note), "invalid username-password"),
        (RedisStreamSpout("in", url=server.tls_url, of=Note), "certificate verify failed"),
        (RedisStreamSpout("in", url=f"{server.url}/shop", of=Note), "are numbered, not named"),
        (RedisStreamSpout(["in", "typo"], url=server.url, of=Note), "there is no stream 'typo'"),
        (RedisStreamSpout("in", url=server.tls_url, tls={"ca": "typo.pem"}, of=Note), "typo.pem"),
    )
    with writing(RedisSink("out", url=f"redis://127.0.0.1:{server.port}")) as write:
        with pytest.raises(ConnectionError, match="Authentication required"):
            write("id text", notes(0, 9))


def test_in_sql(server, client):
    add(client, notes(0, 3))
    script = f"""
        CREATE TABLE a (id INT, text TEXT) WITH (connector = 'redis', url = '{server.url}', stream = 'in');
        CREATE TABLE sums (odd INT PRIMARY KEY, n BIGINT) WITH (connector = 'redis', url = '{server.url}');
        INSERT INTO sums SELECT id % 2, count(*) FROM a GROUP BY ALL"""
    check_query(script, lambda: client.hget("sums:0", "n") == "2")


def test_hashes_of_an_earlier_run_are_refused_or_deleted(server, client):
    for name in ("a*:1", "ab:1"):
        client.hset(name, "n", 1)
    options = {"url": server.url, "key": ["id"], "delete_if": {"op": "delete"}}
    with pytest.raises(RainbandError, match=r"already has rows.*owns_table"):
        run_bolt(RedisSink("a*", **options), [], fields=["id", "op"])
    assert sorted(client.keys("a*")) == ["a*:1", "ab:1"]
    run_bolt(RedisSink("a*", owns_table=True, **options), [], fields=["id", "op"])
    assert client.keys("a*") == ["ab:1"]
