"""Numbers the owners of a task, so that a database can refuse what a former owner writes. Pure."""

from __future__ import annotations

from rainband.records.placement import Assignment
from rainband.runtime.host.directories import submission_order

START_BITS = 24
VERSION_BITS = 7


def fencing_token(assignment: Assignment, start: int) -> int:
    """The number of the tasks that a worker creates for `assignment`. `start` numbers the workers of its supervisor.

    It is higher for a later worker on the same slot. It is higher still after a move or a new generation, because each
    makes a new version of the assignment, and a worker that has missed it stays below. It is highest for a later
    submission, because a topology gets fewer than 128 versions a second. The number has 63 bits, as in a BIGINT.
    """
    versions = (number_run(assignment.topology_id) << VERSION_BITS) + assignment.version
    return (versions << START_BITS) + start


def number_run(topology_id: str) -> int:
    """Return the *run number* with which a topology id begins. It is above all those of earlier submissions."""
    submitted_at, count = submission_order(topology_id, topology_id) or (0, 0)
    return submitted_at + count


def find_run(token: int) -> int:
    """Return the run number in a fencing token. It is at least that of its topology id, and below that of the next."""
    return token >> (START_BITS + VERSION_BITS)
