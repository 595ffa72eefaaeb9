"""Calls count as work: for the diagnosis, for health, and for the autoscaler."""

import sys
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from rainband import State, StatefulBolt, TopologyBuilder, UsageError, drive_topology
from rainband.cli.text.failures import describe_error
from rainband.drpc import serve
from rainband.nimbus.autoscaling.sizing import LOOKS, Resize, decide
from rainband.records.statistics import Cause
from rainband.sources import KafkaSpout

CLOCK = SimpleNamespace(advance=None)  # of the running job, so that a function can take virtual time


class Card(StatefulBolt):
    rows = State(0)

    def execute(self, payment):
        self.rows += 1

    @serve
    def look(self, request):
        if "exit" in request:
            sys.exit(request["exit"])
        return self.rows

    @serve
    def score(self, request):
        CLOCK.advance(request["seconds"])


def build():
    builder = TopologyBuilder("cards")
    builder.set_spout("payments", KafkaSpout("payments", servers="127.0.0.1:1", outputs=["card"]))
    builder.set_bolt("card", Card()).fields_grouping("payments", ["card"])
    return builder.create_topology()


@pytest.fixture
def job():
    """A job whose worker has a link to a server."""
    link = SimpleNamespace(problem="", url="http://calls", descriptors=(), receive=list, flush=bool, close=bool)
    with drive_topology(build(), raise_errors=False) as job:
        ((_, worker),) = job._engine.workers(job._topology_id)
        worker.calls.links.append(link)
        CLOCK.advance = worker.clock.advance
        yield job


def saturate(job, seconds):
    for card in range(5 * seconds):
        job.call("score", {"card": card, "seconds": 0.2})
    return job.statistics()


@pytest.mark.parametrize("has_ended", [False, True])
def test_a_function_that_fills_its_worker_is_the_bottleneck(job, has_ended):
    if has_ended:
        job.finish("payments")
    now = saturate(job, 8)
    card = now.components["card"]
    assert card.busy == pytest.approx(card.functions["score"].busy)
    assert (card.busy > 0.9, card.functions["look"].busy) == (True, 0)
    assert (now.diagnosis.cause, now.diagnosis.component) == (Cause.SLOW_BOLT, "card")
    assert now.diagnosis.text.startswith("The function `score` of `card` is the bottleneck")
    assert "rainband rebalance cards" in now.diagnosis.cure


@pytest.mark.slow
def test_the_autoscaler_adds_workers_for_calls_without_any_rows(job):
    seen = [replace(saturate(job, 3), uptime_s=job.now) for _ in range(2 * LOOKS + 1)]
    assert decide(build().plan, seen, 1, 8) == Resize(2, {"card": 2})


def test_a_job_that_serves_is_not_finished_when_its_input_has_ended(job):
    job.finish("payments")
    job.advance(5)
    now = job.statistics()
    assert (now.drained, now.is_serving, now.is_finished) == (True, True, False)
    assert now.diagnosis.text == "The sources have ended, and it keeps serving `look` and `score`."


def test_a_job_without_a_server_finishes_with_its_input():
    with drive_topology(build()) as job:
        job.finish("payments")
        job.advance(5)
        assert job.statistics().diagnosis.cause is Cause.FINISHED


def fail(job, request, times):
    for _ in range(times):
        with pytest.raises(UsageError):
            job.call("score", request)
    job.advance(2)


@pytest.mark.slow
def test_a_function_that_keeps_raising_degrades_its_job_for_a_minute(job):
    fail(job, {"card": 1}, times=3)
    health = job.statistics().health
    assert (health.verdict, [finding.kind for finding in health.findings]) == ("degraded", ["calls_fail"])
    assert health.findings[0].text.startswith("The function `score` of `card` raised in 3 of 3 calls")
    for _ in range(14):  # one long advance would skip the heartbeats
        job.advance(5)
    assert job.statistics().health.findings == ()


@pytest.mark.slow
def test_rare_errors_and_invalid_requests_leave_a_job_healthy(job):
    for _ in range(60):
        job.call("score", {"card": 1, "seconds": 0})
    fail(job, {"card": 1}, times=3)
    fail(job, {"no card": 1}, times=10)
    assert job.statistics().health.findings == ()


def test_a_function_that_exits_fails_only_its_call(job):
    with pytest.raises(UsageError, match="look raised SystemExit"):
        job.call("look", {"card": 1, "exit": 2})
    assert (job.call("look", {"card": 1}), job.statistics().restarts) == (0, 0)


def test_an_error_names_its_function(job):
    fail(job, {"card": 1}, times=1)
    (error,) = job.errors()
    assert describe_error(error).startswith("card: score raised KeyError: 'seconds'")
