"""A rollback with state is advised only while a bad deploy's rows are stored, and never for a few bad records."""

import asyncio
from types import SimpleNamespace

import pytest

from rainband import Bolt, LocalCluster, ReliableSpout, State, TopologyBuilder, Tumbling, WindowedBolt
from rainband.nimbus.deploys.window_repair import has_stored_rows
from rainband.records.heartbeats import ErrorRecord, TaskCount
from rainband.records.statistics import ComponentStatistics
from rainband.runtime.health.new_errors import Blame
from rainband.runtime.health.next_step import choose_next_step

LOG = []
DAY = 86_400


class Sales(ReliableSpout):
    outputs = ("cents", "at")
    event_time = "at"
    idle_s = 1e6
    next = 0

    def open(self, context):
        self.context = context

    async def next_tuple(self):
        await asyncio.sleep(0.1)
        for cents, at in LOG[self.next :]:
            self.next += 1
            if cents == "garbage":
                self.context.dead_letter([cents, at], "cannot be read", fields=self.outputs)
                self.context.report_error(ValueError("cannot be read"))
            else:
                self.emit([cents, at], message_id=self.next)

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


class Clean(Bolt):
    outputs = ("cents",)
    gives_up_on = (ValueError, TypeError)

    def __init__(self, has_bug):
        self.has_bug = has_bug

    def execute(self, tup):
        if tup["cents"] < 0 or (self.has_bug and tup["cents"] == 0):
            raise ValueError("no price")
        self.emit([tup["cents"]])


class Daily(WindowedBolt):
    window = Tumbling(DAY)
    lateness_s = 0
    sold = State(0)

    def execute(self, tup):
        self.sold += 1

    def execute_window(self, window):
        pass


def sales(has_bug=False, reads_letters=False):
    builder = TopologyBuilder("sales", config={"topology.workers": 2})
    builder.set_spout("sales", Sales())
    builder.set_bolt("clean", Clean(has_bug)).shuffle_grouping("sales")
    daily = builder.set_bolt("daily", Daily()).global_grouping("clean")
    if reads_letters:
        daily.global_grouping("clean", stream="dead_letters")
    return builder.create_topology()


class Job:
    def __init__(self, cluster):
        self.cluster = cluster

    def deploy(self, has_bug=False):
        self.running = self.cluster.submit(sales(has_bug), replace=True)
        self.running.wait_running(60)

    def send(self, *prices, at=DAY):
        LOG.extend((cents, at) for cents in prices)
        self.cluster.advance(3)

    def list_ids(self, cents):
        return [letter.id for letter in self.running.dead_letters().letters if letter.values["cents"] == cents]

    def advised_version(self):
        repair = self.running.statistics().window_repair
        return repair.rollback_to if repair else 0

    def cures(self):
        findings = self.running.statistics().health.findings
        return {finding.component for finding in findings if "--with-state" in finding.cure}


@pytest.fixture
def job(background):
    LOG.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        job = Job(cluster)
        job.deploy()
        job.send(5)
        yield job


def deploy_bug_and_fix(job):
    job.deploy(has_bug=True)
    job.send(0, 5, 0)
    job.deploy()
    assert job.advised_version() == 1


@pytest.mark.slow
def test_a_replay_in_time_ends_the_advice_for_good(job):
    deploy_bug_and_fix(job)
    assert "--with-state" not in job.running.replay_dead_letters().advice
    job.running.rebalance(parallelism={"clean": 2}, wait_s=1)
    job.cluster.advance(5)
    job.send("garbage", -1)  # the same error as the bug's
    job.send(5, at=0)  # late
    assert (job.advised_version(), job.cures()) == (0, set())
    job.deploy()
    assert job.advised_version() == 0


@pytest.mark.slow
def test_a_late_replay_names_the_rollback_for_a_minute(job):
    deploy_bug_and_fix(job)
    job.send(5, at=3 * DAY)
    assert "--with-state --to 1" in job.running.replay_dead_letters().advice
    assert job.cures()
    job.cluster.advance(70)
    assert job.advised_version() == 0


@pytest.mark.slow
def test_rows_that_fail_again_are_still_blamed(job):
    job.deploy(has_bug=True)
    job.send(0, 5, 0)
    job.deploy(has_bug=True)
    job.running.replay_dead_letters()
    job.cluster.advance(2)
    assert job.advised_version() == 1
    job.running.discard_dead_letters()
    assert job.advised_version() == 0


@pytest.mark.slow
def test_only_discarding_the_blamed_rows_ends_the_advice(job):
    job.send(None, 5)  # an older dead letter of the same bolt, which stays
    deploy_bug_and_fix(job)
    job.send(None, "garbage", 5)
    assert "sales" not in job.cures()
    first, second = job.list_ids(0)
    job.running.discard_dead_letters(ids=[first, job.list_ids(None)[-1], *job.list_ids("garbage")])
    job.deploy()
    assert job.advised_version() == 1
    job.running.discard_dead_letters(ids=[second])
    assert (job.advised_version(), job.cures(), job.running.dead_letters().kept) == (0, set(), 1)


@pytest.mark.slow
def test_it_takes_ten_unreadable_records_to_blame_a_deploy(job):
    job.deploy()
    job.send(*["garbage"] * 9)
    assert (job.advised_version(), job.cures()) == (0, set())
    job.send("garbage")
    assert (job.advised_version(), job.cures()) == (1, {"sales"})
    job.running.discard_dead_letters()
    assert (job.advised_version(), job.cures()) == (0, set())


@pytest.mark.parametrize(("kind", "count", "with_state"), [("spout", 9, False), ("spout", 10, True), ("bolt", 1, True)])
def test_a_few_bad_records_do_not_undo_a_deploy_that_dropped_state(kind, count, with_state):
    component = ComponentStatistics("sales", kind=kind, new_dead_letters=count)
    now = SimpleNamespace(
        name="sales", components={"sales": component}, window_repair=None, undo_to=1, undo_with_state=True
    )
    step = choose_next_step(now, ErrorRecord("sales", 1, "host", 1, 0.0, "ValueError"), count)
    assert step.with_state == ("--with-state" in step.advice) == with_state


@pytest.mark.parametrize(
    ("components", "end_run", "task", "is_stored"),
    [
        pytest.param(("clean",), 20, {"stored_by_run": {9: 1, 20: 1}}, False, id="of other runs"),
        pytest.param(("clean",), 20, {"stored_dead_letters": 1}, True, id="a worker that tells no runs"),
        pytest.param(("sales",), 20, {"stored_by_run": {10: 50}}, False, id="of another component"),
        pytest.param(("old_name",), 20, {"stored_by_run": {19: 1}}, True, id="after a rename"),
        pytest.param((), 0, {"stored_by_run": {29: 1}}, True, id="a blame without runs"),
        pytest.param((), 0, {"stored_by_run": {30: 1}}, False, id="a blame without runs, and a new letter"),
    ],
)
def test_blamed_rows_are_recognized_by_their_run(components, end_run, task, is_stored):
    entry = SimpleNamespace(plan=sales().plan, topology_id="sales-3-27", row=SimpleNamespace(version=3))
    blame = Blame(1, 2, 50, (), components=components, first_run=10, end_run=end_run)
    assert has_stored_rows(blame, entry, [TaskCount(1, "clean", **task)]) == is_stored


def test_rows_that_went_to_a_subscriber_stay_blamed():
    entry = SimpleNamespace(plan=sales(reads_letters=True).plan)
    assert has_stored_rows(Blame(1, 2, 50, (), components=("clean",)), entry, [])
