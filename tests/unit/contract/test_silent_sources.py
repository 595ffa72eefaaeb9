"""Deleting state never moves a watermark while all sources are silent, and results still come on time."""

from dataclasses import dataclass
from datetime import UTC, datetime

import pytest

from rainband import JoinBolt, Sessions, Tumbling, drive_topology
from rainband.patterns import Pattern
from rainband.sinks import PrintSink
from rainband.sources import KafkaSpout
from rainband.streams import StreamBuilder

pytestmark = pytest.mark.slow

NOON = 1_772_625_600
WITHIN_S = 60
NEAR = f"a.k = b.k AND b.t BETWEEN a.t AND a.t + INTERVAL {WITHIN_S} SECOND"
CONFIGS = {"in memory": {}, "on disk": {"topology.state.memory.mb": 16}, "two workers": {"topology.workers": 2}}


@dataclass
class Row:
    topic: str
    k: str
    t: datetime


class Pairs(JoinBolt):
    outputs = ("key",)
    left, right = "a", "b"
    within_s = (0, WITHIN_S)
    lateness_s = 0

    def match(self, left, right):
        self.emit([left["k"]])


class OuterPairs(Pairs):
    def unmatched(self, tup):
        self.emit(["unmatched"])


def join(method, **options):
    return lambda builder, a, b: getattr(a.key_by("k"), method)(b.key_by("k"), (0, WITHIN_S), 0, **options)


def join_twice(builder, a, b):
    pairs = join("join", result_time="left")(builder, a, b)
    return pairs.key_by("key").join(b.key_by("k"), (0, WITHIN_S), 0, name="again")


def add_bolt(bolt):
    def build(builder, a, b):
        builder.set_bolt("pairs", bolt).fields_grouping("a", ["k"]).fields_grouping("b", ["k"])
        return builder.stream("pairs")

    return build


def query(text):
    return lambda builder, a, b: builder.sql(text, lateness_s=0, a=a, b=b)


def find_sequences(builder, a, b):
    pattern = Pattern("first", lambda row: row.topic == "a").then("next", lambda row: row.topic == "b")
    return a.merge(b).key_by("k").match(pattern, WITHIN_S, 0)


STEPS = {
    **{method: join(method) for method in ("join", "left_join", "outer_join")},
    "left time": join("left_join", result_time="left"),
    "two joins": join_twice,
    "class": add_bolt(Pairs()),
    "outer class": add_bolt(OuterPairs()),
    "pattern": find_sequences,
    **{f"sql {kind}": query(f"SELECT a.k FROM a {kind} JOIN b ON {NEAR}") for kind in ("INNER", "LEFT", "FULL")},
}


def build(add_steps, config=None):
    builder = StreamBuilder("silence", config, parallelism=(config or {}).get("topology.workers", 1))
    a, b = [builder.source(KafkaSpout(name, servers="127.0.0.1:1", of=Row, event_time="t"), name=name) for name in "ab"]
    add_steps(builder, a, b).map(lambda result: {"result": repr(result)}).write(PrintSink())
    return builder.create_topology()


def send(job, topic, key, second):
    job.send(topic, [topic, key, datetime.fromtimestamp(NOON + second, UTC)])


def count_late(job):
    return sum(component.late for component in job.statistics().components.values())


def count_pairs_after_silence(topology, apart_s=0):
    with drive_topology(topology) as job:
        send(job, "a", "tea", 0)
        send(job, "b", "tea", 1)
        job.advance(300)
        send(job, "a", "jam", 20)
        if apart_s:
            send(job, "a", "rye", 200)
            job.advance(apart_s)
        send(job, "b", "jam", 21)
        job.finish("a")
        job.finish("b")
        return len(job.written()), count_late(job)


@pytest.mark.parametrize("name", STEPS)
def test_a_backlog_finds_its_pairs(name):
    assert count_pairs_after_silence(build(STEPS[name])) == (2, 0)


@pytest.mark.parametrize("name", ["on disk", "two workers"])
def test_an_outer_join_does_so_with_any_settings(name):
    assert count_pairs_after_silence(build(STEPS["outer_join"], CONFIGS[name])) == (2, 0)


@pytest.mark.parametrize("name", ["join", "class"])
def test_an_inner_join_waits_for_the_source_that_returns_later(name):
    assert count_pairs_after_silence(build(STEPS[name]), apart_s=20) == (2, 0)


def count_sessions(builder, a, b):
    return a.merge(b).key_by("k").window(Sessions(WITHIN_S), 0).count()


def count_by_left_time(builder, a, b):
    return join("join", result_time="left")(builder, a, b).key_by("key").window(Tumbling(10), 0).count()


SESSIONS = f"SELECT k, count(*) FROM SESSION(ab, t, INTERVAL {WITHIN_S} SECOND) GROUP BY k, window_start"
TIMED = {
    **{name: STEPS[name] for name in ("left_join", "left time", "outer class", "sql LEFT")},
    "sessions": count_sessions,
    "sql sessions": lambda builder, a, b: builder.sql(SESSIONS, lateness_s=0, ab=a.merge(b)),
}


@pytest.mark.parametrize("name", TIMED)
def test_a_result_comes_on_time_and_only_its_own_time_is_final(name):
    with drive_topology(build(TIMED[name])) as job:
        send(job, "a", "tea", 0)
        job.advance(30 + WITHIN_S - 5)
        assert job.written() == []
        job.advance(10)
        assert len(job.written()) == 1
        job.advance(300)
        send(job, "a", "jam", WITHIN_S + 1)
        assert count_late(job) == 0


@pytest.mark.parametrize("name", ["in memory", "two workers"])
def test_a_window_behind_the_hold_of_a_join_closes_in_a_silence(name):
    with drive_topology(build(count_by_left_time, CONFIGS[name])) as job:
        send(job, "a", "tea", 0)
        send(job, "b", "tea", 1)
        job.advance(30 + WITHIN_S - 5)
        assert job.written() == []
        job.advance(10)
        assert len(job.written()) == 1
