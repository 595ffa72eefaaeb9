"""Which parts make a checkpoint complete, and which checkpoint replaces a damaged one."""

import pytest

from rainband.nimbus.checkpointing.checkpoints import TopologyCheckpoints
from rainband.records.checkpoints import Checkpoint, CheckpointPart
from rainband.records.placement import Assignment, Executor, Placement, Slot, TopologyStatus

PLACEMENTS = tuple(Placement(Executor("bolt", port, port), Slot("a", port), 1) for port in (1, 2))
ASSIGNMENT = Assignment("job-1-1", 1, TopologyStatus.ACTIVE, PLACEMENTS, {}, generation=1)


def report(checkpoints, port, number, generation=1, **fields):
    part = CheckpointPart(number, generation, (), (), **fields)
    return checkpoints.completed_by(Slot("a", port), part, ASSIGNMENT, 0.0)


@pytest.mark.parametrize(
    "parts",
    [
        pytest.param([(1, 7), (1, 7)], id="one slot twice"),
        pytest.param([(3, 7), (1, 7)], id="a former slot"),
        pytest.param([(3, 7), (2, 6), (1, 7)], id="different numbers"),
        pytest.param([(2, 7, 0), (1, 7)], id="an ended generation"),
        pytest.param([(1, 5), (2, 5), (3, 7), (4, 7), (1, 7)], id="already stored"),
    ],
)
def test_a_checkpoint_needs_a_new_part_of_each_slot(parts):
    checkpoints = TopologyCheckpoints(Checkpoint(5, 1, (), 0.0))
    assert not any(report(checkpoints, *part) for part in parts)
    assert report(checkpoints, port=2, number=7).number == 7


def test_the_end_of_the_previous_chain_replaces_a_damaged_checkpoint():
    checkpoints = TopologyCheckpoints()
    for number, length in (33, 100), (35, 35), (36, 35):
        report(checkpoints, 1, number, series_length=length)
        checkpoints.written(report(checkpoints, 2, number, series_length=length))
    fallback = checkpoints.before_damage()
    assert (fallback.number, fallback.parts[0].number) == (36, 33)
