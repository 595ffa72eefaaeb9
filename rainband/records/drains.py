"""The request that empties a supervisor, and its answer."""

from __future__ import annotations

from typing import Literal

from rainband.records.record import Record, Sender


class Drain(Record, frozen=True, tag="drain"):
    """Move all tasks away from a supervisor, given by id or host, and place none there. It may be repeated.

    `stopping`: its process ends in any case. So move whatever has room, and use the supervisor again when it restarts.
    """

    supervisor: str
    action: Literal["begin", "look", "undo"] = "begin"
    stopping: bool = False
    by: Sender | None = None


class DrainProgress(Record, frozen=True, tag="drain_progress"):
    """`left` names the topologies that are still there, and `stuck` says for some of them why they cannot move.
    Those that are also in `restoring` have moved, but have completed no checkpoint since. Those in `copying` wait for
    another host to get a copy of their state, and those in `overflowed` for one to get their overflow files.

    `hung` says for the topologies on other hosts why a worker of theirs cannot start.

    `is_early`: a new leader has not heard of all supervisors yet, so it has done nothing. Repeat the request.
    """

    supervisor: str
    left: tuple[str, ...] = ()
    stuck: dict[str, str] = {}
    is_early: bool = False
    restoring: tuple[str, ...] = ()
    hung: dict[str, str] = {}
    copying: tuple[str, ...] = ()
    overflowed: tuple[str, ...] = ()
