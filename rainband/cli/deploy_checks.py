"""What `submit` does for --dry-run and --verify."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from rainband.cli.output import one_line, print_json, print_text
from rainband.errors import RainbandError, Refused

if TYPE_CHECKING:
    from rainband.client.running import Running
    from rainband.records.deploys import Outcome
    from rainband.topology.plan import Plan


def print_dry_run(name: str, outcomes: Sequence[Outcome], as_json: bool) -> int:
    """Returns the exit code."""
    is_refused = any(one.result == "refused" for one in outcomes)
    if as_json:
        components = [{field: getattr(one, field) for field in one.__struct_fields__} for one in outcomes]
        print_json({"name": name, "dry_run": True, "refused": is_refused, "components": components})
    else:
        for one in outcomes:
            parts = [one.component or name, one.result, ". ".join(filter(None, (one.why, one.fix)))]
            print_text(one_line(": ".join(filter(None, parts))))
        print_text(f"{name} would be {'refused' if is_refused else 'accepted'}; nothing was changed")
    return Refused.exit_code if is_refused else 0


def roll_back(
    running: Running, why: str, before: Plan | None, renamed: Mapping[str, str], has_dropped: bool
) -> tuple[RainbandError, dict[str, object]]:
    """Undo a deploy that has failed its check. Returns the error to print, and the fields for --json."""
    from rainband.client.verification import undo

    name = running.name
    document: dict[str, object] = {"verified": False, "failing": why, "rollback_to": None}
    what = f"the new version of {name} is failing: {why.rstrip('.')}"
    if before is None:
        return RainbandError(what, f"There is no earlier version. To end it: rainband kill {name}"), {**document}
    try:
        version, with_state = undo(running, before, renamed, has_dropped=has_dropped)
    except RainbandError as error:
        return RainbandError(f"{what}. The rollback has failed too: {error.message}", error.fix), {**document}
    state = "its earlier state, so sinks repeat their results since then" if with_state else "the current state"
    fix = f"It was rolled back to version {version.number}, with {state}. See: rainband dead-letters {name}"
    return RainbandError(what, fix), {**document, "rollback_to": version.number, "with_state": with_state}


def point_to_rollback(running: Running, note: Callable[[str], None]) -> None:
    """Say how to undo a deploy whose code has raised errors already."""
    from rainband.cli.failures import describe_error

    if errors := [error for error in running.errors() if error.count]:
        undo = f"To undo the deploy: rainband rollback {running.name}"
        note(f"the new version has errors: {describe_error(errors[-1])}. {undo}")
