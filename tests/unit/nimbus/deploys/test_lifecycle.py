"""The table of phases: what it holds, that everything else is refused, and which phase a stored row is in."""

from __future__ import annotations

import itertools

import pytest

from rainband.errors import Refused
from rainband.nimbus.deploys.lifecycle import Phase, TopologyAction, TopologyEvent, step
from rainband.nimbus.entries import Successor, TopologyEntry, TopologyRow
from rainband.records.placement import TopologyStatus

# phase, event -> status, action; INACTIVE is what it was before the wait. All other pairs are refused.
EXPECTED = """
running     activate   ACTIVE      nothing
running     deactivate INACTIVE    nothing
running     rebalance  REBALANCING start_wait
running     save       SAVING      start_wait
running     kill       KILLED      start_wait
running     copy       INACTIVE    start_wait
copying     activate   ACTIVE      nothing
copying     deactivate INACTIVE    nothing
copying     kill       KILLED      start_wait
copying     elapsed    REBALANCING pause
copying     cancel     INACTIVE    nothing
saving      kill       KILLED      start_wait
saving      elapsed    INACTIVE    nothing
rebalancing kill       KILLED      start_wait
rebalancing elapsed    REBALANCING place_again
rebalancing cancel     INACTIVE    nothing
moving      kill       KILLED      start_wait
moving      elapsed    INACTIVE    nothing
rescaling   kill       KILLED      start_wait
rescaling   elapsed    REBALANCING rescale
rescaling   cancel     INACTIVE    nothing
replacing   kill       KILLED      start_wait
replacing   elapsed    KILLED      hand_over
replacing   cancel     INACTIVE    nothing
killing     kill       KILLED      start_wait
killing     elapsed    KILLED      remove
"""
ROW = TopologyRow("wc", "wc-1-0", 1, TopologyStatus.ACTIVE, TopologyStatus.ACTIVE, 0.0)
RUNNING = TopologyEntry(ROW, None)
NEXT = Successor(ROW, b"", "")


def test_the_table_is_what_is_written_here() -> None:
    expected = {(phase, event): after for phase, event, *after in map(str.split, EXPECTED.strip().splitlines())}
    for phase, event in itertools.product(Phase, TopologyEvent):
        if (phase, event) in expected:
            status, action = expected[phase, event]
            assert step("wc", phase, TopologyStatus.INACTIVE, event) == (TopologyStatus(status), TopologyAction(action))
        else:
            with pytest.raises(Refused, match=f"cannot {event} wc"):
                step("wc", phase, TopologyStatus.INACTIVE, event)


@pytest.mark.parametrize(
    ("status", "fields", "phase"),
    [
        ("ACTIVE", {}, Phase.RUNNING),
        ("INACTIVE", {"saving": "an earlier savepoint"}, Phase.RUNNING),
        ("SAVING", {"saving": "token"}, Phase.SAVING),
        ("REBALANCING", {}, Phase.REBALANCING),
        ("REBALANCING", {"moving": True}, Phase.MOVING),
        ("REBALANCING", {"successor": NEXT}, Phase.RESCALING),
        ("KILLED", {"successor": NEXT}, Phase.REPLACING),
        ("KILLED", {"saving": "token"}, Phase.KILLING),
    ],
)
def test_the_phase_follows_from_the_stored_row(status, fields, phase) -> None:
    assert RUNNING.with_row(status=TopologyStatus(status), **fields).phase is phase


def test_refusals_say_why() -> None:
    with pytest.raises(Refused, match="it is being killed"):
        step("wc", Phase.KILLING, TopologyStatus.ACTIVE, TopologyEvent.ACTIVATE)
    with pytest.raises(Refused, match="is being replaced by a deploy"):
        step("wc", Phase.REPLACING, TopologyStatus.ACTIVE, TopologyEvent.DEACTIVATE)
    with pytest.raises(Refused, match="is being rebalanced; wait until that is done, or kill it"):
        step("wc", Phase.REBALANCING, TopologyStatus.ACTIVE, TopologyEvent.DEACTIVATE)


@pytest.mark.slow
@pytest.mark.parametrize("successor", [None, NEXT])
def test_every_history_ends_where_people_expect(successor) -> None:
    """All event sequences of length 5: only a cancelled deploy undoes a kill, and a wait returns to what was."""
    for events in itertools.product(TopologyEvent, repeat=5):
        entry, killed = RUNNING.with_row(successor=successor), False
        for event in events:
            try:
                status, action = entry.step(event)
            except Refused:
                break  # nothing has changed, so another sequence covers the rest
            if action in (TopologyAction.REMOVE, TopologyAction.HAND_OVER):
                assert killed
                break
            if event in (TopologyEvent.ACTIVATE, TopologyEvent.DEACTIVATE):
                entry = entry.with_row(resume=status)
            is_copying = event is TopologyEvent.COPY or (entry.phase is Phase.COPYING and status is entry.row.resume)
            entry = entry.with_row(status=status, moving=action is TopologyAction.PLACE_AGAIN)
            entry = entry.with_row(pause_s=1.0 if is_copying else None)
            assert (entry.phase is Phase.RUNNING) == (action is TopologyAction.NOTHING and not is_copying)
            assert (entry.phase in (Phase.RUNNING, Phase.COPYING)) == (status is entry.row.resume)
            is_cancelled_deploy = event is TopologyEvent.CANCEL and successor is not None
            killed = (killed and not is_cancelled_deploy) or event is TopologyEvent.KILL
            assert (status is TopologyStatus.KILLED) == killed
