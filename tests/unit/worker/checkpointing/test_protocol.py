"""Which barriers and confirmations count for a worker's checkpoint, and which files it keeps."""

import pytest
from msgspec.structs import replace

from kit.parts import ReliableNumbers
from rainband import LocalCluster, State, StatefulBolt, TopologyBuilder
from rainband.checkpoints.file_chain import FileChain
from rainband.host.messages import CheckpointDone
from rainband.records.checkpoints import PacedCheckpoint
from rainband.records.placement import TopologyStatus
from rainband.worker.checkpointing.protocol import BARRIER, NUMBER

NOW = 100.0


class Total(StatefulBolt):
    total = State(0)

    def execute(self, tup):
        self.total += tup["n"]


@pytest.fixture
def keeper():
    """The StateKeeper of a worker that has taken a snapshot, and waits for the barrier of its only peer."""
    builder = TopologyBuilder("totals", config={"topology.workers": 2})
    builder.set_spout("numbers", ReliableNumbers(2))
    builder.set_bolt("total", Total()).global_grouping("numbers")
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(builder.create_topology()).wait_drained(30)
        keeper = cluster.do(lambda engine: engine.running_workers()[0].keeper)
        keeper.checkpoints.take_snapshot(keeper.checkpoints.number + 1, cluster.now)
        yield keeper


def test_only_the_barrier_of_the_current_checkpoint_ends_the_wait(keeper):
    checkpoints = keeper.checkpoints
    (peer,) = checkpoints.awaited_barriers
    keeper.receive_data(peer, NUMBER.pack(BARRIER, checkpoints.number - 1), NOW)
    assert checkpoints.awaited_barriers == {peer}
    keeper.receive_data(peer, NUMBER.pack(BARRIER, checkpoints.number), NOW)
    assert not checkpoints.awaited_barriers


def test_only_a_confirmation_of_the_current_generation_counts(keeper):
    checkpoints = keeper.checkpoints
    for offset in -1, 1, 0:
        keeper.confirm_paced(PacedCheckpoint(checkpoints.assignment.generation + offset, checkpoints.number, 0.0), NOW)
        assert (checkpoints.confirmed == checkpoints.number) == (offset == 0)


def test_an_obsolete_file_is_kept_while_it_is_being_uploaded(keeper):
    checkpoints = keeper.checkpoints
    names = [f"{checkpoints.chain.prefix}0-{number}" for number in (50, 51)]
    for name in names:
        checkpoints.files.write(name, b"")
    keeper.confirm(CheckpointDone(checkpoints.number, uploading=(names[0],)), NOW)
    assert list(filter(checkpoints.files.written, names)) == names[:1]


@pytest.mark.parametrize(
    ("status", "is_copied", "is_whole"), [("SAVING", False, True), ("SAVING", True, False), ("ACTIVE", False, False)]
)
def test_a_pause_compacts_small_state_unless_nimbus_has_its_files(keeper, status, is_copied, is_whole):
    checkpoints = keeper.checkpoints
    keeper.place(replace(checkpoints.assignment, status=TopologyStatus(status)))
    checkpoints.is_copied = is_copied
    checkpoints.chain = FileChain("worker-", 0, None)
    checkpoints.chain.names = ["first", "second"]
    checkpoints.chain.number = checkpoints.number = 32
    checkpoints.take_snapshot(checkpoints.number + 1, NOW)
    assert checkpoints.snapshot.whole == is_whole
