"""The phases of a local run's ending, and when it gives up."""

import pytest

from rainband.local.ending.machine import Ending, EndingAction, EndingPhase, Observation

PAUSE, HURRY, COMMIT = EndingAction


def test_each_phase_has_its_actions():
    ending = Ending(0.0, patience_s=30)
    steps = [
        (Observation(are_read=False), EndingPhase.READING, []),
        (Observation(), EndingPhase.PAUSING, [PAUSE, HURRY]),
        (Observation(are_spouts_paused=False), EndingPhase.PAUSING, [HURRY]),
        (Observation(are_committed=True), EndingPhase.FINISHING, [HURRY]),
        (Observation(are_finished=True), EndingPhase.COMMITTING, [HURRY, COMMIT]),
        (Observation(are_committed=True), EndingPhase.COMMITTING, [HURRY, COMMIT]),
        (Observation(are_finished=True, are_committed=True), EndingPhase.OVER, []),
    ]
    for observation, phase, actions in steps:
        assert (ending.step(observation, 1.0), ending.phase) == (actions, phase)


def test_it_lasts_while_rows_move_but_not_beyond_its_limit():
    ending = Ending(0.0, patience_s=30, limit_s=100)
    for now in (20, 40, 60, 80):
        assert ending.step(Observation(have_moved=True), now)
    assert (ending.step(Observation(have_moved=True), 100), ending.phase) == ([], EndingPhase.OVER)


@pytest.mark.parametrize(("observation", "now"), [(Observation(), 30), (Observation(is_hopeless=True), 0)])
def test_it_gives_up_without_pausing_if_no_row_can_move(observation, now):
    ending = Ending(0.0, patience_s=30)
    assert (ending.step(observation, now), ending.phase) == ([], EndingPhase.OVER)
