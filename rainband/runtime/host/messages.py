"""The messages between a supervisor and the workers on its host."""

from __future__ import annotations

from typing import Union

from rainband.records.checkpoints import CheckpointPart, PacedCheckpoint
from rainband.records.heartbeats import WorkerHeartbeat
from rainband.records.placement import Assignment, Slot
from rainband.records.questions import Answer, Question
from rainband.records.record import Record


class Hello(Record, frozen=True, tag="hello"):
    """From a worker, at its start and after each new connection: which process runs on its slot."""

    port: int
    pid: int
    incarnation: int
    topology_id: str


class HeartbeatMessage(Record, frozen=True, tag="beat"):
    """From a worker, every second and whenever its state changes."""

    beat: WorkerHeartbeat


class PartWritten(Record, frozen=True, tag="part_written"):
    """From a worker that has been granted a pace, instead of a whole heartbeat for each checkpoint."""

    pid: int
    part: CheckpointPart


class StillRestoring(Record, frozen=True, tag="still_restoring"):
    """The worker has come to the next file of its state. Large state may take longer to load than a start may take."""


class Loading(Record, frozen=True, tag="loading"):
    """The worker begins to import, open or prepare a task of `component`. With '', it has finished doing so."""

    pid: int
    component: str


class Assign(Record, frozen=True, tag="assign"):
    """To a worker: the newest assignment of its topology."""

    assignment: Assignment


class Stop(Record, frozen=True, tag="stop"):
    """To a worker: stop. With `drain`, finish what is pending first."""

    drain: bool = False


class PeerDied(Record, frozen=True, tag="gone"):
    """To a worker: the process `incarnation` on a peer's slot died at least `age_s` seconds ago."""

    slot: Slot
    incarnation: int
    age_s: float = 0.0


class PeerLoading(Record, frozen=True, tag="peer_loading"):
    """To a worker, with each answer of Nimbus: rows may be waiting for a peer to load, so restart their timeouts."""


class CheckpointDone(Record, frozen=True, tag="checkpoint_done"):
    """To a worker: checkpoint `number` of its topology is complete.

    The files in `uploading` must not be deleted yet. `is_copied`: Nimbus copies the state ahead of a pause. The next
    checkpoint must do without the files in `damaged`. `pace_s` is the pace that Nimbus grants, or 0.
    """

    number: int
    uploading: tuple[str, ...] = ()
    is_copied: bool = False
    damaged: tuple[str, ...] = ()
    pace_s: float = 0.0
    short_messages: bool = False  # the next part needs no heartbeat
    slow_interval_s: float = 0.0  # the longest that any part of this checkpoint asks for
    waiting_since: dict[str, int] | None = None  # see `Checkpoint`


# Questions of clients go to the workers as they are, and so do their answers to the supervisor.
FromWorker = Union[Hello, HeartbeatMessage, PartWritten, StillRestoring, Loading, Answer]
ToWorker = Union[Assign, Stop, PeerDied, PeerLoading, CheckpointDone, PacedCheckpoint, Question]
