"""Keeps a failing materialized view from multiplying rows.

ClickHouse stores an insert in the table, and in the views that work, before another view fails. Tables without a
deduplication window would get another copy with each retry. So such a failure is noted in `rainband_batches`, where a
restarted task finds it too, and the batch is not sent again until the definition of a table or a view has changed.
"""

from __future__ import annotations

from rainband import Batch, RainbandError
from rainband.connectors.clickhouse.connection import ServerError
from rainband.connectors.clickhouse.sink.repeats import Window, add_note

# In place of a writer, such a note has the name of the batch and the error. In place of a count of parts, it has a
# hash of the definitions.
READ_FAILURES = """SELECT DISTINCT writer, parts FROM {database:Identifier}.rainband_batches
WHERE target = {name:String} AND startsWith(writer, {prefix:String})"""
HASH_DEFINITIONS = """SELECT sipHash64(arraySort(groupArray(create_table_query))) AS hash FROM system.tables
WHERE (database, name) IN {places:Array(Tuple(String, String))}"""
FIX = (
    "Correct the view. The rows wait until the definition of a view or of one of its tables changes. If the cause is "
    "resolved, changing a comment is enough. With deduplication windows, the sink can retry by itself"
)


def is_from_view(error: ServerError) -> bool:
    return "while pushing to view" in str(error)


class FailedViews:
    """The earlier tries of a batch that have failed in a view, each of which has left a copy of its rows."""

    def __init__(self, window: Window, batch: Batch) -> None:
        self.window = window
        self.batch = batch
        self.prefix = f"{batch} failed: "
        clickhouse = window.clickhouse
        self.failures = clickhouse.rows(READ_FAILURES, prefix=self.prefix, **clickhouse.place._asdict())
        self.definitions = clickhouse.rows(HASH_DEFINITIONS, places=list(map(tuple, window.places)))[0]["hash"]

    @property
    def copies(self) -> int:
        return len(self.failures)

    def check(self) -> None:
        """Raises RainbandError if another try would only add another copy."""
        for failure in self.failures:
            if self.window.flaws and failure["parts"] == self.definitions:
                raise self._waiting(failure["writer"].removeprefix(self.prefix), self.copies)

    def note(self, error: ServerError, settings: dict[str, object]) -> RainbandError:
        """Returns the error to raise."""
        why = f"{error!s:.1000} (try {self.copies + 1})"
        add_note(self.window, self.prefix + why, self.batch.number, 0, self.definitions, settings)
        return self._waiting(why, self.copies + 1)

    def _waiting(self, why: str, copies: int) -> RainbandError:
        times = "once" if copies == 1 else f"{copies} times"
        place = self.window.clickhouse.place
        return RainbandError(
            f"a view of {place} fails for a batch that the table has already stored {times}: {why}", FIX
        )
