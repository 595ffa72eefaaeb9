"""Derives fields from the texts of older workers, which do not report them. Other modules decide by the fields."""

from __future__ import annotations

from msgspec.structs import replace

from rainband.error_kinds import BUG, DISK_FULL, SERVICE, STATE_MISMATCH, TABLE_HAD_ROWS, names_service_error
from rainband.records.heartbeats import ErrorRecord, EventClock, WorkerHeartbeat
from rainband.records.requests import Failure
from rainband.records.states import StatesFound
from rainband.records.statistics import RebalanceOutcome, Statistics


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


def rebalance_outcome_of(statistics: Statistics) -> RebalanceOutcome:
    """Its `rebalance_outcome`, which a Nimbus before 0.6.0 does not report."""
    if statistics.rebalance_outcome is not None:
        return statistics.rebalance_outcome
    if statistics.scaling.startswith("was not rebalanced"):
        return RebalanceOutcome.FAILED
    return (
        RebalanceOutcome.CUT_SHORT if statistics.scaling.endswith("no spout replays are lost") else RebalanceOutcome.OK
    )


def reason_of(failure: Failure) -> str:
    """Return the failure's `reason`, or infer it for daemons before 0.7.0, which do not report one."""
    return failure.reason or (STATE_MISMATCH if "--drop-state" in failure.fix else "")


def has_full_disk(beat: WorkerHeartbeat) -> bool:
    """Its `disk_full`, which a worker before 0.6.0 does not report."""
    return DISK_FULL.search(beat.write_error) is not None if beat.disk_full is None else beat.disk_full


def is_too_large(answer: StatesFound) -> bool:
    """Its `is_too_large`, which a worker before 0.6.0 does not report."""
    return answer.refusal.endswith(" MB") if answer.is_too_large is None else answer.is_too_large


def is_held_by_partition(clock: EventClock) -> bool:
    """Its `held_by_partition`, which a worker before 0.6.0 does not report."""
    return clock.held_by.startswith("partition ") if clock.held_by_partition is None else clock.held_by_partition
