"""The ending of a local run as a pure state machine. `step` gets an observation, and returns the actions that are due.

    READING      the spouts read rows that nobody could send again
    PAUSING      they were told to pause, and some of their trees are incomplete
    FINISHING    bolts and sinks finish the rows, and checkpoints are hurried
    COMMITTING   sinks commit what they have staged
    OVER         all that is done, or waiting cannot help, or the time is up

A paused spout is not silent, so the watermark stays where it is, and windows stay open. `last_rows.py` is the shell.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto
from math import inf

LOOK_MIN_S = 0.025
LOOK_MAX_S = 0.5
LOOK_SHARE = 0.05  # of the time so far. Each look costs a checkpoint, and an ending may last for minutes


class EndingPhase(Enum):
    READING = auto()
    PAUSING = auto()
    FINISHING = auto()
    COMMITTING = auto()
    OVER = auto()


class EndingAction(Enum):
    PAUSE_SPOUTS = auto()
    HURRY_CHECKPOINTS = auto()
    COMMIT_STAGED = auto()


@dataclass(frozen=True, kw_only=True)
class Observation:
    """What one look shows of the rows that an ending waits for. They `have_moved` since the previous look."""

    are_read: bool = True
    are_spouts_paused: bool = True
    are_finished: bool = False
    are_committed: bool = False
    have_moved: bool = False
    is_hopeless: bool = False  # the topology has failed, or no worker is left


class Ending:
    """An ending that begins at `now`. It gives up after `limit_s`, or once no row has moved for `patience_s`.

    With `commits_early`, sinks commit from the FINISHING phase on, so a stuck sink does not keep the others from
    publishing their staged rows. It is off by default, because a long backlog would then get one commit per write.
    """

    def __init__(self, now: float, patience_s: float, limit_s: float = inf, *, commits_early: bool = False) -> None:
        self.phase = EndingPhase.READING
        self.began_at = now
        self.moved_at = now
        self.patience_s = patience_s
        self.limit_s = limit_s
        self.commits_early = commits_early

    def step(self, rows: Observation, now: float) -> list[EndingAction]:
        """Pass the phases that are complete, and return what to do before the next look."""
        if rows.have_moved:
            self.moved_at = now
        if rows.is_hopeless or now >= min(self.began_at + self.limit_s, self.moved_at + self.patience_s):
            self.phase = EndingPhase.OVER
        if self.phase is EndingPhase.READING and rows.are_read:
            self.phase = EndingPhase.PAUSING
            return [EndingAction.PAUSE_SPOUTS, EndingAction.HURRY_CHECKPOINTS]
        if self.phase is EndingPhase.PAUSING and rows.are_spouts_paused:
            self.phase = EndingPhase.FINISHING
        if self.phase is EndingPhase.FINISHING and rows.are_finished:
            self.phase = EndingPhase.COMMITTING
        if self.phase is EndingPhase.COMMITTING and rows.are_finished and rows.are_committed:
            self.phase = EndingPhase.OVER
        if self.phase is EndingPhase.COMMITTING or (self.phase is EndingPhase.FINISHING and self.commits_early):
            return [EndingAction.HURRY_CHECKPOINTS, EndingAction.COMMIT_STAGED]
        if self.phase in (EndingPhase.PAUSING, EndingPhase.FINISHING):
            return [EndingAction.HURRY_CHECKPOINTS]
        return []

    def choose_pause_s(self, now: float) -> float:
        """Return how long to wait before the next look."""
        return min(max(LOOK_MIN_S, LOOK_SHARE * (now - self.began_at)), LOOK_MAX_S)
