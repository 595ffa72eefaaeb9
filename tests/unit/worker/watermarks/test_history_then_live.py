"""A source with `after` reads nothing until its history has been processed."""

import asyncio
import json
from datetime import UTC, datetime

import pytest

from kit.refusals import refusals_of
from kit.restless import restless
from rainband import InvalidTopology, LocalCluster, TopologyBuilder, Tumbling, UsageError, drive_topology
from rainband.sinks import PrintSink
from rainband.sources import FileSpout, IterableSpout, KafkaSpout, PulsarSpout, WebhookSpout
from rainband.sql import Query
from rainband.streams import StreamBuilder, run_stream

OLD_ROWS = 900
NEW_ROWS = 120
TABLES = """
CREATE TABLE history (n INT, "timestamp" TIMESTAMPTZ, WATERMARK FOR "timestamp" AS "timestamp")
WITH (connector = 'file', path = 'history.jsonl');
CREATE TABLE live (n INT, "timestamp" TIMESTAMPTZ, WATERMARK FOR "timestamp" AS "timestamp" - INTERVAL 10 SECOND)
WITH (connector = 'kafka', servers = 'localhost:1', metadata = ['timestamp'], start = 130, after = '{}');
CREATE VIEW uses AS FROM history UNION ALL FROM live;
"""
MINUTES = 'SELECT sum(n) AS n FROM TUMBLE(uses, "timestamp", INTERVAL 1 MINUTE) GROUP BY window_start'


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for part in range(3):
        write_rows(tmp_path / f"old-{part}.jsonl", "old", range(part, OLD_ROWS, 3))
    write_rows(tmp_path / "new.jsonl", "new", range(OLD_ROWS, OLD_ROWS + NEW_ROWS))
    (tmp_path / "history.jsonl").write_text("")


def write_rows(path, kind, times):
    path.write_text("".join(json.dumps({"customer": at % 3, "kind": kind, "at": at}) + "\n" for at in times))


def topic(**options):
    return KafkaSpout("uses", servers="localhost:1", outputs=["customer", "at"], **options)


def subscription(**options):
    return PulsarSpout("uses", subscription="s", url="pulsar://localhost:1", outputs=["at"], event_time="at", **options)


def count_in_order(counts, row):
    """Count the old rows that came before any new one, and the new rows."""
    old, new = counts
    return (old + (new == 0), new) if row["kind"] == "old" else (old, new + 1)


async def take_time(row):
    await asyncio.sleep(3 if row["at"] == OLD_ROWS - 1 else 0)
    return row


def build_quotas(has_history=True):
    builder = StreamBuilder("quotas", {"topology.parallelism": 3, "topology.max.spout.pending": 10})
    live = FileSpout("new.jsonl", follow=True, event_time="at")
    uses = builder.source(live, name="live", after="history" if has_history else "")
    if has_history:
        history = builder.source(FileSpout("old-*.jsonl", event_time="at"), name="history")
        uses = uses.merge(history.map(take_time, name="slow", ordered=False))
    uses.key_by("customer").aggregate((0, 0), count_in_order, name="quota").to("seen", len)
    return builder.create_topology()


def build_minutes(live, history=None, after="history"):
    builder = StreamBuilder("minutes")
    old = builder.source(history or FileSpout("old-0.jsonl", event_time="at"), name="history")
    uses = old.merge(builder.source(live, name="live", after=after))
    uses.window(Tumbling(60), lateness_s=0).count(name="minutes").write(PrintSink())
    return builder.create_topology()


def old_row(at):
    return {"customer": 0, "kind": "old", "at": at}


UPSETS = {
    "kill": lambda cluster, job: cluster.kill_worker("history"),
    "deploy": lambda cluster, job: cluster.submit(build_quotas(), replace=True),
    "rescale": lambda cluster, job: job.rebalance(parallelism=2),
}


@pytest.mark.slow
@pytest.mark.parametrize("upset", UPSETS)
def test_every_old_row_comes_first(upset):
    def read_quotas():
        return [tuple(state["value"]) for _, state in job.scan("quota")]

    with restless(len(upset)), LocalCluster(virtual_clock=True) as cluster:
        job = cluster.submit(build_quotas())
        job.wait_until(lambda now: now.components["history"].emitted > 0, 30)
        live = job.statistics().components["live"]
        assert (live.emitted, live.lag) == (0, None)
        UPSETS[upset](cluster, job)
        job.wait_until(lambda now: now.components["live"].emitted > 0, 60)
        UPSETS[upset](cluster, job)
        cluster.advance(10)
        assert read_quotas() == [(OLD_ROWS // 3, NEW_ROWS // 3)] * 3
        if upset == "deploy":
            cluster.submit(build_quotas(has_history=False), replace=True, drop_state=["history"])
            cluster.advance(2)
            assert read_quotas() == [(OLD_ROWS // 3, NEW_ROWS // 3)] * 3


@pytest.mark.parametrize("seed", range(2))
def test_final_results_of_the_history_come_first(seed):
    builder = StreamBuilder("seeded", {"topology.workers": 2})
    totals = builder.source(range(200), name="history").key_by(lambda n: n % 20).count(parallelism=2).final()
    live = builder.source(["live"], name="live", after="history")
    arrivals = totals.map(lambda _: "total").merge(live).key_by(lambda _: 0)
    with restless(seed):
        results = list(run_stream(arrivals.aggregate((), lambda seen, kind: (*seen, kind)).final()))
    assert [tuple(seen) for _, seen in results] == [("total",) * 20 + ("live",)]


@pytest.mark.parametrize("waiting", ["table", "events"])
def test_a_join_does_not_deadlock_on_a_waiting_side(waiting):
    builder = StreamBuilder("join")
    table = builder.source([{"k": 1, "price": 5}], name="table", after="events" if waiting == "table" else "")
    events = builder.source([{"k": 1}] * 3, name="events", after="table" if waiting == "events" else "")
    pairs = events.key_by("k").latest_join(table.key_by("k"))
    assert [pair.right["price"] for pair in run_stream(pairs)] == [5] * 3


def test_sources_follow_each_other_in_a_chain_of_classes():
    builder = TopologyBuilder("chain")
    sink = builder.set_bolt("out", PrintSink())
    for name, after in {"c": "b", "b": "a", "a": ""}.items():
        builder.set_spout(name, IterableSpout([], outputs=["name"]), after=after)
        sink.global_grouping(name)
    with drive_topology(builder.create_topology()) as job:
        for name in "cba":
            job.send(name, [name])
        job.finish("b")
        assert job.written() == [{"name": "a"}]
        job.finish("a")
        assert [row["name"] for row in job.written()] == ["a", "b", "c"]
        with pytest.raises(UsageError, match="'a' has finished"):
            job.send("a", ["late"])


def test_windows_stay_open_for_live_rows_of_any_time_and_health_says_so():
    topology = build_minutes(topic(event_time="at", start=120))
    assert any("the state of 'minutes' keeps all windows" in warning for warning in topology.warnings)
    with drive_topology(topology) as job:
        job.send("live", [0, 10], [0, 200])
        job.send("history", old_row(5), old_row(70), old_row(130))
        job.advance(25)
        now = job.statistics()
        (note,) = now.health.findings
        assert (job.written(), now.health.verdict, now.standstill) == ([], "healthy", "")
        assert note.text.startswith("`live` is waiting until all rows of `history` have been processed. It holds back")
        job.finish("history")
        assert [row["value"] for row in job.written()] == [2, 1, 1]
        assert job.statistics().health.findings == ()


def test_windows_before_the_start_of_a_topic_close_as_the_history_is_read():
    topology = build_minutes(topic(start=datetime.fromtimestamp(120, UTC)))
    assert not topology.warnings
    with drive_topology(topology) as job:
        job.send("history", old_row(5), old_row(70), old_row(130), old_row(190))
        assert [row["start"] for row in job.written()] == [0, 60]
        job.finish("history")
        job.send("live", [0, 0], at=125)
        job.send("live", [0, 0], at=185)
        assert [row["value"] for row in job.written()] == [1, 1, 2]


def test_a_table_waits_for_its_history():
    with drive_topology(Query(TABLES.format("History") + MINUTES).topology()) as job:
        job.send("live", [100, "1970-01-01T00:02:15Z"], [0, "1970-01-01T00:04:00Z"])
        job.send("history", [1, "1970-01-01T00:01:10Z"], [2, "1970-01-01T00:03:05Z"])
        assert job.written() == [{"n": 1}]
        job.kill_worker()
        job.finish("history")
        assert job.written() == [{"n": 1}, {"n": 100}]


def test_sources_in_succession_do_not_race():
    builder = StreamBuilder("first")
    history = builder.source(FileSpout("old-0.jsonl", event_time="at"), name="history")
    history.merge(builder.source(topic(), after="history")).key_by("customer").first().print()
    assert refusals_of(builder.create_topology()) == []


@pytest.mark.parametrize(
    ("build", "message"),
    [
        (lambda: build_minutes(topic(), after="histroy"), "no spout has that name. Did you mean 'history'"),
        (lambda: build_minutes(topic(), after="live"), "would wait for itself"),
        (lambda: build_minutes(topic(), after=["history"]), "Pass the name of one source"),
        (lambda: build_minutes(topic(), history=topic()), "which never finishes"),
        (lambda: build_minutes(topic(start="latest")), "would skip the rows"),
        (lambda: build_minutes(subscription(start="latest")), "would skip the rows"),
        (lambda: build_minutes(WebhookSpout(port=1, outputs=["at"], event_time="at")), "keeps no rows"),
        (lambda: Query(TABLES.format("uses") + MINUTES).topology(), "no query reads uses as a stream"),
        (lambda: Query(TABLES.format("history") + "INSERT INTO live FROM history"), "has no option after"),
    ],
)
def test_a_wait_that_cannot_work_is_refused(build, message):
    with pytest.raises((InvalidTopology, UsageError), match=message):
        build()._check_results()
