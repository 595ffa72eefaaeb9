"""The verdict and the advice after a deploy are the same whether or not bad rows pass through the same components."""

import json
import re

import pytest

from kit.background import SOURCE, STEP, WINDOW, add_dirty_job
from rainband import LocalCluster, Sliding, TopologyBuilder
from rainband.cli.commands.dead_letters import advise_on_stored
from rainband.cli.submitting.deploy_checks import point_to_rollback, report_passed, roll_back
from rainband.client.deploys.verification import collect_shares, watch
from rainband.sinks import PrintSink
from rainband.sources import FileSpout, IterableSpout
from rainband.sql import Query
from rainband.streams import StreamBuilder
from rainband.ui.cluster_view import ClusterView

pytestmark = pytest.mark.slow

COMMAND = re.compile(r"\((rainband rollback[^)]+)\)")
PLAIN = "rainband rollback job"
WITH_STATE = "rainband rollback job --with-state --to 1"
RETRIED = set()
dirty_or_not = pytest.mark.parametrize("is_dirty", [False, True], ids=["clean", "dirty"])


def typo(bolt, tup):
    return tup.amount


def some_fail(bolt, tup):
    if tup["n"] % 10 == 5:
        raise ValueError("unknown currency")


def some_are_given_up(bolt, tup):
    if tup["n"] % 10 == 5:
        bolt.context.dead_letter(tup.values, "unknown currency", fields=tup.fields)


def most_fail(bolt, tup):
    if tup["n"] % 5 < 3:
        raise ValueError("unknown currency")


class Rejects:
    """The same error in every version, for this many of 100 rows."""

    def __init__(self, percent):
        self.percent = percent

    def __call__(self, bolt, tup):
        if tup["n"] * 37 % 100 < self.percent:
            raise ValueError("unknown currency")


def passes_on_retry(bolt, tup):
    if tup["n"] % 100 == 5 and tup["n"] not in RETRIED:
        RETRIED.add(tup["n"])
        raise KeyError("not cached yet")


@pytest.fixture
def cluster():
    RETRIED.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        yield cluster


def build(**options):
    builder = TopologyBuilder("job")
    add_dirty_job(builder, **options)
    return builder.create_topology()


def deploy(cluster, seconds=5, **options):
    running = cluster.submit(build(**options), replace=True, wait_s=1)
    cluster.advance(seconds)
    return running


def list_commands(running):
    return COMMAND.findall(" ".join(finding.cure for finding in running.statistics().health.findings))


@dirty_or_not
def test_a_typo_needs_only_a_plain_rollback_and_its_fix_is_not_blamed(cluster, is_dirty):
    deploy(cluster, is_dirty=is_dirty)
    running = deploy(cluster, is_dirty=is_dirty, bug=typo)
    notes = []
    point_to_rollback(running, notes.append)
    assert list_commands(running) == COMMAND.findall(notes[0]) == [PLAIN]
    assert notes[0].endswith(f"({PLAIN}).")
    deploy(cluster, is_dirty=is_dirty)
    assert list_commands(running) == []
    assert not any(error.is_new for error in running.errors())
    assert running.statistics().health.verdict == "healthy"


@dirty_or_not
def test_verify_names_no_replay_after_it_has_undone_a_typo(cluster, is_dirty):
    deploy(cluster, is_dirty=is_dirty)
    running = deploy(cluster, is_dirty=is_dirty, bug=typo, seconds=0)
    failure, _ = watch(running, 20)
    error, _ = roll_back(running, failure, build().plan, {}, has_dropped=False)
    assert error.fix == "It was rolled back to version 1, with the current state"


@dirty_or_not
@pytest.mark.parametrize("bug", [some_fail, some_are_given_up])
def test_a_bug_is_charged_with_its_own_rows_until_they_are_gone(cluster, is_dirty, bug):
    deploy(cluster, is_dirty=is_dirty)
    running = deploy(cluster, is_dirty=is_dirty, bug=bug)
    (finding,) = [finding for finding in running.statistics().health.findings if finding.blames_deploy]
    assert (finding.component, finding.blamed_rows, list_commands(running)) == (STEP, 30, [WITH_STATE])
    deploy(cluster, is_dirty=is_dirty)
    assert list_commands(running) == [WITH_STATE]
    running.discard_dead_letters(ids=[each.id for each in running.dead_letters().letters if "currency" in each.error])
    assert list_commands(running) == []


@dirty_or_not
@pytest.mark.parametrize("bug", [None, passes_on_retry])
def test_a_deploy_that_loses_no_row_is_verified(cluster, is_dirty, bug):
    before = deploy(cluster, is_dirty=is_dirty).statistics()
    running = deploy(cluster, is_dirty=is_dirty, bug=bug, seconds=0)
    failure, blamed = watch(running, 25, collect_shares(before, {}))
    fields = report_passed(running, blamed, 25, print, before)
    assert (failure, fields["verified"], fields["blamed_rows"], list_commands(running)) == ("", True, 0, [])


def test_verify_keeps_a_version_that_is_no_worse_than_the_previous_one(cluster):
    before = deploy(cluster, bug=most_fail).statistics()
    running = deploy(cluster, bug=most_fail, seconds=0)
    assert watch(running, 8, collect_shares(before, {}))[0] == ""
    assert running.statistics().health.verdict == "failing"
    assert watch(running, 8, {(STEP, False): 0.01})[0]


def test_a_bug_that_returns_right_after_its_fix_is_blamed(cluster):
    deploy(cluster, bug=some_fail)
    deploy(cluster)
    assert list_commands(deploy(cluster, bug=some_fail)) == ["rainband rollback job --with-state --to 2"]


@pytest.mark.parametrize(("percent_before", "percent"), [(2, 60), (40, 55), (60, 75), (90, 100)])
def test_verify_undoes_a_growing_share_of_an_old_error_and_names_the_replay(cluster, percent_before, percent):
    before = deploy(cluster, bug=Rejects(percent_before)).statistics()
    running = deploy(cluster, bug=Rejects(percent), seconds=0)
    failure, _ = watch(running, 8, collect_shares(before, {}))
    assert STEP in failure
    error, _ = roll_back(running, failure, build().plan, {}, has_dropped=False)
    assert "dead-letters job --replay" in error.fix


@pytest.mark.parametrize(("percent", "verdict"), [(0, "degraded"), (1, "degraded"), (1.5, "healthy")])
def test_bad_rows_under_the_tolerance_are_listed_but_healthy(cluster, percent, verdict):
    config = {"topology.health.tolerance.percent": percent}
    health = deploy(cluster, config=config, seconds=12).statistics().health
    assert health.verdict == verdict
    assert {finding.component for finding in health.findings} == {SOURCE, STEP, WINDOW}
    is_tolerated = int(verdict == "healthy")
    assert f'tolerated{{topology="job",kind="dead_letters"}} {is_tolerated}' in ClusterView(cluster).metrics()
    assert deploy(cluster, config=config).statistics().health.verdict == verdict


def test_the_tries_of_tolerated_rows_leave_a_stateless_job_healthy(cluster):
    config = {"topology.health.tolerance.percent": 15}
    assert (
        deploy(cluster, bug=some_fail, has_state=False, config=config, seconds=20).statistics().health.verdict
        == "healthy"
    )


def test_unreadable_records_are_not_said_to_need_a_replay(cluster):
    now = deploy(cluster).statistics()
    (finding,) = [finding for finding in now.health.findings if finding.component == SOURCE]
    for advice in (finding.cure, *advise_on_stored(now, [SOURCE])):
        assert "export and discard" in advice
        assert "--replay" not in advice


def test_a_bad_record_in_another_file_is_no_new_error(cluster, tmp_path):
    for name in ("monday", "tuesday"):
        (tmp_path / f"{name}.jsonl").write_text('{"n": 1}\n{broken\n')
        builder = StreamBuilder("job")
        builder.source(FileSpout(tmp_path / "*.jsonl", outputs=["n"], follow=True), name="rows").write(PrintSink())
        running = cluster.submit(builder.create_topology(), replace=True)
        cluster.advance(4)
    assert [("tuesday" in error.error, error.is_new) for error in running.errors()] == [(True, False)]


def test_advice_names_the_window_and_not_the_step_that_aggregates_for_it(cluster):
    builder = StreamBuilder("job")
    rows = builder.source(IterableSpout([("a", "1", 1.0), ("a", "x", 2.0)], outputs=["k", "n", "at"], event_time="at"))
    numbers = rows.map(lambda row: {**row, "n": int(row["n"])}, name="parse", gives_up_on=(ValueError,))
    numbers.key_by("k").window(Sliding(60, 30), lateness_s=0).sum("n", name="sums", parallelism=2).write(PrintSink())
    now = cluster.submit(builder.create_topology()).wait_until(lambda now: now.dead_letters, 30)
    assert "stay incomplete in `sums`. " in now.window_repair.advice


@pytest.mark.parametrize(("every", "verdict"), [(100, "degraded"), (1, "failing")])
def test_the_late_rows_of_a_query_are_a_share_of_the_rows_read(cluster, tmp_path, every, verdict):
    times = [1e9 + n / 100 - (600 if n and n % every == 0 else 0) for n in range(2001)]
    first, *others = [json.dumps({"seconds": at}) + "\n" for at in times]
    (tmp_path / "in.jsonl").write_text(first)  # alone, because in a backlog the others would outvote it
    script = f"""
    CREATE TABLE orders (seconds DOUBLE, placed AS to_timestamp(seconds), WATERMARK FOR placed AS placed)
    WITH (connector = 'file', path = '{tmp_path}/in.jsonl', follow = true);
    SELECT window_start, count(*) AS orders FROM TUMBLE(orders, placed, INTERVAL 1 MINUTE) GROUP BY ALL;
    """
    running = cluster.submit(Query(script).topology())
    running.wait_until(lambda now: now.emitted > 0, 60)
    with (tmp_path / "in.jsonl").open("a") as file:
        file.writelines(others)
    now = running.wait_until(lambda now: now.late == 2000 // every, 60)
    (finding,) = now.health.findings
    assert (finding.kind, finding.verdict, finding.share) == ("late_rows", verdict, pytest.approx(1 / every, rel=0.01))
