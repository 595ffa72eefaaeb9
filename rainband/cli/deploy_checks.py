"""What `submit` and `rollback` say about a deploy, and what `submit` does for --dry-run and --verify."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from rainband.cli.failures import describe_error
from rainband.cli.output import one_line, print_json, print_text
from rainband.errors import RainbandError, Refused

if TYPE_CHECKING:
    from rainband.checkpoints.mapping import StateMapping
    from rainband.client.running import Running
    from rainband.records.deploys import Outcome
    from rainband.records.statistics import Statistics
    from rainband.topology.plan import Plan


def report_settings(
    before: Plan | None, new: Plan, report: Callable[[str], None], caution: Callable[[str], None]
) -> dict[str, object]:
    """List the settings that a deploy of `new` changes, and those that it keeps. Returns the fields for --json."""
    from rainband.checkpoints.new_columns import NewColumns, notice_of
    from rainband.client.kept_settings import changed_settings, kept_settings
    from rainband.config.masking import masked
    from rainband.packaging.requirements import HASH

    def shown(value: object) -> str:
        return "none" if value is None else one_line(HASH.sub("", json.dumps(value, ensure_ascii=False, default=str)))

    if before is None:
        return {}
    changes = changed_settings(before.config, new.config)
    kept = masked(kept_settings(before.config, new.config))
    for change in changes:
        report(f"setting {change.name} changes from {shown(change.old)} to {shown(change.new)}")
    for name, value in kept.items():
        if value is not None:
            report(f"setting {name} stays {shown(value)}")
    added = NewColumns(new, before.components).added
    if columns := sorted({column for own in added.values() for column in own}):
        caution(notice_of(columns))
    return {"changed_settings": {one.name: {"old": one.old, "new": one.new} for one in changes}, "kept_settings": kept}


def map_state(
    before: Plan | None, new: Plan, dropped: Sequence[str], renamed: Mapping[str, str]
) -> StateMapping | None:
    """Return where the state of `before` goes in `new`, or None without `before` or if the options do not fit it."""
    from rainband.checkpoints.mapping import StateMapping, savepoint_of_positions

    try:
        return None if before is None else StateMapping(savepoint_of_positions(before, {}, dropped, renamed), new)
    except Refused:  # the options may name what an even earlier version had, and the deploy reports wrong names
        return None


def warn_of_key_changes(
    before: Plan | None, new: Plan, dropped: Sequence[str], renamed: Mapping[str, str], warn: Callable[[str], None]
) -> None:
    """Name each step that keeps its state although its key function has changed."""
    from rainband.checkpoints.key_changes import find_key_changes

    if (mapping := map_state(before, new, dropped, renamed)) is not None:
        for _, notice in find_key_changes(mapping):
            warn(f"warning: {notice}")


def warn_of_last_checkpoint(running: Plan, warn: Callable[[str], None]) -> None:
    """Say what --from-last-checkpoint may repeat or lose in this topology."""
    from rainband.topology.delivery import is_at_least_once

    if not running.has_state:
        return
    effects = ["Later rows are processed again, so bolts may repeat their side effects"]
    effects += [f"sink {name} may write rows twice" for name in running.components if is_at_least_once(running, name)]
    _, without_position = running.without_return()
    effects += [
        f"spout {name} has no position, so those rows are lost unless its source repeats them"
        for name in without_position
    ]
    warn(
        f"warning: if {running.name} cannot save its state in time, it resumes from its last checkpoint. "
        + "; ".join(effects)
    )


def report_source_changes(
    before: Plan | None,
    new: Plan,
    dropped: Sequence[str],
    renamed: Mapping[str, str],
    caution: Callable[[str], None],
    *,
    is_dry_run: bool = False,
) -> None:
    """Warn about the options of spouts that do not apply to what they have already read."""
    from rainband.checkpoints.source_changes import field_notices, snapshot_notices, start_notices

    if (mapping := map_state(before, new, dropped, renamed)) is None:
        return
    for name, old in sorted(mapping.old.components.items()):
        if not is_dry_run:  # which has these notices in its outcomes
            for notice in snapshot_notices(name, mapping):
                caution(notice)
        spout = new.components.get(mapping.component(name))
        if spout is None or not old.seeks:
            continue
        notices = list(start_notices(spout.id, old.start, spout.start))
        if spout.captures_changes and "default" in old.streams and "default" in spout.streams:
            notices += field_notices(spout.id, old.streams["default"].fields, spout.streams["default"].fields)
        for notice in notices:
            caution(notice)


def print_dry_run(
    name: str,
    outcomes: Sequence[Outcome],
    as_json: bool,
    labels: Mapping[str, str],
    settings: Mapping[str, object] | None = None,
) -> int:
    """Returns the exit code. `settings` are the fields from `report_settings`."""
    is_refused = any(one.result == "refused" for one in outcomes)
    if as_json:
        components = [{field: getattr(one, field) for field in one.__struct_fields__} for one in outcomes]
        document = {"name": name, "dry_run": True, "refused": is_refused, "components": components}
        document |= settings or {}
        print_json(document | ({"labels": labels} if labels else {}))
    else:
        for one in outcomes:
            who = f"{one.component} ({labels[one.component]})" if one.component in labels else one.component
            parts = [who or name, one.result, ". ".join(filter(None, (one.why, one.fix)))]
            print_text(one_line(": ".join(filter(None, parts))))
        print_text(f"{name} would be {'refused' if is_refused else 'accepted'}; nothing was changed")
    return Refused.exit_code if is_refused else 0


def roll_back(
    running: Running, why: str, before: Plan | None, renamed: Mapping[str, str], has_dropped: bool
) -> tuple[RainbandError, dict[str, object]]:
    """Undo a deploy that has failed its check. Returns the error to print, and the fields for --json."""
    from rainband.client.verification import undo

    name = running.name
    document: dict[str, object] = {"verified": False, "failing": why, "last_error": None, "rollback_to": None}
    what = f"the new version of {name} is failing: {why.rstrip('.')}"
    if error_text := last_error(running):  # the rollback ends the version that has it
        document["last_error"] = error_text
        what += f". Its last error: {error_text}" * (error_text not in why)
    if before is None:
        return RainbandError(what, f"There is no earlier version. To stop it: rainband kill {name}"), {**document}
    try:
        version, with_state = undo(running, before, renamed, has_dropped=has_dropped)
    except RainbandError as error:
        return RainbandError(f"{what}. The rollback also failed: {error.message}", error.fix), {**document}
    state = "its earlier state, so sinks repeat their results since then" if with_state else "the current state"
    fix = f"It was rolled back to version {version.number}, with {state}"
    if not with_state:
        fix += f". To process its dead letters: rainband dead-letters {name} --replay"
    else:
        fix = "; ".join([fix, *running.table_notes()])
    return RainbandError(what, fix), {**document, "rollback_to": version.number, "with_state": with_state}


def report_passed(now: Statistics, seconds: float, report: Callable[[str], None]) -> dict[str, object]:
    """Say how much it proves that a version has not failed. Returns the fields for --json."""
    from rainband.client.verification import idle_bolts

    idle, ran = idle_bolts(now), f"it has run for {seconds:g} s without failing"
    if not idle:
        report(f"verified: {ran}")
    elif len(idle) < sum([one.kind == "bolt" for one in now.components.values()]):
        report(f"partly verified: {ran}, but no row has reached {', '.join(idle)}")
    else:
        report(f"not verified: {ran}, but no row has reached its bolts. It keeps running")
        return {"verified": False, "idle_bolts": idle}
    return {"verified": True, "idle_bolts": idle}


def point_to_rollback(running: Running, note: Callable[[str], None], with_state: bool = False) -> None:
    """Say how to undo a deploy that has brought new errors already. `with_state`: it may have discarded state."""
    if error := last_error(running, only_new=True):
        option = " --with-state" if with_state else ""
        note(f"the new version has errors: {error}. To undo the deploy: rainband rollback {running.name}{option}")


def last_error(running: Running, only_new: bool = False) -> str:
    """The latest error that began with the deploy. If there is none, the latest of all, unless `only_new`."""
    errors = [error for error in running.errors() if error.count]
    new_errors = [error for error in errors if error.is_new is not False]  # a Nimbus before 0.7.0 cannot tell
    if new_errors or only_new:
        errors = new_errors
    return describe_error(errors[-1], labels=running.statistics().labels) if errors else ""
