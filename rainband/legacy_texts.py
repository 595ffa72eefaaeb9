"""Derives fields from the texts of older workers, which do not report them. No other module reads our own messages."""

from __future__ import annotations

from msgspec.structs import replace

from rainband.error_kinds import BUG, SERVICE, TABLE_HAD_ROWS, names_service_error
from rainband.records.heartbeats import ErrorRecord


def outage_kind_in(outage: str, component_kind: str) -> str:
    """The `outage_kind` of a task before 0.6.0."""
    if component_kind == "spout":
        return BUG if "is holding its position" in outage else SERVICE
    return SERVICE if names_service_error(outage) else BUG


def with_code(record: ErrorRecord) -> ErrorRecord:
    """An error record from before 0.6.0 with the `code` that the editor needs. Only local runs read the others."""
    if not record.code and not record.count and "had rows before this topology began" in record.error:
        return replace(record, code=TABLE_HAD_ROWS)
    return record
