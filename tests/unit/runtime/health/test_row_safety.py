"""Advice says what happened, whether rows are safe, and then the next step."""

import pytest

from kit.background import background  # noqa: F401
from rainband import Bolt, LocalCluster, Sink, TopologyBuilder
from rainband.cli.text.failures import FirstErrors
from rainband.cli.text.monitor_text import explanations
from rainband.records.health import Finding, Verdict, see
from rainband.records.placement import TopologyStatus
from rainband.records.statistics import Cause, ComponentStatistics, Diagnosis, Statistics
from rainband.runtime.health.diagnosis import diagnose
from rainband.runtime.health.plan_facts import Terms
from rainband.runtime.health.row_safety import with_row_safety
from rainband.runtime.health.trends import Lately, Trend
from rainband.runtime.health.verdict import with_health
from rainband.sources import FileSpout, IterableSpout


class Discard(Sink):
    def write(self, tups, batch):
        pass


class Refused(Sink):
    def write(self, tups, batch):
        raise ConnectionError("refused")


class Call(Bolt):
    outputs = ("n",)

    def execute(self, tup):
        raise ConnectionError("refused")


class Parse(Bolt):
    outputs = ("n",)
    gives_up_on = (ValueError,)
    is_fixed = False

    def execute(self, tup):
        if tup["n"] % 10 == 0 and not Parse.is_fixed:
            raise ValueError("no price")
        self.emit([tup["n"]])


def submit(cluster, bolt, sink):
    builder = TopologyBuilder("job")
    builder.set_spout("rows", IterableSpout(range(1, 31), outputs=["n"]))
    builder.set_bolt("work", bolt).shuffle_grouping("rows")
    if sink is not None:
        builder.set_bolt("write", sink).shuffle_grouping("work")
    return cluster.submit(builder.create_topology())


def wait_for_cure(running, kind):
    running.wait_until(lambda now: any(finding.kind == kind for finding in now.health.findings), 60)
    return next(finding.cure for finding in running.statistics().health.findings if finding.kind == kind)


@pytest.mark.parametrize(
    ("bolt", "sink", "safety"),
    [
        (Call(), Discard(), "Rows are safe: they wait, and are dead-lettered only if this lasts an hour."),
        (Parse(), Refused(), "Rows are safe: they wait until a write succeeds."),
    ],
)
@pytest.mark.usefixtures("background")
def test_in_an_outage_reconnecting_is_the_last_option(bolt, sink, safety):
    with LocalCluster(virtual_clock=True) as cluster:
        running = submit(cluster, bolt, sink)
        cure = wait_for_cure(running, "stuck")
        printed = []
        FirstErrors(printed.append).update(running, running.statistics())
        running.kill(wait_s=0)
    assert any(f"{safety} Check the service that it calls." in line for line in printed)
    assert cure.startswith(f"{safety} Check the service that it calls.")
    assert "in after_failure_on. See: rainband errors job" in cure


@pytest.mark.usefixtures("background")
def test_an_outage_without_state_quotes_its_error_once():
    with LocalCluster(virtual_clock=True) as cluster:
        running = submit(cluster, Call(), None)
        for seconds in (3, 40):  # by then, the rows wait in the spout most of the time
            cluster.advance(seconds)
            first, *others = [finding.cure for finding in running.statistics().health.findings]
            assert "ConnectionError: refused. Failed rows are not lost" in first
            assert "dead-lettered. Check the service that it calls." in first
            assert "refused" not in " ".join(others)
        running.kill(wait_s=0)


@pytest.mark.parametrize(
    ("name", "cure"),
    [
        ("work", "This only delays results. Make it async."),
        ("rows", "Unread rows are safe for as long as the source keeps them. The bottleneck is `work`. Make it async."),
    ],
)
def test_a_growing_backlog_has_the_next_step_for_the_bottleneck(name, cure):
    components = {
        "rows": ComponentStatistics("rows", kind="spout", lag=500),
        "work": ComponentStatistics("work", kind="bolt", queued=500, blocked=1.0),
    }
    diagnosis = Diagnosis(Cause.SLOW_BOLT, "It is slow.", "Make it async.", "work")
    now = Statistics("job", components=components, diagnosis=diagnosis)
    now = with_health(now, Lately({name: Trend(backlog_grows=True)}))
    assert explanations(now) == [f"{now.health.findings[0].text} {cure}", "It is slow."]


def test_replayed_dead_letters_no_longer_count_as_stored(monkeypatch):
    with LocalCluster(virtual_clock=True) as cluster:
        running = submit(cluster, Parse(), Discard())
        running.wait_drained(60)
        cure = wait_for_cure(running, "dead_letters")
        assert "3 dead letters are stored. Fix the cause, and then replay" in cure
        monkeypatch.setattr(Parse, "is_fixed", True)
        running.replay_dead_letters()
        running.wait_until(lambda now: now.components["work"].stored_dead_letters == 0, 60)
        assert running.statistics().dead_letters == 3


@pytest.mark.parametrize(
    ("kind", "terms", "safety"),
    [
        ("trees_fail", Terms(), "A failed row is lost, unless"),
        ("trees_fail", Terms(replays_failed_rows=True), "Failed rows are not lost"),
        ("crash_loop", Terms(has_state=True), "Rows that a checkpoint has saved are safe."),
        ("crash_loop", Terms(replays_failed_rows=True), "Unacked rows are safe only if"),
        ("growing_queue", Terms(), "This only delays results."),
        ("growing_lag", Terms(), "Unread rows are safe for as long as"),
        ("lost_rows", Terms(has_state=True), "Act."),
    ],
)
def test_rows_are_called_safe_only_if_they_are(kind, terms, safety):
    finding = Finding.of(Verdict.FAILING, kind, "It happened.", see("errors", "job", advice="Act."))
    cure = with_row_safety(finding, Statistics("job"), terms).cure
    assert cure.startswith(safety)
    assert cure.endswith("Act. See: rainband errors job")


@pytest.mark.parametrize(
    ("kind", "counts", "safety"),
    [
        ("stuck", {"outage": "it says so itself"}, "Rows that a checkpoint has saved are safe."),
        ("held_up", {"retry_error": "KeyError"}, "KeyError. Failed rows are not lost"),
        ("dead_letters", {"dead_letters": 9, "stored_dead_letters": 2}, "2 dead letters are stored. The job has"),
    ],
)
def test_rows_that_may_not_come_through_are_not_said_to_wait(kind, counts, safety):
    now = Statistics("job", components={"work": ComponentStatistics("work", kind="bolt", tasks=1, **counts)}, evicted=7)
    finding = Finding.of(Verdict.FAILING, kind, "It happened.", "Act.", "work")
    assert with_row_safety(finding, now, Terms(has_state=True)).cure.startswith(safety)


@pytest.mark.parametrize(("error", "safety"), [("OSError", "Some of its rows have"), ("KeyError", "Rows are safe")])
def test_an_outage_mentions_only_its_own_dead_letters(error, safety):
    counts = {"outage": "OSError: refused", "retrying": 10, "dead_letters": 1, "dead_letter_errors": (error,)}
    sink = ComponentStatistics("write", kind="bolt", **counts)
    finding = Finding.of(Verdict.FAILING, "stuck", "It is stuck.", "", "write")
    now = Statistics("job", components={"write": sink})
    assert with_row_safety(finding, now, Terms(has_state=True)).cure.startswith(safety)


def test_no_dead_letters_are_counted_while_a_worker_loads_its_store():
    bolt = ComponentStatistics("work", kind="bolt", dead_letters=1181, stored_dead_letters=0)
    now = Statistics("job", components={"work": bolt}, workers_wanted=2, workers_running=1)
    finding = Finding.of(Verdict.DEGRADED, "dead_letters", "It happened.", "Act.", "work")
    assert with_row_safety(finding, now, Terms(has_state=True)).cure == "Act."


@pytest.mark.parametrize("is_copying", [False, True])
def test_the_spouts_are_not_called_paused_while_a_rebalance_copies_state(is_copying):
    now = Statistics("job", status=TopologyStatus.REBALANCING, is_copying=is_copying)
    assert ("are paused" in diagnose(now).text) is not is_copying


class Charge(Bolt):
    """Fails the row 2 once, or always."""

    def __init__(self, failures):
        self.failures = failures

    def execute(self, tup):
        if tup["n"] == 2 and self.failures:
            self.failures -= 1
            raise RuntimeError("the gateway was busy")


@pytest.mark.slow
@pytest.mark.parametrize("workers", [1, 2])
@pytest.mark.parametrize(
    ("first_line", "failures", "quoted"),
    [("broken", 1, "rows.jsonl line 1: "), ('{"n": 0}', 100, "'charge' task 1: RuntimeError: the gateway")],
)
def test_dead_letters_are_explained_by_their_own_reason(tmp_path, first_line, failures, quoted, workers):
    path = tmp_path / "rows.jsonl"
    path.write_text(f'{first_line}\n{{"n": 1}}\n{{"n": 2}}\n{{"n": 3}}\n')
    builder = TopologyBuilder("job", config={"topology.workers": workers})
    builder.set_spout("rows", FileSpout(path, outputs=["n"], follow=True))
    builder.set_bolt("charge", Charge(failures)).shuffle_grouping("rows")
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_until(lambda now: now.dead_letters and now.errors > 1 and now.acked == 3, 120)
        cure = wait_for_cure(running, "dead_letters")
    assert quoted in cure
    assert ("gateway" in cure) == ("gateway" in quoted)
