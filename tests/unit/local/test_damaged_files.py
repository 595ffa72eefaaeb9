"""No deploy, rescaling, rebalance or drain hands over a damaged file. Its worker writes the state again instead."""

import pytest

from rainband import LocalCluster, ReliableSpout, State, StatefulBolt, TopologyBuilder
from rainband.client import drains
from rainband.errors import Refused, StoreError
from rainband.nimbus.checkpointing import savepoints
from rainband.nimbus.deploys import early_copies
from rainband.records.drains import Drain
from rainband.runtime.checkpoints import file_chain
from rainband.runtime.checkpoints.files import MemoryStateFiles
from rainband.sources import IterableSpout

KEYS = 20
DAMAGES = {
    "flip": lambda files, name: files.update(
        {name: files[name][:30] + bytes([files[name][30] ^ 1]) + files[name][31:]}
    ),
    "cut": lambda files, name: files.update({name: files[name][:-1]}),
    "delete": dict.pop,
}
MOVES = {
    "deploy": lambda cluster, config: cluster.submit(topology(config, tasks=2), replace=True),
    "rescale": lambda cluster, config: cluster.topology("job").rebalance(workers=2, parallelism={"keep": 2}),
    "rebalance": lambda cluster, config: cluster.topology("job").rebalance(workers=2),
    "drain": lambda cluster, config: drains.drain(cluster, Drain("local-1"), 20, cluster.clock.now, cluster.advance),
}
MEMORY, DISK, URL = {}, {"topology.state.memory.mb": 1}, {"topology.state.url": "memory://state"}


class Keep(StatefulBolt):
    text = State("")

    def execute(self, tup):
        self.text += str(tup["key"]) * 200


def topology(config, tasks=1):
    builder = TopologyBuilder("job", config)
    builder.set_spout("keys", IterableSpout(range(KEYS), outputs=["key"]))
    builder.set_bolt("keep", Keep(), parallelism=tasks).fields_grouping("keys", ["key"])
    return builder.create_topology()


@pytest.fixture
def cluster():
    with LocalCluster(virtual_clock=True, supervisors=2, slots=1) as made:
        yield made


def start_and_damage(cluster, config, damage):
    """The largest file has rows."""
    running = cluster.submit(topology(config))
    running.wait_drained(20)
    ((_, worker),) = cluster.do(lambda engine: engine.hosts[0].workers())
    files = worker.keeper.checkpoints.files.files
    DAMAGES[damage](files, max(worker.keeper.checkpoints.chain.files, key=lambda name: len(files[name])))
    return running


def assert_whole(cluster):
    cluster.advance(2)
    running = cluster.topology("job")
    assert dict(running.scan("keep")) == {(key,): {"text": str(key) * 200} for key in range(KEYS)}
    assert not running.statistics().restarts


@pytest.mark.slow
@pytest.mark.parametrize(
    ("move", "config", "damage"),
    [
        *[(move, config, "flip") for move in MOVES for config in (MEMORY, DISK)],
        ("rescale", DISK, "cut"),
        ("rescale", DISK, "delete"),
        ("deploy", MEMORY, "delete"),
        ("drain", DISK | URL, "flip"),
    ],
)
def test_a_damaged_file_is_written_again_before_the_state_moves(cluster, move, config, damage):
    running = start_and_damage(cluster, config, damage)
    MOVES[move](cluster, config)
    assert_whole(cluster)
    if move != "deploy":
        assert "Nothing is lost: it is written again" in running.errors()[0].error


@pytest.mark.parametrize("move", ["deploy", "rescale"])
def test_damage_in_a_record_of_many_pieces_is_found_by_an_early_copy(cluster, monkeypatch, move):
    monkeypatch.setattr(early_copies, "WORTH_BYTES", 0)
    monkeypatch.setattr(file_chain, "PIECE_BYTES", 1000)
    start_and_damage(cluster, DISK, "flip")
    MOVES[move](cluster, DISK)
    assert_whole(cluster)


@pytest.mark.slow
def test_state_stays_where_it_is_while_a_damaged_file_cannot_be_written_again(cluster, monkeypatch):
    def written(files, name):
        raise StoreError("has no space left")

    monkeypatch.setattr(savepoints, "PAUSE_S", 4.0)
    running = start_and_damage(cluster, DISK | {"topology.message.timeout.secs": 2}, "flip")
    with monkeypatch.context() as patches:
        patches.setattr(MemoryStateFiles, "written", written)
        with pytest.raises(Refused, match="a file of its state is damaged, and its worker has not written it again"):
            running.rebalance(workers=2, parallelism={"keep": 2})
    cluster.advance(3)
    MOVES["rescale"](cluster, DISK)
    assert_whole(cluster)


def test_a_rollback_to_state_that_nimbus_has_lost_is_refused(cluster):
    cluster.submit(topology(MEMORY)).wait_drained(20)
    running = cluster.submit(topology(MEMORY), replace=True)
    cluster.advance(2)
    cluster.do(lambda engine: [engine._blobs.delete(digest) for digest in engine._blobs.digests()])
    with pytest.raises(Refused, match="the state of version 1 of job is damaged or missing"):
        running.rollback(with_state=True)
    assert_whole(cluster)


class Ticking(Keep):
    """Its state is large and quiet: after the first rows, only a small counter changes."""

    ticks = State(0)

    def execute(self, tup):
        if not self.text:
            self.text = str(tup["key"]) * 20_000
        self.ticks += 1


class Rounds(ReliableSpout):
    """All keys at once, and then one at a time."""

    outputs = ("key",)
    row = calls = 0

    def position(self):
        return self.row

    def seek(self, row):
        self.row = row

    def next_tuple(self):
        self.calls += 1
        if self.row == 3 * KEYS:
            self.finish()
        elif self.row < KEYS or self.calls % 2:
            self.emit([self.row % KEYS], message_id=self.row)
            self.row += 1


@pytest.mark.slow
@pytest.mark.parametrize(("is_damaged", "event"), [(True, "kill"), (True, "rescale"), (False, "rescale")])
def test_state_in_two_alternating_chains_stays_whole(cluster, is_damaged, event):
    builder = TopologyBuilder("job", {"topology.spout.wait.ms": 500})
    builder.set_spout("keys", Rounds())
    builder.set_bolt("keep", Ticking()).fields_grouping("keys", ["key"])
    running = cluster.submit(builder.create_topology())
    running.wait_running(20)
    ((_, worker),) = cluster.do(lambda engine: engine.hosts[0].workers())
    checkpoints = worker.keeper.checkpoints
    running.wait_until(lambda _: checkpoints.confirmed > 4 and ".mirror" in checkpoints.chain.files[0], timeout_s=60)
    if is_damaged:
        DAMAGES["flip"](checkpoints.files.files, checkpoints.chain.files[0])
    cluster.kill_worker() if event == "kill" else MOVES[event](cluster, MEMORY)
    running = cluster.topology("job")
    running.wait_drained(120)
    assert dict(running.scan("keep")) == {(key,): {"text": str(key) * 20_000, "ticks": 3} for key in range(KEYS)}
    assert any("state file" in record.error for record in running.errors()) == is_damaged


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bolt", "config", "lost"),
    [(Keep, MEMORY, ""), (Keep, DISK, ""), (Ticking, MEMORY, ".mirror"), (Ticking, {"topology.workers": 2}, "")],
)
def test_an_idle_worker_writes_lost_files_again_including_the_fallback(cluster, bolt, config, lost):
    builder = TopologyBuilder("job", config)
    builder.set_spout("keys", IterableSpout(range(KEYS), outputs=["key"]))
    builder.set_bolt("keep", bolt()).fields_grouping("keys", ["key"])
    running = cluster.submit(builder.create_topology())
    running.wait_drained(20)
    state = dict(running.scan("keep"))
    workers = cluster.do(lambda engine: [worker for host in engine.hosts for _, worker in host.workers()])
    chains = [worker.keeper.checkpoints.chain for worker in workers]
    files = workers[0].keeper.checkpoints.files.files
    for name in [name for name in files if lost in name]:
        del files[name]
    cluster.advance(15)
    assert all(chain.stored_files() <= files.keys() for chain in chains)
    cluster.kill_worker()
    cluster.advance(5)
    # The checkpoint from which it has restarted is now the fallback.
    ((_, worker),) = cluster.do(lambda engine: engine.hosts[0].workers())
    chain = worker.keeper.checkpoints.chain
    del files[max(chain.stored_files().intersection(chain.spare).difference(chain.files))]
    cluster.advance(25)
    assert chain.spare
    assert chain.stored_files() <= files.keys()
    assert running.errors()
    assert all("state files are missing" in record.error for record in running.errors())
    cluster.kill_worker()
    cluster.advance(5)
    assert dict(running.scan("keep")) == state


@pytest.mark.slow
@pytest.mark.parametrize(("move", "is_same_run"), [("drain", True), ("deploy", False), ("rescale", False)])
def test_workers_learn_whether_their_savepoint_begins_a_run_that_needs_a_folder(cluster, move, is_same_run):
    cluster.submit(topology(DISK | URL)).wait_drained(20)
    MOVES[move](cluster, DISK | URL)
    assert_whole(cluster)
    workers = cluster.do(lambda engine: [worker for host in engine.hosts for _, worker in host.workers()])
    assert {worker.assignment.is_own_savepoint for worker in workers} == {is_same_run}
