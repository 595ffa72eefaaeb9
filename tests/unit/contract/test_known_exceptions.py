"""Where a guarantee does not hold and rainband can detect that, the user is told once, and only when it happens."""

import shutil
import sqlite3
import sys
from collections import deque
from contextlib import closing, suppress
from dataclasses import dataclass
from datetime import UTC, date, datetime
from operator import itemgetter
from types import SimpleNamespace

import pytest
from confluent_kafka import OFFSET_INVALID

from kit.sinks import tuples
from rainband import Batch, LocalCluster, ShellBolt, Sink, TopologyBuilder, Tumbling, Tuple
from rainband.connectors.kafka.sink.topics import TopicRules
from rainband.connectors.kafka.sink.transactions import TopicWriter
from rainband.sinks import FileSink, KafkaSink, SqlSink
from rainband.sources import FileSpout, IterableSpout
from rainband.sql.running.operators.transactions import COMMIT, TransactionSink
from rainband.storm.values import change_in
from rainband.streams import StreamBuilder
from rainband.tables import SqlTable
from rainband.topology.tuples import Source

FAILURES = []


class Orders(Sink):
    key = ("order",)

    def write(self, tups, batch):
        pass


class Discard(Sink):
    def write(self, tups, batch):
        pass


def messages_of(builder, savepoint=None, **options):
    with LocalCluster(virtual_clock=True, burst=5) as cluster:
        running = cluster.submit(builder.create_topology(), **options)
        running.wait_drained(30)
        messages = [error.error for error in running.errors()]
        running.kill(savepoint=savepoint)
    return messages


def context_with(messages, **more):
    return SimpleNamespace(
        topology="shop", component="sink", task_index=0, tasks=lambda: [1], report_notice=messages.append, **more
    )


def windows_of(folder):
    builder = StreamBuilder("visits")
    visits = builder.source(FileSpout(f"{folder}/*.jsonl", outputs=["page", "at"], event_time="at"), name="visits")
    visits.key_by("page").window(Tumbling(60), 0).count(name="counts").to("out", Discard())
    return builder


@pytest.mark.slow
@pytest.mark.parametrize("has_more", [False, True])
def test_windows_that_continue_after_the_end_of_their_input(tmp_path, has_more):
    (tmp_path / "1.jsonl").write_text('{"page": "home", "at": 10}\n')
    assert messages_of(windows_of(tmp_path), savepoint=tmp_path / "ended") == []
    if has_more:
        (tmp_path / "2.jsonl").write_text('{"page": "home", "at": 20}\n{"page": "home", "at": 90}\n')
    messages = messages_of(windows_of(tmp_path), start_from=tmp_path / "ended")
    assert ["second result" in message for message in messages] == [True] * has_more


def test_which_values_json_changes():
    assert change_in((1, 1.5, "a", None, True, [{"a": 2.0}])) == ""
    assert change_in(({"a": [1.0, float("nan")]},)) == "nan becomes null"
    assert change_in([date(2026, 1, 1)]) == "a value of type date becomes text"


def test_a_shell_bolt_reports_the_first_changed_value():
    notices, sent = [], []
    bolt = ShellBolt([sys.executable, "bolt.py"])
    bolt.mailbox = SimpleNamespace(context=context_with(notices))
    bolt.child = SimpleNamespace(is_ready=True, queue=[], send=sent.append)
    bolt.read_id = bolt.last_id = 0
    bolt.hold = lambda tup: "1"
    bolt.unsent = deque(tuples("id body", [(1, "text"), (2, b"raw"), (3, b"raw")]))
    bolt._send_tuples()
    (notice,) = notices
    assert "in the field 'body', a value of type bytes becomes text" in notice
    assert len(sent) == 3


def fail_for_drafts(row):
    if row["state"] == "draft" and FAILURES:
        raise FAILURES.pop()
    return row["order"], row["state"]


def newest(_, row):
    return fail_for_drafts(row)


STEPS = {
    "aggregate": lambda rows: rows.key_by("shop").aggregate((), newest).map(itemgetter(1)),
    "enrich": lambda rows: rows.enrich(dict.fromkeys, on="shop").map(lambda joined: fail_for_drafts(joined.left)),
}


@pytest.mark.parametrize("step", STEPS)
@pytest.mark.parametrize(
    ("shop", "order", "failures", "is_overtaken"),
    [("south", 7, 3, True), ("south", 7, 0, False), ("north", 7, 3, False), ("south", 8, 3, False)],
)
def test_a_retry_in_a_step_with_another_key_than_its_sink(step, shop, order, failures, is_overtaken):
    FAILURES[:] = [ConnectionError()] * failures
    builder = StreamBuilder("orders")
    rows = IterableSpout([("north", 7, "draft"), (shop, order, "final")], outputs=["shop", "order", "state"])
    STEPS[step](builder.source(rows)).to("store", Orders(), fields=["order", "state"])
    notices = [message for message in messages_of(builder) if "overtaken" in message]
    assert ["in the sink 'store'" in notice for notice in notices] == [True] * is_overtaken


@pytest.mark.parametrize(
    ("stored", "how"),
    [("'2026-03-01 14:00:00+02:00'", "an offset"), ("julianday('2026-03-01 12:00')", "Julian"), ("'2026-01-01'", "")],
)
def test_times_that_a_lookup_in_sqlite_cannot_find(tmp_path, stored, how):
    with closing(sqlite3.connect(tmp_path / "rates.db")) as database:
        database.executescript(f"CREATE TABLE rates (at DATETIME, rate INT); INSERT INTO rates VALUES ({stored}, 1)")
    builder = StreamBuilder("rates")
    times = builder.source([datetime(2026, 3, day, 12, tzinfo=UTC) for day in range(1, 9)])
    rates = SqlTable("rates", url=f"sqlite:///{tmp_path}/rates.db", key="at")
    times.enrich(rates, on=lambda at: at).to("out", Discard())
    assert [how in message for message in messages_of(builder)] == [True] * bool(how)


@dataclass
class Trade:
    at: datetime
    note: str


@pytest.mark.parametrize(("fraction", "is_lost"), [("123456789", True), ("123456000", False), ("5", False)])
def test_nanoseconds_in_a_datetime_field(tmp_path, fraction, is_lost):
    line = f'{{"at": "2026-03-01T12:00:00.{fraction}Z", "note": "12:00:07.987654321"}}\n'
    (tmp_path / "trades.jsonl").write_text(line * 20)
    builder = TopologyBuilder("trades")
    builder.set_spout("trades", FileSpout(f"{tmp_path}/trades.jsonl", of=Trade))
    builder.set_bolt("out", Discard()).shuffle_grouping("trades")
    assert ["'at' lose their nanoseconds" in message for message in messages_of(builder)] == [True] * is_lost


def test_a_dropped_table_of_a_script_with_whole_transactions(tmp_path):
    errors, degraded = [], []
    context = context_with(errors, report_error=errors.append, report_degraded=degraded.append, is_first_start=False)
    context.fields = lambda name: ("id",)
    url = f"sqlite:///{tmp_path}/db"
    sink = TransactionSink({name: SqlSink(name, url=url, key=["id"]) for name in ("rows", "later")})
    sink.prepare(context)
    commit = Tuple(("",), Source("by-table", COMMIT, 2, ("signal",)))
    for number in (1, 2):
        sink.write([*tuples("id", [(number,)]), commit], Batch(f"writer-{number}"))
    assert errors == []
    with closing(sqlite3.connect(tmp_path / "db")) as database:
        database.execute("DROP TABLE rows")
    for _ in range(3):
        with suppress(Exception):
            sink.write([*tuples("id", [(3,)]), commit], Batch("writer-3"))
    sink.cleanup()
    assert ["'rows' was dropped" in str(error) for error in errors] == [True]
    assert len(degraded) == 1


@pytest.mark.parametrize(
    ("previous", "offset", "is_gone"),
    [("a-4", OFFSET_INVALID, True), ("a-4", 4, False), ("", OFFSET_INVALID, False), ("b-4", OFFSET_INVALID, False)],
)
def test_a_kafka_sink_whose_consumer_group_is_gone(monkeypatch, previous, offset, is_gone):
    notices, batch = [], Batch("a-5")
    batch.previous = previous
    monkeypatch.setattr(TopicWriter, "_connect", lambda writer, name: setattr(writer, "number", offset))
    monkeypatch.setattr(TopicWriter, "_commit", lambda writer, _, __, number, *rest: setattr(writer, "number", number))
    monkeypatch.setattr(
        "rainband.connectors.kafka.sink.transactions.describe_topics", lambda *_: {"orders": TopicRules()}
    )
    sink = KafkaSink("orders", servers="unused")
    sink.prepare(context_with(notices))
    for _ in range(2):
        sink.write(tuples("id", [(1,)]), batch)
    assert ["consumer group 'a'" in notice for notice in notices] == [True] * is_gone


def test_a_rolling_file_sink_whose_staged_batches_were_deleted(tmp_path):
    notices, sink = [], FileSink(tmp_path, roll_s=60)
    sink.prepare(context_with(notices))
    sink.write(tuples("id", [(1,)]), Batch("writer-1"))
    shutil.rmtree(tmp_path / ".staged")
    with pytest.raises(FileNotFoundError):
        sink.publish_staged()
    (notice,) = notices
    assert notice.startswith(f"1 staged batch is missing from {tmp_path}/.staged")
