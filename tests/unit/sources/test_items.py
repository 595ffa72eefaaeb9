"""`Json(each=)` reads a row from each item of a document."""

import gzip
import json
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from functools import partial
from typing import Any

import pytest

from kit.connectors import reading
from kit.items import EVENTS, message
from kit.notes import Note
from kit.reading import Keep, keeping, kept, read
from rainband import Bolt, LocalCluster, UsageError, as_model, drive_topology
from rainband.connectors.files.source.tracking import Position
from rainband.errors import Refused
from rainband.formats import Decoder, Fields, Json
from rainband.formats.splitting import JsonSplitter
from rainband.sinks import PrintSink
from rainband.sources import FileSpout, IterableSpout, KafkaSpout, RedisStreamSpout

A, B = message([1, 2]), message([3], "b")
ROWS = [(1, "a"), (2, "a"), (3, "b")]
SEEN = []


class Stateless(Bolt):
    def execute(self, tup):
        SEEN.append(tup.values)


with_and_without_state = pytest.mark.parametrize("bolt", [None, Stateless()])


@dataclass
class Loose:
    id: Any
    text: str


@dataclass
class Sale:
    price: Decimal
    day: date


@dataclass
class Doubled:
    id: int

    def __post_init__(self):
        self.given = self.id
        self.id *= 2


class KeepModels(Keep):
    def execute(self, tup):
        self.rows.append(vars(as_model(tup, Doubled)))


class OwnDecode(KafkaSpout):
    def decode(self, message):
        return [1]


@pytest.fixture
def file(tmp_path):
    def write(content, name="in.json"):
        (tmp_path / name).write_bytes(content.encode() if isinstance(content, str) else content)
        return tmp_path / name

    return write


@pytest.fixture
def cluster():
    SEEN.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        yield cluster


@pytest.mark.parametrize(
    ("text", "bad"),
    [
        (f"{A}\n{B}\n", 0),
        (A + B, 0),
        (f"\ufeff[{A},\r\n{B}]", 0),
        (message([1, 2], indent=0) + message([3], "b", indent=2), 0),
        (f'{A}\n{{"events": []}}\n{{"events": null}}\nnull\n\n{B}', 0),
        (A + '{"text": "b", "events": {"id": 3, "text": 7}}', 0),
        (A + r'{"text": "b", "NaN": NaN, "events": [{"id": 3, "x": [-Infinity, "\uD800"]}]}', 0),
        (f'{A}\n{{"error": "busy"}}\n{{"events": 5}}\n{B}', 2),
        (f'{A}{{"events": [oops]}}{B}', 1),
        (A + '{"text": "b", "events": [{}, null, [{"id": 9}], "a:}", {"id": 3}]}', 4),
        (A.encode() + b'{"x": "\xc3\xa9", "text": "b", "events": [{"id": "\xff"}, {"id": 3}]}', 1),
        *[(f"{A}\n{A[:size]}\n{B}\n", 1) for size in (1, 5, 12, 20, 22)],
    ],
)
def test_layouts_and_shapes(file, text, bad):
    rows, letters = read(FileSpout(file(text), of=Note, format=EVENTS))
    assert (rows, len(letters)) == (ROWS, bad)


def test_a_document_is_not_split_wherever_a_read_ends():
    data = message([float("nan"), -float("inf"), 1.5e-9, True, None, "😀\\"], indent=0).encode()
    assert not any(JsonSplitter(["events"]).split(data[:size], 9, False).records for size in range(len(data)))


def test_paths_and_inferred_fields(file):
    path = file(gzip.compress(b'{"a": {"b.c": [{"n": 1}, {}]}, "from": {"id": 7}, "n": 2}'), "in.json.gz")
    spout = FileSpout(path, format=Json(each='$.a."b.c"', envelope={"sender": "from.id"}), metadata=["path"])
    assert read(spout) == ([(1, 7, str(path)), (None, 7, str(path))], [])


def notices_of(cluster, spout, seconds=3):
    running = cluster.submit(keeping(spout))
    cluster.advance(seconds)
    return [notice.error for notice in running.errors()]


@pytest.mark.parametrize(
    ("entry", "field"),
    [("meta.at", "at"), ('$.meta."a.b"', "a.b"), ("flat.key", "flat.key"), ("tags[]", "tags[]"), ("$id", "$id")],
)
def test_a_listed_entry_is_a_path_or_else_one_key(file, cluster, entry, field):
    path = file('{"meta": {"at": 7, "a.b": 7}, "flat.key": 7, "tags[]": 7, "$id": 7, "rows": [{}]}', "in.geojson")
    spout = FileSpout(path, outputs=[field], format=Json(each="rows", envelope=[entry]))
    assert read(spout) == ([(7,)], [])
    assert notices_of(cluster, spout) == []


@pytest.mark.parametrize(("count", "follow", "seconds"), [(1, False, 1), (50, True, 1), (1, True, 8)])
def test_a_path_that_matches_nothing_gets_one_notice(file, cluster, count, follow, seconds):
    format = Json(each="events", envelope=["text", "meta.at"])
    (notice,) = notices_of(cluster, FileSpout(file(f"{A}\n" * count), of=Note, format=format, follow=follow), seconds)
    assert "nothing matches 'meta.at' in the first messages" in notice
    assert "['events', 'text']" in notice


def test_a_path_that_only_some_messages_have_gets_no_notice(file, cluster):
    path = file(f"{A}\n" * 10 + '{"events": [{"id": 3}], "text": "b", "at": null}\n' + f"{A}\n" * 30)
    assert notices_of(cluster, FileSpout(path, of=Note, format=Json(each="events", envelope=["text", "at"]))) == []


@pytest.mark.parametrize(
    ("entries", "top_level", "row"),
    [
        (["from.id", "to.id"], {"from.id": 1, "to.id": 2}, {"id": 0, "from.id": 1, "to.id": 2}),
        (["from.id", "to.id"], {"from": {"id": 1}, "to": {"id": 2}}, {"id": 0, "from.id": 1, "to.id": 2}),
        (["id", "to.id"], {"id": 1, "to.id": 2}, {"id": 1, "to.id": 2}),
        (["rows.count"], {"rows.count": 1}, {"id": 0, "rows.count": 1}),
        (["to.id"], {"to.id": 1, "to": {"id": 2}}, {"id": 0, "to.id": 1}),
    ],
)
def test_entries_that_keep_their_whole_text(file, cluster, entries, top_level, row):
    path = file(json.dumps({"rows": [{"id": 0}], **top_level}))
    spout = FileSpout(path, format=Json(each="rows", envelope=entries))
    assert list(spout.default_fields()) == list(row)
    assert read(spout) == ([tuple(row.values())], [])
    assert notices_of(cluster, spout) == []


def test_a_path_that_overwrites_a_field_of_the_items_gets_one_notice(file, cluster):
    path = file('{"device": {"id": 9}, "rows": [{"id": 1}]}\n' * 3)
    (notice,) = notices_of(cluster, FileSpout(path, format=Json(each="rows", envelope=["device.id"])))
    assert "envelope={'device_id': 'device.id'}" in notice


def test_geojson_is_json(file):
    assert read(FileSpout(file('{"type": "Feature"}', "in.geojson"), outputs=["type"])) == ([("Feature",)], [])


def test_inferring_fields_names_a_wrong_path(file):
    with pytest.raises(UsageError, match="objects at each='evnts'"):
        FileSpout(file(A), format=Json(each="evnts"))


def test_top_level_arrays_are_streamed(file):
    path = file(json.dumps([{"n": n} for n in range(300)]) + '\nnull\n[]\n{"n": 300}\n[{"n": 301}]')
    rows, letters = read(FileSpout(path, format=Json(each="$")), config={"topology.max.value.bytes": 2000})
    assert (rows, letters) == ([(n,) for n in range(302)], [])


@pytest.mark.parametrize("indent", [None, 0, 2])
def test_a_null_or_an_array_is_a_bad_item_of_a_top_level_array(file, indent):
    items = [[{"n": 8}, {"n": 9}], None, {"n": 1}, [], {"n": 2}, None]
    data = f"null\n{json.dumps(items, indent=indent)}\n[ ]\nnull\n[null]\nnull\n".encode()
    rows, letters = read(FileSpout(file(data), format=Json(each="$")))
    assert rows == [(1,), (2,)]
    assert [json.loads(raw) for raw, _ in letters] == [[items[0]], [None], [[]], [None], [None]]
    for size in range(len(data)):
        first = JsonSplitter([]).split(data[:size], 99, False)
        rest = JsonSplitter([]).split(data[first.size :], 99, True)
        assert [json.loads(item) for item in [*first.records, *rest.records] if item] == [*items, None]


def test_decimals_are_exact_and_dates_follow_their_file(file):
    path = file('{"price": 0.12345678901234567891, "sales": [{"day": "03/04/2026"}, {"day": "25/04/2026"}]}')
    rows, _ = read(FileSpout(path, of=Sale, format=Json(each="sales", envelope=["price"])))
    assert rows[0] == (Decimal("0.12345678901234567891"), date(2026, 4, 3))


@pytest.mark.parametrize(("format", "texts"), [(EVENTS, "aab"), (Json(), "ab")])
def test_reading_continues_behind_an_oversized_document(file, format, texts, monkeypatch):
    monkeypatch.setattr("rainband.formats.splitting.PARSED_MAX", 100_000)
    spout = FileSpout(file(A + "  " + message(range(80_000)) + B), outputs=["text"], format=format)
    rows, [(raw, reason)] = read(spout, config={"topology.max.value.bytes": 400_000})
    assert rows == list(zip(texts))
    assert raw.startswith('{"events"')
    assert "larger than topology.max.value.bytes" in reason


@pytest.mark.parametrize("limit", [1, 2, 5])
def test_reading_resumes_at_every_position(file, limit):
    text = "\n".join(message(ids) for ids in (range(7), [], [7], range(8, 12), [12, 13]))
    spout = FileSpout(file(text), of=Note, format=EVENTS)
    rows, position = [], None
    while len(rows) < 14:
        with reading(spout, position) as session:
            rows += filter(None, session.read(limit))
            position = session.reader.position
    assert rows == [(n, "a") for n in range(14)]
    assert Position.from_tuple(position).items == 0


def test_a_position_inside_a_document_is_checked(file):
    path = file(message(range(5)))
    with reading(FileSpout(path, of=Note, format=EVENTS)) as session:
        session.read(2)
    position = session.reader.position
    with pytest.raises(UsageError, match="inside a document"), reading(FileSpout(path, of=Note), position):
        pass
    with reading(FileSpout(file(message([5, 6, 7])), of=Note, format=EVENTS, rereads=True), position) as session:
        assert session.read() + session.read() == [(5, "a"), (6, "a"), (7, "a")]
        assert "was changed" in str(session.errors)


@pytest.mark.slow
@with_and_without_state
def test_a_deploy_cannot_change_each_inside_a_document(file, cluster, bolt):
    path = file(message(["bad"] * 30))

    def deploy(model, format):
        running = cluster.submit(
            keeping(FileSpout(path, of=model, format=format, follow=True), bolt=bolt), replace=True
        )
        cluster.advance(5)
        return running

    deploy(Note, EVENTS)  # which holds its position after ten bad items
    cluster.kill_worker()
    cluster.advance(10)
    for format in (Json(), Json(each="others")):
        with pytest.raises(Refused, match="inside a document that it reads with each='events'"):
            deploy(Loose, format)
    running = deploy(Loose, Json(each="$.events", envelope={"text": "text", "more": "text"}))
    assert (SEEN if bolt else kept(running)) == [("bad", "a")] * 20
    deploy(Loose, Json())


@pytest.mark.slow
@with_and_without_state
def test_a_replay_keeps_only_the_bad_items(file, cluster, bolt):
    text = "long" * 500
    path = file(message([1, "bad", 2], text))

    def replay(model, format):
        running = cluster.submit(
            keeping(FileSpout(path, of=model, format=format, follow=True), bolt=bolt), replace=True
        )
        cluster.advance(3)
        running.replay_dead_letters()
        cluster.kill_worker()
        cluster.advance(10)
        return SEEN if bolt else kept(running), running.dead_letters().letters

    _, (letter,) = replay(Note, Json())
    assert 'format=Json(each="events", envelope=["text"])' in letter.error
    assert replay(Note, Json(each="events")) == ([], (letter,))
    rows, (letter,) = replay(Note, EVENTS)
    assert rows == [(1, text), (2, text)]
    assert "line 1, item 2: ValueError: field 'id'" in letter.error
    assert replay(Loose, EVENTS) == ([(1, text), (2, text), ("bad", text)], ())


@pytest.mark.parametrize(
    "build",
    [partial(KafkaSpout, servers="127.0.0.1", metadata=["topic"]), partial(FileSpout, check=False, metadata=["path"])],
)
def test_sent_messages_are_split_and_their_model_runs_once(build):
    with drive_topology(keeping(build("in", of=Doubled, format=EVENTS), bolt=KeepModels())) as job:
        job.send("rows", message([1, "bad", 2]).encode(), message([]).encode(), message([3]).encode())
        assert kept(job) == [{"id": 2 * n, "given": n} for n in (1, 2, 3)]


@pytest.mark.slow
def test_a_model_runs_once_for_read_and_replayed_items(file, cluster):
    for name, ids, format in ("a.json", [1, 2], Json()), ("b.json", [3, 4], EVENTS):
        spout = FileSpout(file(message(ids), name), of=Doubled, format=format, follow=True, metadata=["path"])
        running = cluster.submit(keeping(spout, bolt=KeepModels()), replace=True)
        cluster.advance(3)
    running.replay_dead_letters()
    cluster.advance(3)
    assert kept(running) == [{"id": 2 * n, "given": n} for n in (3, 4, 1, 2)]


def test_errors_recommend_each_only_where_it_works():
    messages = [b'[{"id": 1}]', b'{"data": {"rows": [{"id": 1}]}}', b"[1, 2]", b'{"tags": [{"name": 1}]}']
    array, wrapped, *others = Decoder(Fields(["id"]), Json()).decode(messages)
    assert 'Json(each="$")' in str(array)
    assert 'Json(each="data.rows")' in str(wrapped)
    _, letters = read(IterableSpout(messages, outputs=["id"], format=Json()))
    assert "flat_map" in letters[0][1]
    assert "each=" not in str([others, letters])


@pytest.mark.parametrize(
    "build",
    [
        lambda: Json(each="a[0].b"),
        lambda: Json(each="a.*"),
        lambda: Json(envelope=["text"]),
        lambda: Json(each="a", envelope="text"),
        lambda: Json(each="a.b", envelope=["a"]),
        lambda: Json(each="a", envelope={"id": "a.id"}),
        lambda: Json(each="a", registry="http://127.0.0.1"),
        lambda: PrintSink(format=EVENTS),
        lambda: IterableSpout([A], of=Note, format=EVENTS),
        lambda: RedisStreamSpout("in", url="redis://127.0.0.1", of=Note, format=EVENTS),
        lambda: OwnDecode("in", servers="127.0.0.1", of=Note, format=EVENTS),
        lambda: Decoder(Fields(["id"]), EVENTS).decode([A]),
    ],
)
def test_refusals(build):
    with pytest.raises(UsageError, match=r"each|path"):
        build()
