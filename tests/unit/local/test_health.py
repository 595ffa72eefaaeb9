"""The verdict and the totals of whole topologies, in virtual time."""

import asyncio
import json
import sys
from itertools import groupby
from random import Random

import pytest

from kit.background import only_clean
from rainband import Bolt, LocalCluster, ReliableSpout, Sink, TopologyBuilder, Tumbling, WindowedBolt
from rainband.cli import options
from rainband.cli.main import run
from rainband.sources import SourceContext
from rainband.ui.cluster_view import ClusterView


class Rows(ReliableSpout):
    """Ten rows a second. `lag` is a function of the number of rows so far."""

    outputs = ("at",)
    event_time = "at"
    max_retries = 0
    next = 0

    def __init__(self, times, lag=None):
        self.times, self.lag = list(times), lag

    def open(self, context):
        self.context = context

    async def next_tuple(self):
        await asyncio.sleep(0.1 if self.next < len(self.times) else 1)
        if self.lag is not None:
            self.context.gauge("lag").set(self.lag(self.next))
        if self.next < len(self.times):
            self.next += 1
            self.emit([self.times[self.next - 1]], message_id=self.next)

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


class Picky(Bolt):
    max_retries = 0

    def execute(self, tup):
        if tup["at"] % 10 == 3:
            raise ValueError("cannot write to postgresql://shop:Sesame@db/orders")


class Seconds(WindowedBolt):
    window = Tumbling(1)
    max_retries = 0

    def __init__(self, lateness_s=2):
        self.lateness_s = lateness_s

    execute = Picky.execute

    def execute_window(self, window):
        pass


def job(spout, bolt, workers=1):
    builder = TopologyBuilder("job", config={"topology.workers": workers})
    builder.set_spout("rows", spout)
    builder.set_bolt("bolt", bolt).global_grouping("rows")
    return builder.create_topology()


@pytest.fixture
def cluster(background):
    with LocalCluster(virtual_clock=True) as made:
        yield made


def after(seconds, cluster):
    cluster.advance(seconds)
    return cluster.topology("job").statistics()


def found(now):
    assert ("Keeping up" in now.diagnosis.text) <= (now.health.verdict == "healthy")
    return [now.health.verdict, *[finding.kind for finding in now.health.findings]]


@pytest.mark.slow
def test_a_dead_letter_degrades_for_a_minute_and_counts_for_ever(cluster):
    running = cluster.submit(job(Rows(range(10)), Seconds()))
    assert found(after(5, cluster)) == ["degraded", "dead_letters"]
    now = after(75, cluster)
    assert (found(now), now.dead_letters, now.components["bolt"].dead_letters) == (["healthy"], 1, 1)
    assert "shop:***@db" in running.errors("bolt")[0].traceback
    assert "Sesame" not in str(running.errors())


def test_the_advised_lateness_keeps_all_rows(cluster):
    rows = Rows([500, *range(100, 400, 10)])
    running = cluster.submit(job(rows, Seconds()))
    now = after(6, cluster)
    assert (found(now), now.late, now.components["bolt"].lateness_needed_s) == (["failing", "late_rows"], 30, 400)
    running.kill()
    cluster.submit(job(rows, Seconds(400)))
    assert after(6, cluster).late == 0


class FailsOnce(Bolt):
    outputs = Rows.outputs
    max_retries = 0
    has_failed = False

    def execute(self, tup):
        if not self.has_failed:
            self.has_failed = True
            raise ValueError("not yet")
        self.emit(tup.values)


def test_a_replay_warns_of_late_rows_and_leads_to_no_advice_on_lateness(cluster, monkeypatch, capsys):
    builder = TopologyBuilder("job")
    builder.set_spout("rows", Rows([1, 50, 60]))
    builder.set_bolt("first", FailsOnce()).shuffle_grouping("rows")
    builder.set_bolt("bolt", Seconds()).global_grouping("first")
    cluster.submit(builder.create_topology())
    cluster.advance(3)
    monkeypatch.setattr(options, "connect", lambda *given: cluster)
    monkeypatch.setattr(cluster, "close", lambda *given: None)
    assert run(["dead-letters", "job", "--replay", "--component", "first"]) == 0
    assert "will be late for 'bolt'" in capsys.readouterr().err
    now = after(2, cluster)
    assert (now.late, now.components["bolt"].lateness_needed_s) == (1, None)
    assert run(["dead-letters", "job", "--late"]) == 0
    assert "lateness_s" not in capsys.readouterr().out + str(now.health)


def test_a_reason_that_is_a_question_gets_no_full_stop(cluster):
    class Asks(Rows):
        def open(self, context):
            context.report_outage("is the gateway running?")

    cluster.submit(job(Asks([]), Picky()))
    assert after(2, cluster).health.findings[0].text == "`rows` is down: is the gateway running?"


@pytest.mark.slow
def test_totals_are_exact_over_kills_and_deploys(cluster):
    topology = job(Rows([0 if n % 10 == 9 else n for n in range(100)]), Seconds(), workers=2)
    cluster.submit(topology)
    for component in ("bolt", "rows"):
        cluster.advance(1.7)
        cluster.kill_worker(component=component)
    cluster.advance(1.7)
    cluster.submit(topology, replace=True)
    now = after(12, cluster)
    assert (now.dead_letters, now.late) == (10, 10)


def test_totals_without_state_continue_over_deploys(cluster):
    for rows in (10, 20, 30):
        cluster.submit(job(Rows(range(rows)), Picky()), replace=True)
        assert after(4, cluster).dead_letters == rows // 10


@pytest.mark.parametrize(
    ("lag", "expected"),
    [
        (lambda n: 100 + 5 * n, ["degraded", "growing_lag"]),
        (lambda n: 100_000 - 5 * n, ["healthy"]),
        (lambda n: n % 70 * 50, ["healthy"]),
    ],
    ids=["grows", "shrinks", "bursts"],
)
def test_only_a_lag_that_grows_degrades(cluster, lag, expected):
    cluster.submit(job(Rows([0] * 1000, lag), Picky()))
    assert found(after(18, cluster)) == expected


def test_an_overloaded_bolt_is_named_before_its_queue_is_full(cluster):
    class Slow(Bolt):
        max_in_flight = 2

        async def execute(self, tup):
            await asyncio.sleep(0.3)

    cluster.submit(job(Rows(range(1000)), Slow()))
    now = after(17, cluster)
    assert (found(now), now.diagnosis.component) == (["degraded", "growing_queue"], "bolt")


class Endless(ReliableSpout):
    outputs, next = ("at",), 0

    def next_tuple(self):
        self.next += 1
        self.emit([self.next], message_id=self.next)


@pytest.mark.slow
def test_a_spout_without_lag_that_is_always_held_back_degrades(cluster):
    class Slow(Bolt):
        async def execute(self, tup):
            await asyncio.sleep(1)

    cluster.submit(job(Endless(), Slow()).with_config({"topology.max.spout.pending": 3}))
    assert found(after(30, cluster)) == ["healthy"]
    assert found(after(45, cluster)) == ["degraded", "held_back"]


@pytest.mark.slow
@pytest.mark.parametrize(("spout", "call_s"), [(Rows(range(10_000)), 0.11), (Endless(), 0.3)], ids=["paced", "endless"])
def test_a_slow_bolt_at_a_steady_rate_stays_degraded(cluster, spout, call_s):
    class Slow(Bolt):
        max_in_flight = 1

        async def execute(self, tup):
            await asyncio.sleep(call_s * Random(tup["at"]).uniform(0.2, 1.8))

    cluster.submit(job(spout, Slow()))
    verdicts = [found(after(2, cluster))[0] for _ in range(100)]
    assert [verdict for verdict, _ in groupby(verdicts)] == ["healthy", "degraded"]


@pytest.mark.slow
def test_a_deploy_does_not_hide_the_dead_letters_of_the_last_minute(cluster):
    cluster.submit(job(Rows(range(10)), Picky()))
    assert found(after(4, cluster)) == ["degraded", "dead_letters"]
    for _ in range(2):
        cluster.submit(job(Rows(range(10)), Picky()), replace=True)
        assert found(after(5, cluster)) == ["degraded", "dead_letters"]
    assert found(after(55, cluster)) == ["healthy"]


@pytest.mark.slow
def test_a_gap_in_a_source_degrades_for_a_minute(cluster):
    class Missing(Rows):
        def open(self, context):
            SourceContext(context, None).report_gap("the log was cut")

    cluster.submit(job(Missing([]), Picky()))
    assert found(after(4, cluster)) == ["degraded", "lost_rows"]
    assert found(after(70, cluster)) == ["healthy"]


class Refused(Sink):
    def write(self, tups, batch):
        raise ConnectionError("refused")


class Hangs(Sink):
    async def write(self, tups, batch):
        await asyncio.sleep(1000)


@pytest.mark.parametrize(("sink", "seconds"), [(Refused(), 8), (Hangs(), 35)])
def test_a_stuck_sink_is_failing(cluster, sink, seconds):
    cluster.submit(job(Rows([1, 2]), sink))
    assert found(after(seconds, cluster)) == ["failing", "stuck"]


def test_one_death_is_no_crash_loop_but_three_are(cluster):
    cluster.submit(job(Rows([]), Picky()))
    verdicts = []
    for _ in range(4):
        verdicts.append(found(after(6, cluster)))
        cluster.kill_worker(component="bolt")
    assert verdicts == [["healthy"]] * 3 + [["failing", "crash_loop"]]


@pytest.mark.parametrize(
    ("times", "verdict", "code"), [([1], "healthy", 0), ([3], "degraded", 1), ([3] * 20, "failing", 2)]
)
def test_the_verdict_is_the_same_everywhere(cluster, monkeypatch, capsys, times, verdict, code):
    cluster.submit(job(Rows(times), Seconds()))
    cluster.advance(5)
    view = ClusterView(cluster)
    assert view.topologies().topologies[0].health.verdict == verdict
    assert f'rainband_topology_health{{topology="job",verdict="{verdict}"}} 1' in view.metrics()
    monkeypatch.setattr(options, "connect", lambda *given: cluster)
    assert run(["health", "job", "--json"]) == code
    assert json.loads(capsys.readouterr().out)["verdict"] == verdict


def test_json_hides_no_warning_of_health_or_errors(cluster, monkeypatch, capsys):
    cluster.submit(job(Rows([3, 50, 1]), Seconds()))
    cluster.advance(5)
    monkeypatch.setattr(options, "connect", lambda *given: cluster)
    run(["health", "job", "--json"])
    assert json.loads(capsys.readouterr().out)["warnings"][0].startswith("1 row arrived too late for `bolt`")
    run(["errors", "job", "--json"])
    assert capsys.readouterr().err == "job: 1 row dead-lettered\n"


def test_a_cure_has_its_command_as_fields(cluster):
    running = cluster.submit(job(Rows([50, 1]), Seconds()))
    cluster.advance(5)
    (finding,) = running.statistics().health.findings
    assert (finding.hint.command, finding.hint.arguments) == ("dead-letters", ("job", "--late"))
    assert finding.cure == f"{finding.hint.advice} See: rainband dead-letters job --late"


@only_clean
def test_an_exit_in_a_task_fails_only_its_row(cluster):
    async def check(at):
        if at == 3:
            sys.exit(1)

    class Exits(Bolt):
        async def execute(self, tup):
            await asyncio.gather(check(tup["at"]))

    cluster.submit(job(Rows(range(6)), Exits()))
    now = after(3, cluster)
    assert (now.acked, now.dead_letters) == (5, 1)
