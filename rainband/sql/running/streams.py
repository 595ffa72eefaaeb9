"""The fields of the streams between the components of a query."""

from __future__ import annotations

from rainband.sql.running.tables import Arrow

BATCH = ("arrow_rows", "watermark")
"""From a source: a table, and the watermark of its partition after it."""

PIECE = ("bucket", "side", "source", "arrow_rows")
"""To a stage: the rows of one bucket, and the component from whose rows they were computed."""

RELEASE = ("bucket", "since", "until", "sides")
"""From a stage: for each side a table, or None. Without `until` it has a result that is replayed."""

CHANGES = ("bucket", "arrow_rows")
"""From a step whose results may change: rows with weights. The bucket is the same for all that one task emits."""

MISSED, MISSED_FIELDS = "missed", ("source", "arrow_rows", "late_by_s")
"""Late rows go to the last bolt of their query, so that users find them under its name."""

FAILED, FAILED_FIELDS = "failed", ("source", "arrow_rows")
"""To `KeepFailures`: rows that could not be computed, and deletions of such rows, with their weight and REASON."""
REASON = "__reason"


def visible(table: Arrow) -> Arrow:
    """The columns that users know."""
    return table.select([name for name in table.column_names if not name.startswith("__")])
