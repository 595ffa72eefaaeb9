"""Where the state of a topology comes from. Savepoints and checkpoints are chosen by this, and not by name."""

from __future__ import annotations

import hashlib

from rainband.records.record import Record


class Lineage(Record, frozen=True):
    """One line of state. Deploys, rollbacks and restores keep its `id`.

    `parent` is the id of the lineage that it has branched from, with `submit --from` or `restore --start-over`.
    `run` grows with each new topology id in the line, on whichever cluster.
    `incomplete` are the SQL steps whose state lacks rows of their table, because a deploy has added or dropped them.
    `suspect` are the sinks whose tables may be wrong, because the topology has gone back to an older state.
    """

    id: str
    parent: str = ""
    run: int = 0
    incomplete: tuple[str, ...] = ()
    suspect: tuple[str, ...] = ()


def lineage_id(*origin: str) -> str:
    return hashlib.sha256("\n".join(origin).encode()).hexdigest()[:12]


def lineage_or_implied(lineage: Lineage | None, topology_id: str) -> Lineage:
    """Up to release 0.3.0 no lineage was stored. Such a line is named after the run in which we first meet it."""
    return lineage or Lineage(lineage_id(topology_id))
