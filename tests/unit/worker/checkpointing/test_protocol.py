"""Which barriers and confirmations count for a worker's checkpoint, and which files it keeps."""

import pytest
from msgspec.structs import replace

from kit.parts import ReliableNumbers
from rainband import LocalCluster, State, StatefulBolt, TopologyBuilder
from rainband.errors import WireError
from rainband.records.checkpoints import PacedCheckpoint
from rainband.records.placement import TopologyStatus
from rainband.runtime.checkpoints.file_chain import FileChain
from rainband.runtime.host.messages import CheckpointDone
from rainband.worker.checkpointing.protocol import BARRIER, ENDS_CHAIN, NUMBER
from rainband.worker.checkpointing.schedule import GIVE_UP_S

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
    checkpoints.chain.number = checkpoints.round.number = 32
    checkpoints.take_snapshot(checkpoints.number + 1, NOW)
    assert checkpoints.round.snapshot.whole == is_whole


def test_a_late_confirmation_changes_nothing(keeper):
    checkpoints = keeper.checkpoints
    checkpoints.confirm(checkpoints.number, NOW)
    checkpoints.hurry()
    for number in checkpoints.number, checkpoints.number - 1:
        checkpoints.confirm(number, NOW)
        assert (checkpoints.confirmed, checkpoints.schedule.next_at) == (checkpoints.number, 0.0)


def test_the_confirmation_of_an_earlier_checkpoint_deletes_no_file(keeper):
    checkpoints = keeper.checkpoints
    name = f"{checkpoints.chain.prefix}0-50"
    checkpoints.files.write(name, b"")
    checkpoints.take_snapshot(checkpoints.number + 1, NOW)
    checkpoints.confirm(checkpoints.number - 1, NOW)
    assert checkpoints.files.written(name)


def test_a_snapshot_that_has_missed_the_end_of_its_chain_is_replaced(keeper):
    checkpoints = keeper.checkpoints
    number = checkpoints.number
    (peer,) = checkpoints.awaited_barriers
    checkpoints.receive_barrier(peer, NUMBER.pack(BARRIER, number - 1) + ENDS_CHAIN, NOW)
    assert (checkpoints.number, checkpoints.awaited_barriers) == (number + 1, {peer})


def test_a_malformed_barrier_is_refused(keeper):
    (peer,) = keeper.checkpoints.awaited_barriers
    for payload in BARRIER, NUMBER.pack(BARRIER, 1) + b"?":
        with pytest.raises(WireError):
            keeper.checkpoints.receive_barrier(peer, payload, NOW)


def test_neither_a_pause_nor_a_hurry_overtakes_an_unconfirmed_checkpoint(keeper):
    checkpoints = keeper.checkpoints
    keeper.place(replace(checkpoints.assignment, status=TopologyStatus.SAVING))
    checkpoints.hurry()
    assert checkpoints.schedule.next_at > 0
    assert not checkpoints.is_awaited(NOW)
    checkpoints.confirm(checkpoints.number, NOW)
    assert checkpoints.is_awaited(checkpoints.schedule.next_at)


def test_each_checkpoint_that_times_out_gives_the_next_more_time(keeper):
    checkpoints = keeper.checkpoints
    for after_s, factor in (1.0, 1), (GIVE_UP_S, 2), (2 * GIVE_UP_S, 4):
        checkpoints.take_snapshot(checkpoints.number + 1, checkpoints.schedule.began_at + after_s)
        assert checkpoints.schedule.give_up_s == factor * GIVE_UP_S
    checkpoints.confirm(checkpoints.number, checkpoints.schedule.began_at)
    checkpoints.take_snapshot(checkpoints.number + 1, checkpoints.schedule.began_at)
    assert checkpoints.schedule.give_up_s == GIVE_UP_S


def test_an_overtaken_short_message_does_not_set_the_pace(keeper):
    checkpoints = keeper.checkpoints
    checkpoints.pace.is_allowed = True
    for pace_s in 0.2, 0.1:
        keeper.confirm_paced(PacedCheckpoint(checkpoints.assignment.generation, checkpoints.number, pace_s), NOW)
    assert checkpoints.pace.granted_s == 0.2
