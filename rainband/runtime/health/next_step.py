"""Chooses the next step after a bad deploy, for `submit`, `--verify`, `health` and the web UI. Pure."""

from __future__ import annotations

from typing import NamedTuple

from rainband.errors.kinds import SERVICE
from rainband.records.heartbeats import ErrorRecord
from rainband.records.statistics import Statistics
from rainband.runtime.health.retry_advice import CHECK_SERVICE
from rainband.runtime.health.trends import MANY_ROWS


class NextStep(NamedTuple):
    """The advice for people, and the rollback that it names, if any."""

    advice: str
    rollback_to: int = 0
    with_state: bool = False


def choose_next_step(
    now: Statistics, error: ErrorRecord | None = None, rows: int = 0, *, is_replaced: bool = False
) -> NextStep:
    """Return what to do about a version whose `error` has affected so many `rows`. It runs unless it `is_replaced`."""
    doubt = describe_doubt(now, error, rows)
    repair = now.window_repair
    is_bad_input = error is not None and has_few_bad_records(now, error.component)
    if repair is not None and repair.rollback_to and (is_replaced or not repair.is_fixed) and not is_bad_input:
        return NextStep(f"{doubt} {repair.advice}".strip(), repair.rollback_to, with_state=True)
    # Dead letters for which no deploy is blamed have no bearing on how to undo one.
    is_relevant = repair is not None and not repair.rollback_to and (is_replaced or bool(repair.components))
    missing = repair.advice if repair is not None and is_relevant else ""
    if is_replaced:
        replay = f"Once the cause is fixed, replay the dead letters (rainband dead-letters {now.name} --replay)."
        return NextStep(f"{replay} {missing}".strip())
    if now.undo_to == 0 or (now.undo_with_state and is_bad_input):
        return NextStep(f"{doubt} Fix the cause, and deploy any change with submit --replace. {missing}".strip())
    command = f"rainband rollback {now.name}"
    if now.undo_with_state:
        command += " --with-state"
    if now.undo_with_state or now.follows_crash:
        command += f" --to {now.undo_to}"
    advice = f"{doubt} If the deploy is the cause, undo it" if doubt else "Deploy a fix, or undo the deploy"
    return NextStep(f"{advice} ({command}). {missing}".strip(), now.undo_to or 0, now.undo_with_state)


def has_few_bad_records(now: Statistics, name: str) -> bool:
    """Whether this is a spout that cannot read a few records. They never justify a rollback with state."""
    component = now.components.get(name)
    if component is None or component.kind != "spout" or not component.new_dead_letters:
        return False
    return (component.blamed_dead_letters or component.new_dead_letters) < MANY_ROWS


def needs_repair(now: Statistics, name: str) -> bool:
    """Whether the `window_repair` of a bad deploy is about the dead letters of this component."""
    return now.window_repair is not None and name in now.window_repair.components


def describe_doubt(now: Statistics, error: ErrorRecord | None, rows: int) -> str:
    """Return what else than the deploy may be the cause, or ''."""
    if error is not None and error.code == SERVICE:
        return CHECK_SERVICE
    if 0 < rows < MANY_ROWS and not find_failed_windows(now):  # the previous version may never have met such a row
        return "With so few failures, the cause may also be bad input."
    return ""


def find_failed_windows(now: Statistics) -> dict[str, int]:
    """Return the number of closed windows of each bolt in which all of them have failed."""
    bolts = now.components.values()
    return {bolt.component: bolt.windows_failed for bolt in bolts if bolt.windows_failed and not bolt.windows_succeeded}
