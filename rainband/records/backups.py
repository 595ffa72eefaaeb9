"""What a backup keeps of a topology, and how the schedule of savepoints reports to Nimbus."""

from __future__ import annotations

from rainband.records.checkpoints import Checkpoint
from rainband.records.deploys import KeptVersion, Versions
from rainband.records.lineage import Lineage
from rainband.records.record import Record, Sender

SCHEDULED = "scheduled-"
"""How the token of a scheduled savepoint begins. Such a savepoint gives way to the orders of users."""


class GetBackup(Record, frozen=True, tag="get_backup"):
    name: str
    by: Sender | None = None


class TopologyBackup(Record, frozen=True, tag="topology_backup"):
    """All that another cluster needs to continue a topology from the wall time `at`, except for the blobs.

    `positions` are those of a topology without state. `lacks_state`: it has state, but no `savepoint` was added.
    """

    name: str
    topology_id: str
    at: float
    plan: bytes
    active: bool
    version: int
    earlier: tuple[KeptVersion, ...] = ()
    positions: dict[int, bytes] = {}
    savepoint: Checkpoint | None = None
    lacks_state: bool = False
    lineage: Lineage | None = None
    source: str = ""  # where a restore has found it: "checkpoint", "savepoint" or "backup"
    killed: Versions | None = None  # if it was killed. Its versions are in `earlier`, the killed one last


class ScheduleReport(Record, frozen=True, tag="schedule_report"):
    """The wall time of a topology's newest stored savepoint, or 0, and why the last attempt has failed, or ''."""

    name: str
    saved_at: float = 0.0
    problem: str = ""
