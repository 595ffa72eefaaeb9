"""A deploy takes the last checkpoint of a worker that completes no other one, but only if the user asks for it."""

import pytest

from rainband.errors import Refused
from rainband.nimbus.checkpointing.savepoints import PAUSE_S, Savepoints
from rainband.nimbus.entries import TopologyEntry, TopologyRow
from rainband.records.checkpoints import Checkpoint, CheckpointPart
from rainband.records.placement import TopologyStatus
from rainband.topology.plan import Plan

WAIT_S = 5.0
LAST = Checkpoint(7, 0, (CheckpointPart(7, 0, (), ()),))


class Placed:
    generation = 0

    def placements_by_task(self):
        return {}


def answer(now, from_last_checkpoint):
    row = TopologyRow("job", "job-1", 1, TopologyStatus.SAVING, TopologyStatus.ACTIVE, 0.0)
    entry = TopologyEntry(row, Plan("job", {}), Placed())
    savepoints = Savepoints()
    savepoints.begin("job-1", WAIT_S, LAST)
    return savepoints.answer(entry, LAST, True, now, from_last_checkpoint).checkpoint


def test_the_last_checkpoint_is_taken_once_the_wait_is_over():
    assert answer(WAIT_S - 1, True) is None
    assert answer(WAIT_S, True).number == 7


@pytest.mark.parametrize(("option", "is_offered"), [(False, True), (None, False)], ids=["deploy", "savepoint"])
def test_only_the_refusal_of_a_deploy_names_the_option(option, is_offered):
    assert answer(WAIT_S + PAUSE_S, option) is None
    with pytest.raises(Refused, match="cannot complete or upload a checkpoint") as refusal:
        answer(WAIT_S + PAUSE_S + 1, option)
    assert ("--from-last-checkpoint" in refusal.value.fix) == is_offered
