"""Notices when a retry reorders the rows of a sink's key, in a bolt that is grouped by other fields. Pure.

grouped by shop, while the sink's key is the order:
(north, order 7, draft) fails        only the rows of "north" wait for it
(south, order 7, final) returns      its result is sent
(north, order 7, draft) succeeds     its result replaces the newer one, so the user is told
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress

from rainband.worker.failures.outage import KEYS_MAX


class Overtaking:
    """Sees the results of a task only while some of its work waits for a retry."""

    def __init__(
        self, sink_keys: Mapping[str, Sequence[tuple[str, tuple[int, ...]]]], notify: Callable[[str], None]
    ) -> None:
        self.sink_keys = sink_keys
        self.notify = notify
        self.sent: dict[object, object] = {}  # for each key of a sink, the group that last had a result for it
        self.has_reported = False

    def forget(self) -> None:
        """Call it when a new period of retries begins."""
        self.sent.clear()

    def see(self, group: object, rows: Iterable[tuple[str, Sequence[object]]], was_delayed: bool) -> None:
        """A call for a tuple with the grouping key `group` has emitted `rows` on their streams."""
        for stream, row in rows:
            for sink, positions in self.sink_keys.get(stream, ()):
                with suppress(TypeError, ValueError):  # a key that cannot be hashed or compared
                    key = (sink, *[row[at] for at in positions])
                    if was_delayed and self.sent.get(key, group) != group:
                        self._report(sink)
                    elif len(self.sent) < KEYS_MAX:
                        self.sent[key] = group

    def _report(self, sink: str) -> None:
        if not self.has_reported:
            self.has_reported = True
            self.notify(
                "a row was overtaken while it waited for a retry, so an older row may have replaced a newer one with "
                f"the same key in the sink '{sink}'. Retries keep the order only within the key that this step is "
                f"grouped by. Group it by the key of '{sink}', or add its grouping key to that key"
            )
