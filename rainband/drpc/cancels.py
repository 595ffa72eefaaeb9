"""Skips the tuples of a DRPC topology's requests whose callers have left.

A tuple that said so would wait behind those that it cancels. So each worker hears it from the servers.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from inspect import iscoroutinefunction
from typing import Any

from rainband import ManualBolt, TopologyContext, Tuple
from rainband.drpc.link import ServerLinks
from rainband.drpc.protocol import CANCELS

DROP = "drop"  # the stream that makes the batch bolts forget a request
IDS_MAX = 10_000


class CancelledRequests:
    """The ids of the latest requests of `function` that their servers have given up."""

    def __init__(self, context: TopologyContext, function: str) -> None:
        self._ids: dict[str, None] = {}
        self._adding = threading.Lock()
        self._servers = ServerLinks(context, function, self._add, door=CANCELS)

    def __contains__(self, request_id: object) -> bool:
        return isinstance(request_id, str) and request_id in self._ids

    def close(self) -> None:
        self._servers.close()

    def guard(self, bolt: Any, execute: Callable[[Any], Any]) -> Callable[[Any], Any]:
        """Wrap the bolt's `execute` or `execute_batch`, so that it gets only the tuples of wanted requests."""

        def is_wanted(tup: Tuple) -> bool:
            if not tup.values or tup.values[0] not in self or tup.stream == DROP:
                return True
            if isinstance(bolt, ManualBolt):
                bolt.ack(tup)
            return False

        def select(given: Tuple | list[Tuple]) -> Tuple | list[Tuple] | None:
            if isinstance(given, list):
                return list(filter(is_wanted, given)) or None
            return given if is_wanted(given) else None

        def execute_wanted(given: Tuple | list[Tuple]) -> Any:
            wanted = select(given) if self._ids else given
            return None if wanted is None else execute(wanted)

        async def await_wanted(given: Tuple | list[Tuple]) -> Any:
            wanted = select(given) if self._ids else given
            return None if wanted is None else await execute(wanted)

        is_async = iscoroutinefunction(getattr(bolt, "execute_batch", bolt.execute))
        return await_wanted if is_async else execute_wanted

    def _add(self, request_id: str, _: str) -> None:
        with self._adding:  # each server has a thread
            self._ids[request_id] = None
            if len(self._ids) > IDS_MAX:
                del self._ids[next(iter(self._ids))]
