"""Where the state of a topology comes from. Savepoints and checkpoints are chosen by this, and not by name."""

from __future__ import annotations

import hashlib

from rainband.records.record import Record


class Lineage(Record, frozen=True):
    """The identity of a topology's state, which stays the same across deploys, rollbacks and restores."""

    id: str
    """The id of the lineage."""
    parent: str = ""
    """The id of the lineage that it branched from, with `submit --from` or `restore --start-over`."""
    run: int = 0
    """A number that increases with each new topology id in the lineage, on any cluster."""
    incomplete: tuple[str, ...] = ()
    """The SQL steps whose state lacks rows of their table, because a deploy added or dropped them."""
    suspect: tuple[str, ...] = ()
    """The sinks whose tables may be wrong, because the topology has gone back to an older state."""


def lineage_id(*origin: str) -> str:
    return hashlib.sha256("\n".join(origin).encode()).hexdigest()[:12]


def lineage_or_implied(lineage: Lineage | None, topology_id: str) -> Lineage:
    """Up to release 0.3.0 no lineage was stored. Such a line is named after the run in which we first meet it."""
    return lineage or Lineage(lineage_id(topology_id))
