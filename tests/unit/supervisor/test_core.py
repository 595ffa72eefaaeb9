"""What a supervisor decides, without a socket, file or process."""

from __future__ import annotations

from dataclasses import dataclass

import msgspec
import pytest
from msgspec.structs import replace

from rainband.records.checkpoints import Checkpoint, PacedCheckpoint
from rainband.records.heartbeats import HeartbeatReply, HeartbeatWanted
from rainband.records.placement import Assignment, Executor, Placement, Slot, TopologyStatus
from rainband.records.questions import AskStacks
from rainband.records.spares import SpareOrder
from rainband.runtime.host.messages import Assign, CheckpointDone, PeerDied, PeerLoading
from rainband.supervisor import core
from rainband.supervisor.core import DeathNotice, ReportTimes, SupervisorAction, SupervisorCore
from rainband.supervisor.disk import SupervisorMemory
from rainband.supervisor.slots import slot
from rainband.supervisor.slots.slot import SlotPhase, SlotState

HERE, THERE = "here", "there"


@dataclass
class View:
    """One slot."""

    slot: SlotState


class Shell:
    """Two slots on which at once runs what is wanted there."""

    def __init__(self) -> None:
        self.slots = {port: View(SlotState(port)) for port in (1, 2)}

    def do(self, actions: list[SupervisorAction]) -> list[SupervisorAction]:
        for action in actions:
            if isinstance(action, core.WantTopology):
                view = self.slots[action.port]
                phase = SlotPhase.RUNNING if action.topology else SlotPhase.EMPTY
                view.slot = replace(view.slot, state=phase, wanted=action.topology, topology=action.topology)
        return actions


@pytest.fixture
def shell() -> Shell:
    return Shell()


@pytest.fixture
def made(shell: Shell) -> SupervisorCore:
    memory = SupervisorMemory(HERE, "token", (1, 2))
    return SupervisorCore(memory, shell.slots, ReportTimes(3.0, 30.0, 5.0), 0.0)


def assigned(version: int = 1, *ports: int) -> Assignment:
    """The topology `wc` on our `ports`, and on one of another host."""
    slots = [*(Slot(HERE, port) for port in ports), Slot(THERE, 1)]
    placements = tuple([Placement(Executor("a", number, number), at, 1) for number, at in enumerate(slots)])
    return Assignment("wc", version, TopologyStatus.ACTIVE, placements, {HERE: "10.0.0.1", THERE: "10.0.0.2"})


def reply(*assignments: Assignment, epoch: int = 1) -> HeartbeatReply:
    return HeartbeatReply(assignments, tuple([a.topology_id for a in assignments]), epoch, "cluster")


def test_an_assignment_is_written_and_remembered_before_a_slot_starts_it(made: SupervisorCore, shell: Shell) -> None:
    assert made.heartbeat_due(0.0, news=False)
    made.asked(0.0)
    assert not made.heartbeat_due(9.0, news=True)
    wc = assigned(1, 1)
    assert shell.do(made.answered(reply(wc), 0.1)) == [
        core.ForgetReported(),
        core.SaveAssignment(wc),
        core.SaveMemory(),
        core.WantTopology(1, "wc"),
        core.WantTopology(2, None),
        core.SaveNimbus(),
    ]
    assert made.heartbeat_due(0.1, news=False), "Nimbus hears at once what became of it"
    newer = assigned(2, 1)
    made.asked(0.2)
    assert core.SendToWorker(1, Assign(newer)) in made.answered(reply(newer), 0.3)


def test_a_complete_checkpoint_is_told_after_new_work_and_only_where_the_topology_stays(
    made: SupervisorCore, shell: Shell
) -> None:
    shell.do(made.answered(reply(assigned(1, 1, 2)), 0.0))
    newer = assigned(2, 1)
    told = made.answered(msgspec.structs.replace(reply(newer), checkpoints={"wc": 7}), 1.0)
    assert [action for action in told if isinstance(action, core.SendToWorker)] == [
        core.SendToWorker(1, Assign(newer)),
        core.SendToWorker(2, Assign(newer)),
        core.SendToWorker(1, CheckpointDone(7)),
    ]


def test_an_older_leader_changes_nothing(made: SupervisorCore, shell: Shell) -> None:
    shell.do(made.answered(reply(assigned(1, 1), epoch=2), 0.1))
    (warning,) = made.answered(reply(epoch=1), 0.2)
    assert isinstance(warning, core.Warn)
    assert made.memory.assignments.keys() == {"wc"}
    assert made.answered(reply(assigned(1, 1), epoch=2), 0.3)[0] == slot.LogLine("Nimbus is responding again")


def test_a_death_is_told_to_all_workers_of_the_topology(made: SupervisorCore, shell: Shell) -> None:
    shell.do(made.answered(reply(assigned(1, 1, 2)), 0.1))
    word = PeerDied(Slot(HERE, 1), 77)
    assert made.worker_died(1, "wc", 77, 5.0) == [core.SendToWorker(2, word)]
    notice = DeathNotice(5.0, "10.0.0.2:1", "wc", "10.0.0.1:1", 77)
    assert made.pending_notices(5.0) == [notice]
    assert made.next_at(5.0) <= 5.0 + core.NOTICE_RETRY_S
    made.delivered([notice])
    assert made.pending_notices(5.0) == []
    (late,) = made.worker_greeted(2, "wc", 7.0)
    assert late == core.SendToWorker(2, PeerDied(Slot(HERE, 1), 77, age_s=2.0))
    assert made.worker_greeted(1, "wc", 7.0) == [], "it is the successor"


def test_workers_end_only_after_a_whole_lease_under_another_supervisor(made: SupervisorCore, shell: Shell) -> None:
    shell.do(made.answered(reply(assigned(1, 1)), 0.0))
    assert [type(action) for action in made.unanswered("silence", False, 1.0)] == [core.Warn]
    assert made.unanswered("silence", False, 1000.0) == []
    made.unanswered("replaced", True, 1001.0)
    assert made.unanswered("replaced", True, 1030.0) == []
    ended = made.unanswered("replaced", True, 1031.0)
    assert core.RemoveAssignment("wc") in ended
    assert core.WantTopology(1, None) in ended


def test_a_question_goes_to_the_workers_of_one_topology(made: SupervisorCore, shell: Shell) -> None:
    shell.do(made.answered(reply(assigned(1, 2)), 0.0))
    assert made.pushed(HeartbeatWanted("wc", AskStacks("t")), 1.0) == [core.AskWorker(2, AskStacks("t"))]
    assert made.pushed(HeartbeatWanted("other", AskStacks("t")), 1.0) == []


def test_homes_that_have_sent_state_stay_until_nimbus_lets_them_go(made: SupervisorCore) -> None:
    homes = ["word-count-1-5", "word-2-5"]
    assert made.needed(homes) == set(homes)
    made.answered(HeartbeatReply(restoring=("word-count",)), 0.0)
    assert made.needed(homes) == {"word-count-1-5"}
    made.answered(HeartbeatReply(), 1.0)
    assert made.needed(homes) == set()


def test_what_a_stopping_worker_reads_is_needed(made: SupervisorCore, shell: Shell) -> None:
    shell.do(made.answered(reply(assigned(1, 1)), 0.0))
    made.answered(reply(), 1.0)
    assert made.memory.assignments == {}
    assert made.needed() == {"wc"}


def test_workers_are_told_while_a_peer_is_loading(made, shell):
    answer, told = reply(assigned(1, 1)), core.SendToWorker(1, PeerLoading())
    shell.do(made.answered(answer, 0.1))
    assert told in made.answered(msgspec.structs.replace(answer, loading=("wc",)), 1.0)
    assert told not in made.answered(answer, 2.0)


def test_processes_of_a_deploy_end_when_nimbus_stays_silent(made: SupervisorCore) -> None:
    made.answered(HeartbeatReply(staying_checks=("t",), spare_orders=(SpareOrder("t"),)), 100.0)
    made.expire_orders(99.0 + made.times.lease_s)
    assert (made.staying_checks, made.spare_orders) == (("t",), (SpareOrder("t"),))
    made.expire_orders(100.0 + made.times.lease_s)
    assert (made.staying_checks, made.spare_orders) == ((), ())


def test_a_new_epoch_is_saved_and_reported_even_without_new_work(made):
    made.answered(reply(), 0.0)
    assert made.heartbeat("host", 1, ()).cluster_id == ""
    wc = assigned(5, 1)
    made.answered(reply(wc), 0.0)
    assert made.answered(reply(wc, epoch=2), 1.0) == [core.ForgetReported(), core.SaveMemory()]
    beat = made.heartbeat("host", 1, ())
    assert (beat.cluster_id, beat.leader, beat.known) == ("cluster", ("cluster", 2), {"wc": (wc.epoch, 5)})


@pytest.mark.parametrize("is_answered", [False, True])
def test_the_lease_under_another_supervisor_must_be_unbroken(made, is_answered):
    made.answered(reply(assigned(1, 1)), 0.0)
    made.unanswered("replaced", True, 1.0)
    if is_answered:
        made.answered(reply(assigned(1, 1)), 2.0)
    else:
        made.unanswered("silence", False, 2.0)
    assert core.RemoveAssignment("wc") not in made.unanswered("replaced", True, 100.0)


def test_state_is_released_only_by_a_nimbus_that_knows_its_topology(made):
    for unknown, ended in ((), ()), (("wc",), ()), ((), ("wc",)):
        made.answered(reply(assigned(1, 1)), 0.0)
        actions = made.answered(msgspec.structs.replace(reply(), unknown=unknown, ended=ended), 1.0)
        assert (made.unclaimed(["wc"]), core.MarkEnded("wc") in actions) == (set(unknown), bool(ended))


def test_the_home_of_a_predecessor_is_needed_until_the_worker_runs(made, shell):
    wc = msgspec.structs.replace(assigned(1, 1), checkpoint=Checkpoint(1, 0, (), taken_from="old"))
    actions = made.answered(reply(wc), 0.0)
    shell.slots[1].slot = SlotState(1, wanted="wc")
    assert made.needed() == {"wc", "old"}
    shell.do(actions)
    assert made.needed() == {"wc"}


def test_confirmations_and_deaths_stay_within_their_topology(made, shell):
    shell.do(made.answered(reply(assigned(1, 1)), 0.0))
    paced = PacedCheckpoint(0, 7, 0.1)
    assert made.pushed(HeartbeatWanted("wc", checkpoint=paced), 1.0) == [core.SendToWorker(1, paced)]
    made.worker_died(1, "wc", 77, 5.0)
    assert made.worker_greeted(2, "other", 6.0) == []


def test_a_confirmation_names_the_files_that_the_worker_must_keep_or_rewrite(made, shell):
    answer = reply(assigned(1, 1))
    shell.do(made.answered(answer, 0.0))
    files = {"state_wanted": {"wc": ("a",)}, "copying": ("wc",), "damaged": {"wc": ("b",)}}
    actions = made.answered(msgspec.structs.replace(answer, checkpoints={"wc": 7}, **files), 1.0)
    assert actions[-1] == core.SendToWorker(1, CheckpointDone(7, ("a",), True, ("b",)))
