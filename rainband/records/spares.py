"""The requests and orders that start spare workers ahead of a pause. See `supervisor/slots/spares.py`."""

from __future__ import annotations

from rainband.records.placement import Assignment
from rainband.records.record import Record, Token

SPARES = "topology.spare.workers"
NO_SPARE = "no_spare"  # the code of the notice that says why a worker has no spare


class StartSpares(Record, frozen=True, tag="start_spares"):
    """Start spares for the deploy of `name` whose load check `token` has passed. Repeat it until it is `done`."""

    name: str
    token: Token
    renamed: dict[str, str] = {}  # as in the savepoint


class AbandonDeploy(Record, frozen=True, tag="abandon_deploy"):
    """End the processes that wait for the deploy whose load check was `token`."""

    token: Token


class SpareOrder(Record, frozen=True):
    """Tells a supervisor to keep the spares of one deploy or rebalance."""

    token: str
    topology_id: str = ""  # the topology that may take them, once it exists
    # The rest is sent only until they have started.
    plan: bytes = b""
    future: Assignment | None = None  # the likely assignment
    memory_bytes: int = 0  # what each spare is expected to need
