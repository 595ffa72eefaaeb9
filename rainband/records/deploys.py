"""The checks before a deploy, and the versions that deploys leave behind."""

from __future__ import annotations

from rainband.records.checkpoints import Checkpoint
from rainband.records.record import Record, Token


class CheckLoad(Record, frozen=True, tag="check_load"):
    """Have supervisors load the uploaded code of the encoded `plan`, and with it the state of `savepoint`.

    Repeat the request until the answer is `done`. It is refused if something cannot be loaded.
    """

    token: Token
    plan: bytes
    savepoint: Checkpoint | None = None


class LoadChecked(Record, frozen=True, tag="load_checked"):
    done: bool


class LoadResult(Record, frozen=True):
    """What one supervisor has found. Without a `problem`, everything loads."""

    problem: str = ""
    fix: str = ""


class Outcome(Record, frozen=True):
    """What a deploy does with one component. `result` is "continues", "starts over", "keeps nothing", "dropped" or
    "refused". A refusal has a `fix`, and the component "" if it concerns the whole topology.
    """

    component: str
    result: str
    why: str = ""
    fix: str = ""


class Version(Record, frozen=True):
    """One version of a topology. The first has the `number` 1, and each replace or rollback makes the next.

    `started_at` and `ended_at` are wall time; the running version has not ended. `code` is the digest of its bundle.
    `has_savepoint`: its state at its end is kept. `rollback_to` is the version whose code it runs again, or 0.
    """

    number: int
    topology_id: str
    started_at: float
    ended_at: float | None
    code: str
    has_savepoint: bool
    rollback_to: int


class KeptVersion(Record, frozen=True):
    """What a rollback needs: the encoded plan, and the state or the spouts' positions with which the version ended."""

    version: Version
    plan: bytes
    savepoint: Checkpoint | None = None
    positions: dict[int, bytes] = {}

    @property
    def blobs(self) -> set[str]:
        return {self.version.code, *(self.savepoint.blobs if self.savepoint is not None else ())}


class GetVersions(Record, frozen=True, tag="get_versions"):
    name: str


class Versions(Record, frozen=True, tag="versions"):
    """The `earlier` versions, oldest first."""

    running: Version
    earlier: tuple[KeptVersion, ...] = ()
