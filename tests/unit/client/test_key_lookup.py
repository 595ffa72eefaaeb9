"""Whatever `rainband state --all` lists is found by the text that it shows, by the command and over HTTP."""

import json
import shlex
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from ipaddress import ip_address
from pathlib import PurePosixPath
from types import SimpleNamespace
from uuid import UUID

import pytest

from rainband import LocalCluster, Spout, State, TopologyBuilder, Tumbling, WindowedBolt
from rainband.cli import options
from rainband.cli.main import run
from rainband.client.monitoring.states import StateReader
from rainband.core.clock import SystemClock
from rainband.streams import StreamBuilder
from rainband.ui.states import StateRoute, WantedStates


class Size(Enum):
    SMALL = "small"


@dataclass(frozen=True)
class Seat:
    row: int
    letter: str


ID = UUID(int=7)
KEYS = [
    *("tea", "New  York", "it's", 'a "b" $c\'', "", "a\nb", "17", "null", "b'x'", "é", "2026-01-01", 17, -0.1, None),
    *(ID, date(2026, 3, 2), datetime(2026, 3, 2, 10), datetime(2026, 3, 2, 10, tzinfo=UTC), time(9), timedelta(1)),
    *(Decimal("0.10"), Decimal(8), float("inf"), b"\xff raw", ("tea", 300), (ID, date(2026, 3, 2)), ("one",)),
    *(frozenset({2, 1, 30}), Size.SMALL, Seat(1, "a"), ("ann", Size.SMALL), ip_address("10.0.0.1")),
    *(-7, "--all", PurePosixPath("/a/b c")),
]


class Hourly(WindowedBolt):
    window = Tumbling(3600)
    lateness_s = 10_000
    cents = State(0)

    def execute(self, tup):
        self.cents += tup["cents"]

    def execute_window(self, window):
        pass


class Job:
    def __init__(self, cluster, topology, monkeypatch, capsys):
        self.cluster = cluster
        self.capsys = capsys
        self.running = cluster.submit(topology)
        cluster.advance(5)
        client = SimpleNamespace(topology=lambda *_, **__: self.running, close=lambda: None)
        monkeypatch.setattr(options, "connect", lambda *_: client)

    def type(self, *words):
        assert run(["state", "job", "total", *words]) == 0
        return self.capsys.readouterr().out.splitlines()

    def post(self, **body):
        return json.loads(StateRoute(self.cluster, SystemClock()).answer("job", WantedStates("total", **body)))

    def check_listed_keys(self):
        listed = dict(line.rsplit(": ", 1) for line in self.type("--all"))
        page = self.post()
        assert [self.type(*shlex.split(text))[0] for text in listed] == list(listed.values())
        assert self.post(texts=list(listed))["states"] == page["states"]
        assert self.post(keys=page["keys"])["states"] == page["states"]
        return listed


@pytest.fixture
def start(monkeypatch, capsys):
    with LocalCluster(virtual_clock=True) as cluster:
        yield lambda builder: Job(cluster, builder.create_topology(), monkeypatch, capsys)


def open_source(rows, outputs):
    """Its input never ends, so windows stay open."""

    class Rows(Spout):
        event_time = "at"

        def next_tuple(self):
            if rows:
                self.emit(rows.pop(0), message_id=len(rows))

    Rows.outputs = outputs
    return Rows()


def count_keys(keys):
    """The total of each key is its place in the list, from 1."""
    builder = StreamBuilder("job")
    rows = builder.source(list(enumerate(keys, 1)))
    rows.key_by(lambda row: row[1]).sum(lambda row: row[0], name="total").to("end", len)
    return builder


def test_keys_of_every_type(start):
    job = start(count_keys(KEYS))
    listed = job.check_listed_keys()
    assert len(listed) == len(KEYS)
    assert {"'tea'", "'\"17\"'", "17", f"'{ID}'", "'2026-03-02'", "'tea' 300"} <= listed.keys()
    assert job.post(texts=["New  York", "it's", '["tea",300]', "tea 301"])["states"] == [
        *[{"value": KEYS.index(key) + 1} for key in ("New  York", "it's", ("tea", 300))],
        {},
    ]


def test_a_key_of_several_fields_is_found_and_deleted_by_its_words(start):
    builder = StreamBuilder("job")
    rows = [{"id": ID, "cents": 300}, {"id": ID, "cents": 5}]
    builder.source(rows).key_by("id", "cents").sum(lambda _: float("inf"), name="total").to("end", len)
    job = start(builder)
    assert job.post(keys=[[str(ID), 300]])["states"] == [{"value": "Infinity"}]
    assert job.type(str(ID))[0].endswith("total ID CENTS")
    job.type(str(ID), "300", "--delete")
    assert list(job.check_listed_keys()) == [f"'{ID}' 5"]


def test_a_windowed_total_of_a_stream_takes_only_the_key(start):
    builder = StreamBuilder("job")
    rows = builder.source(open_source([("tea", 300, 7200), ("tea", 500, 7201)], ["item", "cents", "at"]))
    rows.key_by("item").window(Tumbling(3600), lateness_s=5).sum("cents", name="total").to("end", len)
    job = start(builder)
    assert "800" in job.check_listed_keys()["'tea'"]
    assert job.type("tea", "7200")[0].endswith("total ITEM")


@pytest.mark.parametrize("fields", [["item"], ["item", "shop"]])
def test_a_window_that_folds_is_found_by_its_start(start, fields):
    builder = StreamBuilder("job")
    rows = [("tea", "north", 300, 7200), ("tea", "north", 500, 7201)]
    keyed = builder.source(open_source(rows, ["item", "shop", "cents", "at"])).key_by(*fields)
    windows = keyed.window(Tumbling(3600), lateness_s=5)
    windows.aggregate(0, lambda total, row: total + row["cents"], name="total").to("end", len)
    job = start(builder)
    assert list(job.check_listed_keys().values()) == ["value = 800"]
    parts = f"{len(fields) + 1} parts: {', '.join(fields)}, window_start"
    assert job.post(texts=["tea"])["hint"] == f"total has no state for tea. Its keys have {parts}"
    assert "hint" not in job.post(texts=["rum " * len(fields) + "7200"])


def test_a_window_is_found_by_its_start_and_deleted_by_its_key(start):
    builder = TopologyBuilder("job")
    builder.set_spout("rows", open_source([(ID, 300, 7200), (ID, 500, 10_800)], ["id", "cents", "at"]))
    builder.set_bolt("total", Hourly(), parallelism=2).fields_grouping("rows", ["id"])
    job = start(builder)
    assert len(job.check_listed_keys()) == 2
    assert job.type(str(ID), "1970-01-01T02:00Z") == ["cents = 300"]
    job.type(str(ID), "--delete")
    assert job.type("--all") == []


def test_text_is_asked_for_once_and_never_costs_a_scan(start, monkeypatch):
    job = start(count_keys(["anna"]))  # which is also the Base64 of three bytes
    questions, of_keys = [], StateReader.of_keys
    monkeypatch.setattr(
        StateReader, "of_keys", lambda self, keys, **options: questions.append(keys) or of_keys(self, keys, **options)
    )
    monkeypatch.delattr(StateReader, "scan")
    assert job.post(keys=[["anna"], ["<j.doe@example.org>"], ["Acme(UK)"]])["states"] == [{"value": 1}, {}, {}]
    assert questions == [[("anna",), ("<j.doe@example.org>",), ("Acme(UK)",)]]


def test_keys_of_every_type_are_set_and_deleted_as_they_are_listed(start, tmp_path):
    job = start(count_keys(KEYS))
    kept, *deleted = sorted(job.post()["keys"], key=lambda key: key != [repr(Size.SMALL)])
    lines = [{"key": kept, "state": {"value": 500}}, *[{"key": key, "state": None} for key in deleted]]
    (tmp_path / "edits").write_text("\n".join(map(json.dumps, lines)))
    job.type("--edit", str(tmp_path / "edits"))
    assert list(job.running.scan("total")) == [((Size.SMALL,), {"value": 500})]


def test_an_edit_of_two_keys_that_are_written_alike_is_refused(start, capsys):
    job = start(count_keys([ID, str(ID)]))
    assert run(["state", "job", "total", str(ID), "--delete"]) != 0
    assert "two keys that are written alike" in capsys.readouterr().err
    assert len(job.post()["keys"]) == 2


def test_the_empty_tuple_is_one_key(start):
    assert list(start(count_keys([(), "tea"])).check_listed_keys()) == ["'[]'", "'tea'"]


def test_a_key_is_told_from_the_text_that_spells_it(start):
    typed = [ID, date(2026, 3, 2), datetime(2026, 3, 2, 10, tzinfo=UTC), float("inf")]
    job = start(count_keys([*typed, str(ID), "2026-03-02", "2026-03-02T10:00:00Z", "Infinity", "2026-03-03"]))
    listed = dict(line.rsplit(": ", 1) for line in job.type("--all"))
    assert len(listed) == 9
    assert [job.type(*shlex.split(text))[0] for text in listed] == list(listed.values())
    assert job.post(texts=list(listed))["states"] == job.post()["states"]
    assert job.type("2026-03-03") == ["value = 9"]
