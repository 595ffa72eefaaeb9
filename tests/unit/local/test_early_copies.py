"""State is copied while rows flow, tasks stay where their state is, and a copy that stalls only costs time."""

import pytest

from rainband import LocalCluster, ReliableSpout, State, StatefulBolt, TopologyBuilder
from rainband.client.savepoints import take_savepoint
from rainband.errors import Refused, SavepointOutdated
from rainband.local.engine import Engine
from rainband.nimbus.deploys import early_copies
from rainband.records.backups import SCHEDULED
from rainband.records.deploys import CopyEarly
from rainband.records.placement import TopologyStatus
from rainband.records.requests import Rebalance, TakeSavepoint

KEYS = 10


class Numbers(ReliableSpout):
    outputs = ("key",)
    n = 0

    def position(self):
        return self.n

    def seek(self, position):
        self.n = position

    def next_tuple(self):
        self.emit([self.n % KEYS], message_id=self.n)
        self.n += 1


class Count(StatefulBolt):
    count = State(0)

    def execute(self, tup):
        self.count += 1


def topology(bolt="count", tasks=3):
    builder = TopologyBuilder("job", {"topology.workers": 3, "topology.checkpoint.interval.secs": 0.1})
    builder.set_spout("numbers", Numbers())
    builder.set_bolt(bolt, Count(), parallelism=tasks).fields_grouping("numbers", ["key"])
    return builder.create_topology()


@pytest.fixture
def cluster(monkeypatch):
    monkeypatch.setattr(early_copies, "WORTH_BYTES", 0)
    monkeypatch.setattr(early_copies, "STALLED_S", 0.3)
    with LocalCluster(virtual_clock=True, supervisors=2, slots=3) as made:
        yield made


@pytest.fixture
def running(cluster):
    made = cluster.submit(topology())
    cluster.advance(0.3)
    return made


def slots_of(running, component):
    return [one.slot for one in running.summary().assignment.placements if one.executor.component == component]


def assert_counted_once(running, bolt="count"):
    running.wait_running(10)
    running.deactivate()
    running.wait_until(lambda now: not now.pending and all(worker.paused for worker in now.workers), 10)
    counts = [running.state(bolt, key)["count"] for key in range(KEYS)]
    assert counts == [len(range(key, sum(counts), KEYS)) for key in range(KEYS)]


def test_files_are_uploaded_before_the_spouts_pause_and_only_once(cluster, running, monkeypatch):
    uploads, upload = [], Engine._upload_state

    def note(engine, topology_id, pieces):
        uploads.extend((name, engine.nimbus._entries[topology_id].row.status) for name in pieces)
        upload(engine, topology_id, pieces)

    monkeypatch.setattr(Engine, "_upload_state", note)
    cluster.submit(topology(), replace=True)
    assert {status for _, status in uploads} == {TopologyStatus.ACTIVE, TopologyStatus.SAVING}
    assert len(dict(uploads)) == len(uploads)
    assert_counted_once(running)


@pytest.mark.slow
def test_tasks_keep_their_slots_under_another_name_and_beside_a_new_task(cluster, running):
    running.rebalance(workers=2)
    running.rebalance(workers=3)
    before = slots_of(running, "count")
    cluster.submit(topology("tally"), replace=True, rename_state={"count": "tally"})
    assert slots_of(running, "tally") == before
    running.rebalance(workers=4, parallelism={"tally": 4})
    assert slots_of(running, "tally")[:3] == before
    assert_counted_once(running, "tally")


def test_a_deploy_that_the_plans_refuse_pauses_nothing(cluster, running):
    before = running.summary().assignment.version
    with pytest.raises(Refused, match=r"no bolt has the state 'count' any more.* --rename-state count=tally"):
        cluster.submit(topology("tally"), replace=True)
    assert running.summary().assignment.version == before


@pytest.mark.slow
def test_rows_flow_while_a_copy_stalls_and_a_deactivation_meanwhile_lasts(cluster, running, monkeypatch):
    with monkeypatch.context() as patches:
        patches.setattr(Engine, "_upload_state", lambda *_: None)
        cluster.call(Rebalance("job", parallelism={"count": 4}))
        acked = running.statistics().acked
        cluster.advance(0.25)
        assert running.summary().is_copying
        assert running.statistics().acked > acked
        running.deactivate()
        running.wait_until(lambda now: not running.summary().is_copying, 5)
    after = running.wait_until(lambda now: now.components["count"].tasks == 4 and now.workers_running == 3, 10)
    assert after.status is TopologyStatus.INACTIVE
    assert_counted_once(running)


def test_a_scheduled_savepoint_is_uploaded_before_its_pause(cluster, running):
    copy = CopyEarly("job", SCHEDULED + "1")
    assert not cluster.call(copy).done
    running.wait_until(lambda now: cluster.call(copy).done, 10)
    assert running.summary().status is TopologyStatus.ACTIVE
    assert cluster.do(lambda engine: engine.nimbus._savepoints.blobs())
    assert take_savepoint(cluster, "job", copy.token, None, cluster.pause).parts
    cluster.call(TakeSavepoint("job", copy.token, done=True))
    assert_counted_once(running)


@pytest.mark.parametrize("is_first", [False, True])
def test_a_scheduled_savepoint_yields_to_the_copy_of_a_deploy(cluster, running, is_first):
    token, deploys = SCHEDULED + "1", CopyEarly("job", "of a deploy", topology().plan.encode())
    if is_first:
        cluster.call(CopyEarly("job", token))
        cluster.call(TakeSavepoint("job", token))
    cluster.call(deploys)
    for request in (CopyEarly("job", token), TakeSavepoint("job", token)):
        with pytest.raises(SavepointOutdated):
            cluster.call(request)
    running.wait_until(lambda now: cluster.call(deploys).done, 10)
    cluster.submit(topology(), replace=True)
    assert take_savepoint(cluster, "job", SCHEDULED + "2", None, cluster.pause).parts
