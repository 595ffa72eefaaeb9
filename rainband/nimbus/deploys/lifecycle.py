"""The phases of a topology, and all transitions between them as one table.

    RUNNING + REBALANCE -> REBALANCING, and start a wait
    REBALANCING + ELAPSED -> MOVING, and place it again
    MOVING + ELAPSED -> RUNNING, with the status that it had before

Every phase but RUNNING is a wait, and in all but COPYING the spouts pause. It ends with ELAPSED, when everything that
it waits for has happened or the time is over. `transitions.py` knows when that is, and performs the actions.

The phase is not stored: `TopologyEntry.phase` derives it from the status and other fields of the row. WAITING is no
phase, but is shown for a running topology without slots. Events that are not in the table are refused, and change
nothing.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from rainband.errors import Refused
from rainband.records.placement import TopologyStatus


class Phase(StrEnum):
    """What is being done with a topology. A drain has no phase of its own, because it moves by a rebalance."""

    RUNNING = "running"  # ACTIVE or INACTIVE
    SAVING = "saving"  # a client takes a savepoint
    COPYING = "copying"  # spares start, or state is copied and checked for a rebalance, while rows still flow
    REBALANCING = "rebalancing"  # tuples finish or state is copied, before the same tasks are placed again
    MOVING = "moving"  # workers learn the new placements, so that none refuses tuples from an unknown place
    RESCALING = "rescaling"  # it prepares to hand over to a successor with other numbers of tasks
    REPLACING = "replacing"  # tuples finish before a new version takes over
    KILLING = "killing"  # tuples finish before it is removed


class TopologyEvent(StrEnum):
    """Commands of users, the end of a wait (ELAPSED), and the discovery that a move is impossible (CANCEL)."""

    ACTIVATE = "activate"
    DEACTIVATE = "deactivate"
    REBALANCE = "rebalance"
    KILL = "kill"
    SAVE = "save"
    COPY = "copy"
    ELAPSED = "elapsed"
    CANCEL = "cancel"


class TopologyAction(StrEnum):
    """The action of Nimbus besides storing the status."""

    NOTHING = "nothing"
    START_WAIT = "start_wait"
    PAUSE = "pause"
    PLACE_AGAIN = "place_again"
    RESCALE = "rescale"
    HAND_OVER = "hand_over"
    REMOVE = "remove"


@dataclass(frozen=True, slots=True)
class StatusChange:
    """Change to `status` (None: the one before the wait), and do `action`."""

    status: TopologyStatus | None
    action: TopologyAction = TopologyAction.NOTHING


# A rebalance with a successor enters RESCALING, and a kill with a successor enters REPLACING.
TABLE: dict[tuple[Phase, TopologyEvent], StatusChange] = {
    (Phase.RUNNING, TopologyEvent.ACTIVATE): StatusChange(TopologyStatus.ACTIVE),
    (Phase.RUNNING, TopologyEvent.DEACTIVATE): StatusChange(TopologyStatus.INACTIVE),
    (Phase.RUNNING, TopologyEvent.SAVE): StatusChange(TopologyStatus.SAVING, TopologyAction.START_WAIT),
    (Phase.RUNNING, TopologyEvent.REBALANCE): StatusChange(TopologyStatus.REBALANCING, TopologyAction.START_WAIT),
    (Phase.RUNNING, TopologyEvent.COPY): StatusChange(None, TopologyAction.START_WAIT),
    (Phase.COPYING, TopologyEvent.ACTIVATE): StatusChange(TopologyStatus.ACTIVE),
    (Phase.COPYING, TopologyEvent.DEACTIVATE): StatusChange(TopologyStatus.INACTIVE),
    (Phase.COPYING, TopologyEvent.ELAPSED): StatusChange(TopologyStatus.REBALANCING, TopologyAction.PAUSE),
    (Phase.COPYING, TopologyEvent.CANCEL): StatusChange(None),
    **{(phase, TopologyEvent.KILL): StatusChange(TopologyStatus.KILLED, TopologyAction.START_WAIT) for phase in Phase},
    (Phase.SAVING, TopologyEvent.ELAPSED): StatusChange(None),
    (Phase.REBALANCING, TopologyEvent.ELAPSED): StatusChange(TopologyStatus.REBALANCING, TopologyAction.PLACE_AGAIN),
    (Phase.REBALANCING, TopologyEvent.CANCEL): StatusChange(None),
    (Phase.MOVING, TopologyEvent.ELAPSED): StatusChange(None),
    (Phase.RESCALING, TopologyEvent.ELAPSED): StatusChange(TopologyStatus.REBALANCING, TopologyAction.RESCALE),
    (Phase.RESCALING, TopologyEvent.CANCEL): StatusChange(None),
    (Phase.REPLACING, TopologyEvent.ELAPSED): StatusChange(TopologyStatus.KILLED, TopologyAction.HAND_OVER),
    (Phase.REPLACING, TopologyEvent.CANCEL): StatusChange(None),
    (Phase.KILLING, TopologyEvent.ELAPSED): StatusChange(TopologyStatus.KILLED, TopologyAction.REMOVE),
}
REBALANCE_PHASES = (Phase.COPYING, Phase.REBALANCING, Phase.MOVING, Phase.RESCALING)
BEING_REBALANCED = "is being rebalanced; wait until that is done, or kill it"
WHY_NOT = {
    Phase.RUNNING: "is running",
    Phase.SAVING: "is being saved; wait until that is done, or kill it",
    **dict.fromkeys(REBALANCE_PHASES, BEING_REBALANCED),
    Phase.REPLACING: "is being replaced by a deploy or a rollback; wait until that is done",
    Phase.KILLING: "is being killed",
}


def step(
    name: str, phase: Phase, resume: TopologyStatus, event: TopologyEvent
) -> tuple[TopologyStatus, TopologyAction]:
    """The status after `event`, and the action. `resume` is the status to return to after a wait.

    Raises Refused if `event` is not possible in `phase`.
    """
    found = TABLE.get((phase, event))
    if found is None:
        raise Refused(f"cannot {event} {name}: it {WHY_NOT[phase]}")
    return found.status or resume, found.action
