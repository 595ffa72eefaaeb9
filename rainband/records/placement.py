"""Slots, executors and assignments: which part of a topology runs where."""

from __future__ import annotations

from enum import StrEnum

from rainband.records.checkpoints import Checkpoint
from rainband.records.record import Record
from rainband.records.tallies import Tally


class Slot(Record, frozen=True, order=True):
    """A place for one worker on a supervisor."""

    supervisor: str
    """The supervisor's id."""
    port: int
    """The port that identifies the slot, and on which its worker receives data."""


class Executor(Record, frozen=True, order=True):
    """Tasks `first`..`last` (inclusive) of one component: the unit of placement."""

    component: str
    first: int
    last: int


class Placement(Record, frozen=True):
    """Where an executor runs. `number` grows only when the executor moves, or when Nimbus replaces its worker."""

    executor: Executor
    slot: Slot
    number: int


class TopologyStatus(StrEnum):
    """The stage of a topology's life cycle.

    - ACTIVE: its spouts are running.
    - INACTIVE: its spouts are paused.
    - WAITING: it was accepted, but needs more free slots.
    - REBALANCING: its workers or executors are being changed.
    - SAVING: its spouts are paused while a savepoint is taken.
    - REPLACING: it is ending, and a new version will take its place.
    - KILLED: it is being removed.
    """

    ACTIVE = "ACTIVE"
    INACTIVE = "INACTIVE"
    REBALANCING = "REBALANCING"
    KILLED = "KILLED"
    WAITING = "WAITING"
    REPLACING = "REPLACING"
    SAVING = "SAVING"


class LogLevelOverride(Record, frozen=True):
    """A level that `loglevel` has set `until` a wall time. `token` is that of the order."""

    token: str
    level: str
    until: float


class Assignment(Record, frozen=True):
    """All placements of one topology. `version` grows with every change. `hosts` has the address of each supervisor.

    A worker applies only an assignment with a higher (epoch, version). If `status` is not ACTIVE, the spouts pause;
    `resume` is the status after REBALANCING. Spouts are opened only when that is ACTIVE, so a topology submitted
    inactive touches no source.

    `positions` (encoded, by task) are where ReliableSpouts that moved here continue, unless this host has a newer one.
    `end_level`: all input of the bolts on that level has been executed.

    In a topology with state, all workers of a `generation` started from the same `checkpoint`. They refuse tuples from
    other generations.
    """

    topology_id: str
    version: int
    status: TopologyStatus
    placements: tuple[Placement, ...]
    hosts: dict[str, str]
    epoch: int = 0
    keys: dict[str, str] = {}
    positions: dict[int, bytes] = {}
    resume: TopologyStatus = TopologyStatus.ACTIVE
    generation: int = 0
    checkpoint: Checkpoint | None = None
    end_level: int | None = None
    tallies: dict[str, Tally] = {}  # the rows that were given up before this generation
    on_hold: bool = False  # a restored copy that has never been active: see `nimbus/checkpointing/lineage.py`
    gap_mark: str = ""  # a file that workers store before they act on a checkpoint: see Nimbus's `manifests.py`
    is_own_savepoint: bool = False  # `checkpoint` was made of one of this run's, whose folder must therefore exist
    gaps_accepted_in: int = -1  # the generation that `activate` has started after a gap in a source
    no_reuse_until: float = 0.0  # until this wall time, generations start in new processes: see the worker's `reuse.py`
    log_levels: dict[str, LogLevelOverride] = {}  # by logger, for the workers that start after `loglevel`
    drops: int = 0  # selects its overflow folder: see `nimbus/deploys/drops.py`

    @property
    def is_in_transition(self) -> bool:
        """Whether the spouts are paused for a savepoint, a rebalance, a deploy or a kill."""
        return self.status not in (TopologyStatus.ACTIVE, TopologyStatus.INACTIVE)

    def slots(self) -> list[Slot]:
        """Slots in use, sorted."""
        return sorted({p.slot for p in self.placements})

    def on(self, slot: Slot) -> tuple[Placement, ...]:
        """The placements on one slot."""
        return tuple([p for p in self.placements if p.slot == slot])

    def placements_by_task(self) -> dict[int, Placement]:
        """Where each task runs."""
        return {
            task: placement
            for placement in self.placements
            for task in range(placement.executor.first, placement.executor.last + 1)
        }

    def address(self, slot: Slot) -> str:
        """The data address `host:port` of a slot."""
        return f"{self.hosts[slot.supervisor]}:{slot.port}"
