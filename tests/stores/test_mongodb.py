"""MongoDB's source, sink and table, on a replica set of one."""

import random
import shutil
import threading
from collections import Counter
from contextlib import closing, contextmanager
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from itertools import count, islice
from uuid import UUID, uuid4

import bson
import pymongo
import pytest
from msgspec import UNSET
from servers import free_port
from servers.mongodb import MongoDb

from kit.connectors import QUICK, check_failing, check_query, piped, read_bounded, reading, serving, until
from kit.needs import started
from kit.notes import Note, notes
from kit.reading import keeping
from kit.sinks import tuples
from kit.snapshots import VISITS, check_interrupted_snapshot, count_in_stream
from kit.table_sinks import InMongoDb, TableSinkContract
from rainband import Batch, FailTuple, LocalCluster, TopologyBuilder, TopologyContext, UsageError, run_bolt
from rainband.connectors.mongodb.source.reader import ChangeReader
from rainband.messaging.codec.values import decode_rows, encode_rows
from rainband.sinks import MongoSink
from rainband.sources import MongoChanges
from rainband.sql import Query
from rainband.tables import EnrichBolt, MongoTable, TableUnavailable
from rainband.testing import check_sink, check_source
from rainband.topology.secrets import Secrets
from rainband.ui.editor.previews.previewer import Previewer
from rainband.ui.editor.records import PreviewOrder

ID = bson.ObjectId("65f000000000000000000001")
MOMENT = datetime(2026, 3, 4, 5, 6, 7, 8000, UTC)
MIXED_IDS = [
    bson.MinKey(), None, -1.5, 2, bson.Int64(2**40), bson.Decimal128("1E+30"), "", "$a", "b", {"a": 1}, {"a": "$b"},
    b"bytes", bson.Binary.from_uuid(UUID(int=1)), ID, False, True, MOMENT, bson.Timestamp(1, 1), bson.MaxKey(),
]  # fmt: skip
LONG = {"$type": "long"}
MIRROR = {"key": ["_id"], "delete_if": {"op": "delete"}, "truncate_if": {"op": "truncate"}}


@pytest.fixture(scope="module")
def server():
    yield from serving(MongoDb)


class TestContract(TableSinkContract):
    @pytest.fixture
    def store(self, server):
        return InMongoDb(server)


@contextmanager
def database(server, name):
    with pymongo.MongoClient(server.url, tz_aware=True, w="majority", datetime_conversion="DATETIME_AUTO") as client:
        yield client[name]


@pytest.fixture
def db(server):
    with database(server, uuid4().hex) as made:
        made.create_collection("rows")
        yield made


@pytest.fixture
def url(server, db):
    return f"{server.url}/{db.name}"


def values(url, **options):
    return MongoChanges("rows", url=url, **{"outputs": ["_id", "v"], **options})


def drain(read):
    """All rows until the reader has nothing more."""
    rows, empty = [], 0
    while empty < 2:
        rows += (more := read.read())
        empty = 0 if more or read.reader.has_unread else empty + 1
    return rows


def position_after(spout, change=lambda: None):
    with reading(spout) as read:
        drain(read)
        change()
        drain(read)
        return read.reader.position


def take_time(read):
    return read.reader._take_complete_time()


def test_the_time_of_a_quiet_collection_follows_the_oplog_but_never_passes_a_change(db, url):
    spout = values(url, metadata=["timestamp"], event_time="timestamp")
    db.rows.insert_one({"_id": -1})
    with reading(spout) as read:
        assert take_time(read) is None  # in the snapshot
    position = position_after(spout)
    written_at = datetime.now(UTC).timestamp()
    db.rows.insert_many([{"_id": number} for number in range(300)])
    with reading(spout) as quiet:
        drain(quiet)
        until(lambda: db.other.insert_one({}) and not quiet.read() and (take_time(quiet) or 0) > written_at + 1)
    with reading(spout, position) as read:
        for _ in range(29):
            read.take(10)
            assert take_time(read) is None
        *_, last = read.take(10)
        assert until(lambda: read.read() or take_time(read)) > last[-1].timestamp()


def test_the_time_of_a_field_stands_still(url):
    with reading(values(url, event_time="v")) as read:
        drain(read)
        assert take_time(read) is None


def in_context(part):
    plan = keeping(MongoChanges("rows", url="mongodb://127.0.0.1/unused")).plan
    part.prepare(TopologyContext(plan, plan.tasks["keep"].start, report_error=(errors := []).append))
    part.errors = errors
    return part


@contextmanager
def writing(sink):
    """Gives `write(fields, rows)`, which returns why rows were refused, by their index."""
    numbers = count(1)

    def write(fields, rows, number=None, previous=""):
        tups, batch = tuples(fields, rows), Batch(f"writer-{number or next(numbers)}")
        batch.previous = previous
        try:
            sink.write(tups, batch)
        except FailTuple as error:
            return {at: error.reasons[tup] for at, tup in enumerate(tups) if tup in error.reasons}
        return {}

    in_context(sink)
    try:
        yield write
    finally:
        sink.cleanup()


def stored(collection, *names):
    return [tuple([each.get(name) for name in names]) for each in collection.find()]


# The source


def test_source_conforms(db, url):
    db.rows.insert_many([{"id": n, "text": text} for n, text in [*notes(0, 30), ("x", "bad")]])
    spout = MongoChanges("rows", secret="mongo", of=Note)
    check_source(spout, [(*row, "snapshot") for row in notes(0, 30)], bad=1, secrets={"mongo": f"{url}\n"})


@pytest.mark.parametrize("collation", [None, {"locale": "en", "numericOrdering": True}])
def test_each_change_once_although_the_snapshot_is_interrupted(db, url, collation, monkeypatch):
    """Each row must follow from the state before it: no document comes twice, and no change is missing or early."""
    db.rows.drop()
    db.create_collection("rows", collation=collation, changeStreamPreAndPostImages={"enabled": True})
    dice, ids = random.Random(1), [*MIXED_IDS, *[f"{'aB'[n % 2]}{n}" for n in range(20)]]
    there = dict.fromkeys(range(0, len(ids), 2), 0) | dict.fromkeys(range(1, len(ids), 4), 0)
    db.rows.insert_many([{"_id": ids[at], "at": at, "v": 0} for at in there])
    spout, position, mirror = values(url, outputs=["at", "v"]), None, {}

    def change():
        if (at := dice.randrange(len(ids))) not in there:
            there[at] = db.rows.insert_one({"_id": ids[at], "at": at, "v": 0}) and 0
        elif dice.random() < 0.3:
            there.pop(at), db.rows.delete_one({"at": at})
        else:
            there[at] += db.rows.update_one({"at": at}, {"$inc": {"v": 1}}).modified_count

    def apply(rows):
        for at, v, op in rows:
            assert mirror.pop(at, None) == {"update": v - 1, "delete": v}.get(op), (at, v, op)
            mirror.update({} if op == "delete" else {at: v})

    for turn in range(15):
        monkeypatch.setattr("rainband.connectors.mongodb.source.reader.ROUND_S", [-1, 60][turn % 2])
        with reading(spout, position) as read:
            for _ in range(6):
                change()
                apply(read.read(dice.randint(1, 3)))
            position = read.reader.position
    with reading(spout, position) as read:
        apply(drain(read))
    assert mirror == there


def test_an_interrupted_snapshot_holds_the_watermark(db, url, tmp_path):
    db.rows.insert_many([{"_id": number, "seen": seen} for number, seen in VISITS])
    topology = count_in_stream(values(url, outputs=["_id", "seen"], event_time="seen"))
    check_interrupted_snapshot(
        topology, ChangeReader, lambda number, seen: db.rows.insert_one({"_id": number, "seen": seen}), tmp_path
    )


def test_a_snapshot_of_mixed_ids_uses_the_index(db, url):
    db.rows.insert_many([{"_id": each, "v": at} for at, each in enumerate(MIXED_IDS)])
    db.command("profile", 2)
    with reading(values(url)) as read:
        assert [read.take(1)[0][1] for _ in MIXED_IDS] == list(range(len(MIXED_IDS)))
        assert "has several types" in str(read.errors)
    assert max(each["keysExamined"] for each in db.system.profile.find({"command.singleBatch": True})) <= 3


def test_it_resumes_inside_a_transaction(db, url):
    spout, rows = values(url), []
    position = position_after(spout)
    with db.client.start_session() as session, session.start_transaction():
        db.rows.insert_many([{"_id": n} for n in range(4)], session=session)
    for _ in range(4):
        with reading(spout, position) as read:
            rows += read.take(1)
            position = read.reader.position
    assert rows == [(n, None, "insert") for n in range(4)]
    with reading(spout, position) as read:
        assert drain(read) == []


def test_updates_without_images(db, url):
    db.rows.insert_many([{"_id": n, "v": 0} for n in (1, 2)])
    with reading(values(url, metadata=["table", "before"])) as read:
        drain(read)
        db.rows.update_many({}, {"$set": {"v": 1}})
        db.rows.delete_one({"_id": 1})
        db.rows.replace_one({"_id": 2}, {"v": 2})
        expected = [(2, 2, "update"), (1, None, "delete"), (2, 2, "update")]
        assert drain(read) == [(*row, "rows", None) for row in expected]
        assert read.count("updates_left_out") == 1
        assert "changeStreamPreAndPostImages" in str(read.errors)


def test_updates_with_images_of_large_documents(db, url):
    db.command("collMod", "rows", changeStreamPreAndPostImages={"enabled": True})
    with reading(MongoChanges("rows", url=url, metadata=["before"], snapshot=False)) as read:
        db.rows.insert_one({"_id": 1, "v": ""})
        for letter in "ab":
            db.rows.update_one({}, {"$set": {"v": letter * 9_000_000}})
        db.rows.delete_one({})
        found = [(op, row["v"][:1], before) for _, row, op, before in drain(read)]
    first = {"_id": 1, "v": ""}
    assert found == [("insert", "", None), ("update", "a", first), ("update", "b", None), ("delete", "b", None)]


def test_values_of_all_types(db, url):
    uuid, odd = uuid4(), [bson.Regex("a", "i"), bson.DatetimeMS(2**60), bson.Timestamp(1, 2), bson.Binary(b"a", 4)]
    given = [bson.Int64(1), bson.Decimal128("1.10"), bson.Binary.from_uuid(uuid), MOMENT, {"$a.b": [ID]}, *odd]
    db.rows.insert_one({"_id": ID, "v": given, "$x.y": bson.DBRef("rows", ID)})
    with reading(values(url)) as read:
        ((key, found, _),) = drain(read)
    assert (key, found[:5]) == (str(ID), [1, Decimal("1.10"), uuid, MOMENT, {"$a.b": [str(ID)]}])
    assert [next(iter(each)) for each in found[5:]] == ["$regularExpression", "$date", "$timestamp", "$binary"]
    sink = MongoSink("copy", url=url, document_field="row", **MIRROR)
    with LocalCluster() as cluster:
        running = cluster.submit(piped("copy", MongoChanges("rows", url=url, metadata=["_id"]), sink))
        assert until(db.copy.find_one, running.dead_letters) == db.rows.find_one()
    assert bson.encode(db.copy.find_one()) == bson.encode(db.rows.find_one())  # which tells a long from an int


def test_drops_and_renames(db, url):
    db.rows.insert_one({"_id": 1})
    spout, truncate = values(url), (None, None, "truncate")
    position = position_after(spout)

    def rows_after(*changes):
        nonlocal position
        for change in changes:
            change()
        with reading(spout, position) as read:
            rows, position = drain(read), read.reader.position
        return rows

    def insert(name, key):
        return lambda: db[name].insert_one({"_id": key})

    assert rows_after(db.rows.drop, insert("rows", 2)) == [truncate, (2, None, "insert")]
    assert rows_after(lambda: db.rows.rename("old"), insert("old", 3)) == [truncate]
    assert rows_after(lambda: db.old.rename("rows")) == [truncate, (2, None, "snapshot"), (3, None, "snapshot")]
    assert rows_after(lambda: db.client.drop_database(db.name)) == [truncate]
    assert rows_after(insert("rows", 4)) == [(4, None, "insert")]
    assert rows_after() == []


def test_a_deploy_adds_and_removes_collections(db, url):
    db.more.insert_one({"_id": 1})
    position = position_after(values(url), lambda: db.rows.insert_one({"_id": 2}))
    db.more.insert_one({"_id": 3})
    db.rows.insert_one({"_id": 4})
    with reading(MongoChanges("more", url=url, outputs=["_id"]), position) as read:
        assert drain(read) == [(1, "snapshot"), (3, "snapshot")]


def test_a_bounded_run_is_one_snapshot(db, url):
    db.rows.insert_many([{"_id": n} for n in range(50)])
    rows = read_bounded(values(url), lambda: db.rows.delete_many({}))
    assert rows == [(n, None, "snapshot") for n in range(50)]


def test_mistakes_are_shown(server, db, url):
    db.create_collection("view", viewOn="rows", pipeline=[])
    check_failing(
        (MongoChanges("typo", url=url), "has no collection typo"),
        (MongoChanges("view", url=url), "view is a view"),
        (values(url.replace("//", "//me:s3cret@")), "Authentication failed"),
        (values(url.replace("//", "//me:s3cr:et@")), "cannot use its URL"),
        (values(f"mongodb://me:s3cret@127.0.0.1:{free_port()}/shop?serverSelectionTimeoutMS=50"), "refused"),
    )


def test_a_short_oplog_and_other_servers(server, tmp_path):
    with closing(started(lambda: MongoDb("--oplogSize=1", "--syncdelay=1"))) as own:
        own.start()
        with database(own, "shop") as db, database(server, "shop") as other:
            spout, data = values(f"{own.url}/shop"), own.directory / "data"
            for each in (db, other):
                each.rows.insert_one({"_id": 1})
            old = position_after(spout, lambda: db.rows.insert_one({"_id": 2}))
            until(
                lambda: (
                    other.command("insert", "rows", documents=[{}])["operationTime"]
                    > db.command("ping")["operationTime"]
                )
            )
            with (
                pytest.raises(UsageError, match="not the collection that was read"),
                reading(values(f"{server.url}/shop"), old),
            ):
                pass

            with reading(spout, old) as idle:
                first = db.client.local.oplog.rs.find_one({"o._id": 2})["ts"]

                def has_aged_out():
                    db.busy.insert_one({"v": "x" * 100_000})
                    assert drain(idle) == []
                    return db.client.local.oplog.rs.find_one()["ts"] > first

                until(has_aged_out)
                fresh = idle.reader.position
            with (
                pytest.raises(UsageError, match=r"oplog .* no longer has.*--drop-state rows"),
                reading(spout, old) as read,
            ):
                drain(read)

            own.kill()
            shutil.copytree(data, tmp_path / "backup")
            own.argv.remove("--syncdelay=1")
            own.start()
            db.rows.insert_one({"_id": 4})
            with reading(spout, fresh) as read:
                assert drain(read) == [(4, None, "insert")]
                db.busy.insert_one({})
                drain(read)
                ahead = read.reader.position
            own.kill()
            shutil.rmtree(data)
            shutil.move(tmp_path / "backup", data)
            own.start()
            with pytest.raises(UsageError, match="possibly after a restore"), reading(spout, ahead):
                pass


# The sink


@pytest.mark.parametrize("key", [(), ["id"]])
def test_sink_conforms(db, url, key):
    db.command("collMod", "rows", validator={"text": {"$ne": "bad"}})

    def read():
        rows = stored(db.rows, "id", "text")
        return [[int(str(each)) if type(each) is bson.Decimal128 else each for each in row] for row in rows]

    # Without a time budget, every fault is tried, however slow the machine is.
    assert check_sink(MongoSink("rows", url=url, key=key), read, refused="bad", faults_s=float("inf")) == []


def test_values_are_unchanged_or_refused(db, url):
    deep = []
    for _ in range(250):
        deep = [deep]
    good = {
        2**63 - 1: 2**63 - 1, 2**63: bson.Decimal128(str(2**63)), Decimal("1.10"): bson.Decimal128("1.10"),
        MOMENT: MOMENT, date(2026, 3, 4): datetime(2026, 3, 4, tzinfo=UTC), str(ID): str(ID),
        UUID(int=1): bson.Binary.from_uuid(UUID(int=1)), "a" * 16_000_000: "a" * 16_000_000,
    }  # fmt: skip
    bad = [10**34 + 1, Decimal(f"0.{'1' * 35}"), MOMENT.replace(microsecond=1), {1: 2}, {"\0": 1}, "\ud83d", deep]
    with writing(MongoSink("rows", url=url)) as write:
        refused = write("v", [[value] for value in [*bad, "a" * 17_000_000, *good]])
    assert list(refused) == list(range(len(bad) + 1))
    assert "cut_times" in refused[2]
    assert stored(db.rows, "v") == [(value,) for value in good.values()]
    with writing(MongoSink("cut", url=url, cut_times=True, object_ids=["_id"])) as write:
        assert write("_id v", [[str(ID), MOMENT.replace(microsecond=8999)]], 2) == {}
        assert list(write("\ud83d", [[10**40 + 1]], 3)) == [0]
    assert stored(db.cut, "_id", "v") == [(ID, MOMENT)]


@pytest.mark.parametrize("key", ["k", "_id"])
def test_values_and_names_never_become_operators(db, url, key):
    db.rows.insert_one(bystander := {"_id": "other", "k": "other"})
    with writing(MongoSink("rows", url=url, key=[key], delete_if={"op": "delete"})) as write:
        write(f"{key} op", [[{"$ne": None}, "delete"], [{"$regex": ""}, "delete"]])
        for fields, row in [("$set a.b", [{"x": 1}, "$k"]), ("v a.b", [{"$inc": 1}, "$$ROOT"])]:
            assert write(f"{key} {fields} op", [[1, *row, ""]]) == {}
            assert write(f"{key} {fields} op", [[1, UNSET, row[1], ""]]) == {}
            found = db.rows.find_one({key: 1})
            assert found == {"_id": found["_id"], key: 1, **dict(zip(fields.split(), row, strict=True))}
        refused = write(f"{key} op", [[["other"], ""], [{"$ne": None}, ""]])
    assert list(refused) == ([0] if key == "k" else [0, 1])
    assert db.rows.find_one({"_id": "other"}) == bystander
    assert db.rows.count_documents({}) == 4 - len(refused)


def test_none_as_a_key_finds_no_document_without_that_field(db, url):
    db.rows.insert_one({"v": 0})
    with writing(MongoSink("rows", url=url, key=["k"])) as write:
        assert write("k v", [[None, 1], [None, 2]]) == {}
    assert stored(db.rows, "v") == [(0,), (2,)]


def test_upserts_deletes_and_a_large_truncate(db, url):
    db.rows.insert_many([{"_id": n} for n in range(4500)])
    db.rows.create_index("v", unique=True, sparse=True)
    with writing(MongoSink("rows", url=url, **MIRROR)) as write:
        rows = [(1, "a", ""), (None, None, "truncate"), (2, "a", ""), (3, "b", ""), (3, "a", ""), (4, "c", "")]
        assert list(write("_id v op", [*rows, (4, None, "delete"), (None, "d", "")])) == [4]
    assert sorted(stored(db.rows, "v", "_id")) == [("a", 2), ("b", 3), ("d", None)]


def test_a_large_batch_with_refusals_a_death_and_racing_copies(db, url):
    db.rows.create_index("u", unique=True, partialFilterExpression={"u": {"$gt": 0}})
    rows, results = [(n, int(n % 1000 == 999)) for n in range(7000)], []
    with writing(dying := MongoSink("rows", url=url)) as write:
        write("n u", [(-1, 0)])
        writer = dying._writer
        writer._advance(Batch("writer-2"), 0, writer._steps(tups := tuples("n u", rows), 0, []), tups)
        writer.session.start_transaction()  # it stays open, as after kill -9
        writer.batches.update_one({"_id": "writer"}, {"$inc": {"transactions": 1}}, session=writer.session)

        def race():
            with writing(MongoSink("rows", url=url)) as write:
                for _ in range(5):
                    try:
                        return results.append(list(write("n u", rows, 2)))
                    except ConnectionError:  # the other copy has ended its session
                        continue

        threads = [threading.Thread(target=race) for _ in range(2)]
        for method in ("start", "join"):
            for thread in threads:
                getattr(thread, method)()
    race()
    refused = list(range(1999, 7000, 1000))
    assert results == [refused] * 3
    assert sorted(stored(db.rows, "n")) == [(n,) for n in range(-1, 7000) if n not in refused]


def test_longs_keep_their_type(db, url):
    with writing(MongoSink("rows", url=url, longs=["stated"])) as write:
        write("kept stated plain", decode_rows(encode_rows([([bson.Int64(1)], {"a": [2, True]}, 3)])))
    assert db.rows.count_documents({"kept": LONG, "stated.a": LONG, "plain": {"$type": "int"}}) == 1
    script = f"""
        CREATE TABLE copy (big BIGINT, bigs BIGINT[], small INT) WITH (connector = 'mongodb', url = '{url}');
        INSERT INTO copy SELECT 1, [2], 3"""
    check_query(script, lambda: db.copy.count_documents({"big": LONG, "bigs": LONG, "small": {"$type": "int"}}))


@pytest.mark.parametrize("key", ["_id", "n"])
def test_documents_exchange_the_values_of_a_unique_index(db, url, key):
    db.rows.create_index("email", unique=True)
    with writing(MongoSink("rows", url=url, key=[key], delete_if={"op": "delete"})) as write:

        def change(*rows):
            return write(f"{key} email op", [(number, email, "set" if email else "delete") for number, email in rows])

        change(*enumerate("abcdef"))
        ids = stored(db.rows, "_id")
        assert change((5, "z"), (0, "b"), (1, "a"), (0, "b"), (2, "d"), (3, "e"), (4, "c")) == {}
        assert sorted(stored(db.rows, key, "email")) == list(enumerate("badecz"))
        assert sorted(stored(db.rows, "_id")) == sorted(ids)
        # 1 keeps its value, and 3 has no row in the batch.
        refused = change((0, "a"), (1, "a"), (2, "e"), (4, "z"), (5, None))
        assert [(at, "duplicate key" in why) for at, why in refused.items()] == [(0, True), (2, True)]
    assert sorted(stored(db.rows, key, "email")) == list(enumerate("badez"))


def test_a_unique_index_without_post_images_gets_a_notice(db, url):
    db.rows.create_index("email", unique=True)
    with LocalCluster() as cluster:
        running = cluster.submit(keeping(values(url)))
        assert "a unique index but no post-images" in str(until(running.errors))


def test_rows_that_were_all_refused_are_written_by_the_corrected_sink(db, url):
    rows = [(n, MOMENT.replace(microsecond=8001)) for n in range(2500)]
    for cut_times, refused in (False, 2500), (False, 2500), (True, 0), (True, 0):
        with writing(MongoSink("rows", url=url, cut_times=cut_times)) as write:
            assert len(write("n at", rows, 1)) == refused
    assert stored(db.rows, "n", "at") == [(n, MOMENT) for n in range(2500)]


def test_a_restore_is_noticed_across_a_deploy(db, url):
    topology = piped("copying", values(url), MongoSink("copy", url=url))
    with LocalCluster() as cluster:
        for number in range(3):
            running = cluster.submit(topology, replace=number > 0)
            if number == 2:
                db.rainband_batches.drop()
            db.rows.insert_one({"_id": number})
            until(lambda: db.copy.count_documents({}) == db.rows.count_documents({}), running.errors)
        until(lambda: "restored or replaced" in str(running.errors()), running.errors)


def test_earlier_rows_and_a_restored_database(db, url):
    with writing(sink := MongoSink("rows", url=url, key=["n"])) as write:
        write("n", [[1]])
        write("n", [[2]], previous="writer-1")
        assert sink.errors == []
        assert [list(index["key"]) for index in db.rows.list_indexes()] == [["_id"], ["n"]]
        db.rainband_batches.drop()
        write("n", [[3]], previous="writer-2")
        assert "restored or replaced" in str(sink.errors)
    db.more.insert_one({"_id": 4})
    with LocalCluster() as cluster:
        spout = MongoChanges("more", url=url, outputs=["_id"])
        running = cluster.submit(piped("owning", spout, MongoSink("rows", url=url, owns_table=True, **MIRROR)))
        until(lambda: stored(db.rows, "_id") == [(4,)], running.errors)


# The table, SQL, and real processes


@dataclass
class Customer:
    name: str
    age: int = 0


def test_table(db, url):
    keys = {ID: str(ID), 1: 1.0, MOMENT: MOMENT, bson.Binary.from_uuid(UUID(int=1)): UUID(int=1), "$a": "$a"}
    db.rows.insert_many([{"_id": key, "name": str(at), "zone": [at]} for at, key in enumerate(keys)])
    db.rows.insert_many([{"_id": True, "name": "a", "zone": 1}, {"_id": 7, "name": "b", "age": "old"}])
    table, pairs = (in_context(MongoTable("rows", url=url, key=key, of=Customer)) for key in ("_id", ["name", "zone"]))
    found = table([*keys.values(), 7, 8, "1", 10**40 + 1, "\ud83d"])
    assert "field 'age'" in str(found.pop(7))
    assert found == {key: Customer(str(at)) for at, key in enumerate(keys.values())}
    assert table([True]) == {True: Customer("a")}
    assert pairs([("a", 1), ("1", 1), ("a", 2)]) == {("a", 1): Customer("a")}
    db.rows.drop()
    with pytest.raises(TableUnavailable, match="no such collection"):
        table([1])
    pairs.cleanup()


def test_sql_looks_up_a_uuid_in_both_forms(db, url, tmp_path):
    ids = [UUID(int=1), UUID(int=2)]
    db.rows.insert_many([{"_id": bson.Binary.from_uuid(ids[0]), "n": 1}, {"_id": str(ids[1]), "n": 2}])
    (path := tmp_path / "visits.csv").write_text(f"who\n{ids[0]}\n{ids[1]}\n")
    script = f"""
        CREATE TABLE visits (who UUID) WITH (connector = 'file', path = '{path}');
        CREATE TABLE "rows" (_id UUID PRIMARY KEY, n INT) WITH (connector = 'mongodb', url = '{url}', cache_s = 9);
        CREATE TABLE found (n INT) WITH (connector = 'mongodb', url = '{url}');
        INSERT INTO found SELECT n FROM visits JOIN "rows" ON who = _id"""
    check_query(script, lambda: sorted(stored(db.found, "n")) == [(1,), (2,)])


def test_sql(db, url):
    db.people.insert_many([{"_id": ID, "zone": "east"}, {"_id": "b", "zone": "west"}])
    db.rows.insert_many([{"_id": n, "who": [ID, "b"][n % 2], "price": bson.Decimal128("1.10")} for n in range(4)])
    mongo = f"connector = 'mongodb', url = '{url}'"
    script = f"""
        CREATE TABLE "rows" (_id BIGINT PRIMARY KEY, who VARCHAR, price DECIMAL(9, 2), tags STRUCT(a INT[]))
        WITH ({mongo});
        CREATE TABLE people (_id VARCHAR PRIMARY KEY, zone VARCHAR) WITH ({mongo}, cache_s = 60);
        CREATE TABLE totals (zone VARCHAR PRIMARY KEY, total DECIMAL(9, 2)) WITH ({mongo});
        CREATE TABLE copy (_id BIGINT PRIMARY KEY, tags STRUCT(a INT[])) WITH ({mongo});
        INSERT INTO totals SELECT zone, sum(price) FROM "rows" JOIN people ON who = people._id GROUP BY zone;
        INSERT INTO copy SELECT _id, tags FROM "rows";
    """

    def wait(**totals):
        def found():
            return {zone: str(total) for zone, total in stored(db.totals, "zone", "total")}

        until(lambda: found() == totals, lambda: (found(), running.errors()))

    with LocalCluster() as cluster:
        running = cluster.submit(Query(script).topology(), config=QUICK)
        wait(east="2.20", west="2.20")
        db.rows.delete_many({"who": "b"})
        db.rows.update_one({"_id": 0}, {"$set": {"price": 5, "tags": {"a": [1]}}})
        wait(east="6.10")
        until(lambda: db.copy.find_one({"_id": 0})["tags"])
        assert db.copy.find_one({"_id": 0})["tags"] == {"a": [1]}
        db.rows.update_one({"_id": 0}, {"$set": {"price": "free"}})  # a dead letter, which leaves the results
        wait(east="1.10")
        db.rows.drop()
        wait()
    with pytest.raises(UsageError, match="only by its _id"):
        check_query(f"CREATE TABLE t (n INT PRIMARY KEY) WITH ({mongo}); SELECT * FROM t", bool)


def test_the_editor_finds_columns_and_rows(db, url, monkeypatch):
    monkeypatch.setattr("rainband.ui.editor.previews.samples.READ_S", 60.0)
    db.rows.insert_one({"_id": ID, "n": 1, "price": bson.Decimal128("1.10"), "at": MOMENT, "tags": ["a"]})
    script = f"CREATE TABLE t WITH (connector = 'mongodb', url = '{url}', collection = 'rows'); SELECT * FROM t"
    step = dict(Previewer(Secrets(None)).steps(PreviewOrder(script)))["t"]
    assert (step.key, step.count) == (("_id",), 1)
    assert step.types == ("VARCHAR", "BIGINT", "DECIMAL(38,9)", "TIMESTAMPTZ", "VARCHAR[]")


def test_enrich(db, url):
    db.rows.insert_one({"_id": ID, "name": "Ann"})
    bolt = EnrichBolt(MongoTable("rows", url=url, of=Customer), "who")
    assert [row[2] for row in run_bolt(bolt, [[str(ID)], ["x"]], fields=["who"])] == [Customer("Ann"), None]


def test_each_row_once_although_workers_and_server_die(server, db, url):
    def topology(tasks):
        builder = TopologyBuilder("mirror", config={**QUICK, "topology.workers": 2})
        builder.set_spout("rows", values(url))
        mirror = MongoSink("copy", url=url, key=["_id"], delete_if={"op": "delete"})
        builder.set_bolt("copy", mirror, parallelism=tasks).fields_grouping("rows", ["_id"])
        log = MongoSink("log", url=url)
        builder.set_spout("again", values(url, outputs=["v"]))
        builder.set_bolt("log", log, parallelism=tasks).shuffle_grouping("again")
        return builder.create_topology()

    def send(rows):
        db.rows.insert_many([{"_id": [n, str(n), bson.ObjectId()][n % 3], "v": n} for n in islice(numbers, rows)])

    def wait():
        def is_equal():
            return Counter(stored(db.copy, "_id", "v")) == Counter(stored(db.rows, "_id", "v"))

        until(is_equal, running.errors)

    numbers = count()
    send(10_000)
    with LocalCluster(processes=True) as cluster:
        running = cluster.submit(topology(2))
        until(db.log.find_one, running.errors)
        for disturb in (cluster.kill_worker, lambda: (server.kill(), server.start())):
            send(300)
            disturb()
            send(300)
            wait()
        running = cluster.submit(topology(3), replace=True)
        send(300)
        until(lambda: db.log.count_documents({}) >= db.rows.count_documents({}), running.errors)
        assert sorted(stored(db.log, "v")) == sorted(stored(db.rows, "v"))
        db.rows.delete_many({"v": {"$lt": 100}})
        db.rows.update_many({"v": {"$lt": 200}}, {"$set": {"v": -1}})
        wait()
