"""RetryLater, the waits that HTTP errors imply, and rate=, in each kind of task."""

import asyncio
import os
import pickle
from dataclasses import make_dataclass
from types import SimpleNamespace

import pytest
from servers.models import Bucket

from kit.services import refusal
from rainband import (
    Bolt,
    InvalidTopology,
    LocalCluster,
    ManualBolt,
    RetryLater,
    Sink,
    State,
    StatefulBolt,
    TopologyBuilder,
    UsageError,
)
from rainband.core.metrics.user import UserMetrics
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder, run_stream
from rainband.worker.rate_limits.call_rate import CallRate
from rainband.worker.rate_limits.throttle import Throttle

WORLD = SimpleNamespace()


@pytest.fixture
def cluster():
    with LocalCluster(virtual_clock=True, burst=50, seed=1) as cluster:
        vars(WORLD).update(now=cluster.clock.now, calls=[], answered=[], got=[], refuse=lambda rows: None)
        yield cluster


def ask(rows):
    WORLD.calls.append((WORLD.now(), rows))
    if (error := WORLD.refuse(rows)) is not None:
        raise error
    WORLD.answered += rows
    return rows


class Plain(Bolt):
    def execute(self, tup):
        ask([tup[0]])


class Batch(Bolt):
    def execute_batch(self, tups):
        ask([tup[0] for tup in tups])


class Manual(ManualBolt):
    def execute(self, tup):
        ask([tup[0]])
        self.ack(tup)


class Blocking(Plain):
    blocking = True


class Async(Bolt):
    async def execute(self, tup):
        ask([tup[0]])
        await asyncio.sleep(0.1)


class AsyncBatch(Bolt):
    async def execute_batch(self, tups):
        ask([tup[0] for tup in tups])


class Keyed(StatefulBolt):
    cost = State(0)  # the options take no names from a bolt

    def execute(self, tup):
        self.cost += 1
        ask([tup[0]])
        assert self.cost == 1


class BlockingKeyed(Keyed):
    blocking = True


class Nowhere(Sink):
    def write(self, tups, batch):
        pass


KINDS = [(kind, False) for kind in (Plain, Batch, Manual, Blocking, Async, AsyncBatch)]
KINDS += [(kind, True) for kind in (Plain, Batch, Blocking, Async, AsyncBatch, Keyed, BlockingKeyed)]


def submit(cluster, bolt, has_state, rows=40, tasks=1, config=(), **limits):
    config = dict(config) | {"topology.workers": 2, "topology.message.timeout.secs": 2, "topology.batch.size": 4}
    builder = TopologyBuilder("calls", config)
    builder.set_spout("rows", IterableSpout(range(rows)))
    inputs = builder.set_bolt("call", bolt, tasks, **limits)
    inputs.fields_grouping("rows", ["value"]) if isinstance(bolt, StatefulBolt) else inputs.shuffle_grouping("rows")
    if has_state:
        builder.set_bolt("sink", Nowhere()).shuffle_grouping("rows")
    return cluster.submit(builder.create_topology())


def test_the_errors_of_clients_imply_a_wait():
    class LikeAiohttp(Exception):
        status, headers = 503, {"Retry-After": "Thu, 01 Jan 1970 00:01:00 GMT"}

    wrapped = ValueError()
    wrapped.__cause__ = refusal(retry_after="2", retry_after_ms="1500")
    errors = [refusal(retry_after="7"), refusal(), LikeAiohttp(), wrapped, pickle.loads(pickle.dumps(RetryLater(3)))]
    assert [RetryLater.of(error, 20).after_s for error in errors] == [7, 0, 40, 1.5, 3]
    assert [RetryLater.of(error) for error in (refusal(503), refusal(500, retry_after="1"), OSError())] == [None] * 3
    with pytest.raises(UsageError, match="number of seconds"):
        RetryLater("soon")


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "has_state"), KINDS)
def test_a_refused_call_is_repeated_as_it_was_after_a_pause(cluster, kind, has_state):
    refused = []

    def refuse(rows):
        if 9 in rows and len(refused) < 7:  # more often than it has retries, and for longer than its timeout
            refused.append((WORLD.now(), rows))
            return RetryLater(after_s=1.5)

    WORLD.refuse = refuse
    running = submit(cluster, kind(), has_state)
    counts = running.wait_drained(30).components
    assert sorted(WORLD.answered) == list(range(40))
    assert (counts["rows"].failed, counts["call"].failed, counts["call"].acked, running.errors()) == (0, 0, 40, ())
    assert len({tuple(rows) for _, rows in refused}) == 1
    assert not [at for at, _ in WORLD.calls for began, _ in refused if began < at < began + 1.5 - 1e-6]


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "has_state"), KINDS)
def test_a_row_that_alone_is_refused_is_given_up(cluster, kind, has_state):
    WORLD.refuse = lambda rows: refusal(retry_after="0.1") if 9 in rows else None
    bolt = kind()
    bolt.max_retries = 1
    running = submit(cluster, bolt, has_state, rows=200)
    running.wait_drained(60)
    assert sorted(set(WORLD.answered)) == [row for row in range(200) if row != 9]
    assert running.dead_letters().kept == 1


@pytest.mark.slow
def test_health_names_the_limit_and_fails_after_long(cluster, monkeypatch):
    monkeypatch.setattr("rainband.worker.rate_limits.throttle.FAILING_S", 8.0)
    WORLD.refuse = lambda rows: refusal(retry_after="2")
    running = submit(cluster, Async(), True)
    cluster.advance(5)
    (finding,) = running.statistics().health.findings
    assert (finding.kind, finding.verdict.value) == ("rate_limited", "degraded")
    cluster.advance(6)
    health = running.statistics().health
    assert health.verdict.value == "failing"
    assert "the service limits the rate" in health.findings[0].text
    WORLD.refuse = lambda rows: None
    running.wait_drained(60)
    assert sorted(WORLD.answered) == list(range(40))


@pytest.mark.slow
def test_implied_waits_can_be_turned_off_or_limited(cluster):
    WORLD.refuse = lambda rows: refusal(retry_after="86400")
    bolt = Plain()
    for bolt.waits_for_outages, seconds in ((False, range(10)), (True, range(15, 30))):
        began, running = cluster.now, submit(cluster, bolt, True, 12, config={"topology.service.wait.max.secs": 15})
        running.wait_drained(40)
        assert int(cluster.now - began) in seconds
        assert running.dead_letters().kept == 12
        running.kill(0)


@pytest.mark.slow
@pytest.mark.parametrize(("headers", "pause_s"), [({"retry_after": "86400"}, 86_400), ({}, 30)])
def test_without_a_limit_a_service_that_refuses_every_call_is_waited_for(headers, pause_s):
    throttle, error = Throttle(None, 1, 0, UserMetrics(), 0.0), refusal(**headers)
    refusals = throttle.refusals_of([], 0)
    for number in range(500):
        now = throttle.ready_at
        assert throttle.waits(refusals, error, RetryLater.of(error), number, range(number, number + 1), now)
    assert throttle.ready_at - now == pause_s
    assert RetryLater.of(refusal(retry_after="9" * 400)).after_s > 86_400


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "has_state"), KINDS)
def test_a_rate_holds_over_all_tasks(cluster, kind, has_state):
    def cost(given):
        return 1, 10 * (len(given) if "Batch" in kind.__name__ else 1)

    running = submit(cluster, kind(), has_state, rows=120, tasks=2, rate=(1000, 200), cost=cost)
    assert running.wait_drained(20).components["rows"].failed == 0
    assert sorted(WORLD.answered) == list(range(120))
    for start, _ in WORLD.calls:
        used = sum(len(rows) for at, rows in WORLD.calls if start <= at < start + 2 - 1e-6)
        assert used <= (48 if "Batch" in kind.__name__ else 42)
    assert WORLD.calls[-1][0] - WORLD.calls[0][0] < 7.5


def test_wrong_limits_are_refused():
    for limits in ({"rate": 0}, {"rate": "5/s"}, {"cost": len}, {"rate": (1, 2)}, {"rate": 1, "cost": 3}):
        with pytest.raises(InvalidTopology, match="was given"):
            StreamBuilder("wrong").source([1]).map(str, **limits)
    with pytest.raises(InvalidTopology, match="is a sink"):
        TopologyBuilder("wrong").set_bolt("sink", Nowhere(), rate=1)


async def model(row):
    await asyncio.sleep(0.01)
    ask([row])
    await asyncio.sleep(0.2)
    return row


def limit_to(rate):
    bucket = Bucket(rate)
    WORLD.refuse = lambda rows: refusal(retry_after="1") if bucket.wait_s(WORLD.now()) else bucket.take()


@pytest.mark.skipif(not os.environ.get("RAINBAND_LONG"), reason="a minute of virtual time; set RAINBAND_LONG=1")
def test_without_a_rate_the_calls_adapt_through_a_kill(cluster):
    limit_to(40)
    builder = StreamBuilder("labels", {"topology.workers": 2})
    builder.source(range(10_000)).map(model, parallelism=2).to("sink", Nowhere())
    running = cluster.submit(builder.create_topology())
    cluster.advance(20)
    cluster.kill_worker("model")
    cluster.advance(40)
    assert len(WORLD.answered) > 0.85 * 40 * 60
    assert len(WORLD.answered) > 0.9 * len(WORLD.calls)
    assert running.dead_letters().kept == 0


@pytest.mark.slow
@pytest.mark.parametrize("call", [model, lambda row: ask([row])[0]])
def test_a_tuple_with_more_requests_than_the_limit_gets_through(cluster, call):
    limit_to(10)
    builder = StreamBuilder("parts")
    builder.source([60]).flat_map(range).map(call, blocking=call is not model).to("keep", WORLD.got.append)
    cluster.submit(builder.create_topology()).wait_drained(30)
    assert sorted(set(WORLD.answered)) == list(range(60))
    assert len(WORLD.answered) <= 70


def score(value: int) -> int:
    return ask([value])[0] + 1


@pytest.mark.slow
@pytest.mark.parametrize("bad", [None, 7])
def test_a_function_in_sql_continues_where_it_was_refused(cluster, bad):
    bucket, row = Bucket(20), make_dataclass("Row", [("value", int)])
    is_refused = lambda rows: rows == [bad] or bucket.wait_s(WORLD.now())  # noqa: E731
    WORLD.refuse = lambda rows: refusal(retry_after="1") if is_refused(rows) else bucket.take()
    builder = StreamBuilder("scores")
    rows = builder.source([{"value": value} for value in range(100)], of=row)
    scores = builder.sql("SELECT score(value) AS score FROM rows", functions=[score], rows=rows)
    scores.to("keep", lambda tup: WORLD.got.append(tup["score"] - 1))
    running = cluster.submit(builder.create_topology())
    running.wait_drained(60)
    assert sorted(WORLD.got) == sorted(WORLD.answered) == [value for value in range(100) if value != bad]
    assert running.dead_letters().kept == (bad is not None)


def test_a_test_run_waits_too():
    answers = [refusal(retry_after="3")] * 8

    def call(row):
        if answers:
            raise answers.pop()
        return row

    assert run_stream(StreamBuilder("test").source([1]).map(call)) == [1]


@pytest.mark.parametrize(("apart_s", "pause_s", "learns"), [(59, 1, True), (62, 1, False), (130, 120, True)])
def test_no_first_rate_is_learned_from_rejections_that_are_over_a_minute_apart(apart_s, pause_s, learns):
    call_rate = CallRate()
    for number in range(3):
        call_rate.slow_down(1, pause_s, number * apart_s)
        call_rate.succeeded(number * apart_s + pause_s)
    assert (call_rate.rate < 1) is learns
