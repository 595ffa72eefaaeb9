"""Makes the snapshots of an Iceberg table, and reads from their history whether it has lost rows."""

from __future__ import annotations

from typing import Any

import msgspec
from pyiceberg.manifest import ManifestContent
from pyiceberg.table import TableProperties, Transaction
from pyiceberg.table.snapshots import Operation, ancestors_of
from pyiceberg.table.update import AddSnapshotUpdate
from pyiceberg.table.update.snapshot import _ManifestMergeManager, _OverwriteFiles
from pyiceberg.utils.properties import property_as_int

from rainband.connectors.lake.iceberg_catalog import count_of

MANIFESTS_MAX = 8  # small ones, in a table with upserts, each commit of which reads them all


class Marks(msgspec.Struct):
    """The last batch of each writer, with the newest last. The other fields describe the last snapshot of any."""

    writers: dict[str, int] = {}
    snapshot: int | None = None
    order: tuple[int, int] = (0, 0)
    rows: int | None = None


class SnapshotTransaction(Transaction):  # type: ignore[misc]
    """PyIceberg copies all metadata whenever it looks at it, dozens of times in a commit, with every snapshot."""

    @property
    def table_metadata(self) -> Any:
        return super().table_metadata if self._updates else self._table.metadata

    @property
    def new_snapshot(self) -> Any:
        return next(update.snapshot for update in self._updates if isinstance(update, AddSnapshotUpdate))


class Rewrite(_OverwriteFiles):  # type: ignore[misc]
    """PyIceberg's own overwrite keeps each manifest that has only deleted files, and merges none."""

    def _process_manifests(self, manifests: list[Any]) -> list[Any]:
        live = [
            each
            for each in manifests
            if each.has_added_files() or each.has_existing_files() or each.added_snapshot_id == self._snapshot_id
        ]
        target_bytes = property_as_int(
            self._transaction.table_metadata.properties,
            TableProperties.MANIFEST_TARGET_SIZE_BYTES,
            TableProperties.MANIFEST_TARGET_SIZE_BYTES_DEFAULT,
        )
        merger = _ManifestMergeManager(target_bytes, MANIFESTS_MAX, True, self)
        of_data = [each for each in live if each.content == ManifestContent.DATA]
        return [*merger.merge_manifests(of_data), *[each for each in live if each.content != ManifestContent.DATA]]


def order_of(snapshot: Any) -> tuple[int, int]:
    """Version 1 of the format has no sequence numbers."""
    return snapshot.sequence_number or 0, snapshot.timestamp_ms


def rows_of(snapshot: Any) -> int:
    return count_of(snapshot, "total-records") - count_of(snapshot, "total-position-deletes")


def _keeps_no_file(snapshot: Any) -> bool:
    """Whether it has replaced all files before it, other than by a compaction. Some writers leave no totals."""
    summary = snapshot.summary
    if summary is None or summary.operation == Operation.REPLACE or summary.get("total-data-files") is None:
        return False
    return count_of(snapshot, "total-data-files") == count_of(snapshot, "added-data-files")


def has_lost_rows(metadata: Any, marks: Marks) -> bool:
    """Whether the table was rolled back to before the marked snapshot, replaced, or overwritten with fewer rows."""
    current = metadata.current_snapshot()
    if marks.snapshot is None or current is None:
        return marks.snapshot is not None
    marked = metadata.snapshot_by_id(marks.snapshot)
    later = []
    for snapshot in ancestors_of(current, metadata):
        if snapshot.snapshot_id == marks.snapshot:
            break
        if order_of(snapshot) < marks.order:
            return True
        later.append(snapshot)
    else:
        # An expiry breaks the ancestry too, but it takes the oldest snapshots first, unless a tag or a branch has them.
        if marked is not None and _keeps_no_file(later[-1]) and not _is_retained(marked, metadata):
            return True
    rows = marks.rows if marked is None else rows_of(marked)
    return rows is not None and rows_of(current) < rows and any(map(_keeps_no_file, later))


def _is_retained(marked: Any, metadata: Any) -> bool:
    heads = [metadata.snapshot_by_id(ref.snapshot_id) for ref in metadata.refs.values()]
    return any(each.snapshot_id == marked.snapshot_id for head in heads for each in ancestors_of(head, metadata))
