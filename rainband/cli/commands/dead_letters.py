"""`rainband dead-letters`: list the rows that a topology has given up, replay them, or discard them."""

from __future__ import annotations

import math
import sys
from collections.abc import Collection, Container, Iterator, Mapping
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING

import click

from rainband.cli import options
from rainband.cli.exported_letters import discard_exported
from rainband.cli.text.failures import labelled
from rainband.cli.text.output import one_line, print_json, print_note, print_result, print_text
from rainband.errors import NeedsConsent, UsageError
from rainband.runtime.health.bad_rows import lateness_setting
from rainband.runtime.health.next_step import choose_next_step, needs_repair
from rainband.runtime.health.retry_advice import FOR_BAD_RECORDS

if TYPE_CHECKING:
    from rainband.client.client import Client
    from rainband.client.running import Running
    from rainband.records.letters import StoredLetters
    from rainband.records.statistics import ComponentStatistics, Statistics

SHOWN = 100
UNGROUPED_MAX = 10  # so few can be read one by one


@click.command("dead-letters")
@click.argument("name")
@click.option("--late", is_flag=True, help="List or discard the late rows instead.")
@click.option("--component", metavar="NAME", help="Only the dead letters of this component.")
@click.option("--limit", type=click.IntRange(0), help="List only this many, starting with the oldest.")
@click.option("--newest", is_flag=True, help=f"List only the newest ones: {SHOWN}, or --limit.")
@click.option("--replay", is_flag=True, help="Replay the dead letters to their component, once.")
@click.option("--out-of-order", is_flag=True, help="With --replay: let in_order bolts process late rows at once.")
@click.option("--discard", is_flag=True, help="Delete the dead letters permanently.")
@click.option("--id", "ids", metavar="ID", multiple=True, help="With --discard: only this dead letter (repeatable).")
@click.option("--until", metavar="ID", help="With --discard: only the dead letters up to this one.")
@click.option(
    "--exported",
    metavar="FILE",
    type=click.Path(path_type=Path),
    help="With --discard: only the dead letters in this output of --json.",
)
@click.option("--yes", "-y", is_flag=True, help="Do not ask before discarding, or before a risky replay.")
@options.cluster_options
@options.json_option
@options.traceback_option
def dead_letters_command(
    name: str,
    late: bool,
    component: str | None,
    limit: int | None,
    newest: bool,
    replay: bool,
    out_of_order: bool,
    discard: bool,
    ids: tuple[str, ...],
    until: str | None,
    exported: Path | None,
    yes: bool,
    client: Client,
    as_json: bool,
) -> int:
    """List the dead letters of topology NAME that no bolt subscribes to, oldest first.

    By default, it lists the newest 100 and counts all by error. With --json, it lists all.

    Deploy a fix with submit --replace, then use --replay. A row that fails again becomes a new dead letter. One that is
    late for its component stays a dead letter. The exit code is 1 if any could not be replayed.

    Use --discard for those that no fix can save. To keep a copy, save the output of --json to a file, and pass that
    file to --discard --exported, which spares the dead letters that have arrived since.
    """
    if discard and (replay or newest or limit is not None):
        message = "--discard cannot be combined with --replay, --limit or --newest"
        raise UsageError(message, "Select the dead letters with --component, --id, --until or --exported")
    for option, value in (("--id", ids or None), ("--until", until), ("--exported", exported)):
        if value is not None and not discard:
            raise UsageError(f"{option} is only for discarding", "Add --discard")
    if exported is not None and (ids or until is not None):
        raise UsageError("--exported cannot be combined with --id or --until", "The file names the dead letters")
    if replay and late:
        raise UsageError("late rows cannot be replayed, because their time has passed", "Export them with --json")
    if replay and (limit is not None or newest):
        option = "--newest" if newest else "--limit"
        raise UsageError(f"{option} is only for listing", "To replay fewer dead letters, use --component")
    if out_of_order and not replay:
        raise UsageError("--out-of-order is only for a replay", "Add --replay")
    running = client.topology(name)
    if exported is not None:
        discard_exported(running, exported, component, yes, as_json, late)
        return 0
    if discard:
        discard_letters(running, component, ids, yes, as_json, until, late)
        return 0
    if replay:
        return replay_letters(running, component, yes, as_json, out_of_order)
    list_letters(running, late=late, component=component, limit=limit, newest=newest, as_json=as_json)
    return 0


def list_letters(
    running: Running, *, late: bool, component: str | None, limit: int | None, newest: bool, as_json: bool
) -> None:
    """Print the stored dead letters or late rows, and the advice that fits them."""
    if limit is None and (newest or not as_json):
        limit = SHOWN
        newest = True
    by_error = not (late or as_json)
    stored = running.dead_letters(late, component, limit, newest=newest, by_error=by_error, whole=as_json)
    if as_json:
        print_json(stored)
        for missing in list_missing(stored):
            print_note(f"warning: {missing}")
        return
    advice = advice_for_all(running, component) if late else []
    now = running.statistics()
    if late:
        advice += advise_on_missed_windows(now, component)
    elif stored.kept:
        advice = advise_on_stored(now, {group.component for group in stored.groups})
    components = now.components.values()
    unadvised = [bolt.component for bolt in components if bolt.got_replays or bolt.needs_event_time]
    print_text("\n".join([*lines(stored, running.name, late, unadvised, newest, bool(advice)), *advice]))


def advise_on_stored(now: Statistics, components: Collection[str]) -> list[str]:
    """Return the advice on the dead letters that failed in these components, unless a replay is all they need."""
    spouts = {name for name in components if name in now.components and now.components[name].kind == "spout"}
    has_state = now.checkpoints is not None  # otherwise a spout also gives up the rows that time out
    repair = now.window_repair
    is_blamed = any(needs_repair(now, name) for name in components)
    if has_state and spouts and len(spouts) == len(components) and not is_blamed:
        return [FOR_BAD_RECORDS]
    if repair is None or (repair.components and components and not is_blamed):
        return []
    known = [now.components[name] for name in components if name in now.components]
    if known and len(known) == len(components) and not any(component.replays_late_for for component in known):
        return []
    return [labelled(choose_next_step(now, is_replaced=True).advice, now)]


def advise_on_missed_windows(now: Statistics, component: str | None) -> list[str]:
    """Return how to repair the windows, if replayed rows may be among the late ones."""
    bolts = [bolt for name, bolt in now.components.items() if component in (None, name)]
    if now.window_repair is None or not any(bolt.late and bolt.got_replays for bolt in bolts):
        return []
    return [labelled(now.window_repair.advice, now)]


def advice_for_all(running: Running, component: str | None) -> list[str]:
    """A letter knows only the clock that its row has met, which may be further in the next run."""
    return [
        f"to keep all rows of {name}, set {lateness_setting(one)}"
        + (", or hold the watermark in a bolt that gives them earlier times" if one.may_be_backdated else "")
        for name, one in running.statistics().components.items()
        if one.lateness_needed_s is not None and component in (None, name)
    ]


def list_other_bolts(statistics: Statistics, component: str | None) -> list[str]:
    """Return the bolts besides `component` that a replay of its letters may reach in a stateless topology."""
    reached: set[str] = set()
    for name, spout in statistics.components.items():
        if component in (None, name, *spout.replays_reach):
            reached.update(spout.replays_reach)
    return sorted(reached - {component})


def list_storing(statistics: Statistics, component: str | None) -> list[ComponentStatistics]:
    """Return the components that may have dead letters to replay, or only `component` if it is one of them."""
    storing = [part for part in statistics.components.values() if part.stored_dead_letters != 0]
    return [part for part in storing if component in (None, part.component)]


def replay_letters(running: Running, component: str | None, yes: bool, as_json: bool, out_of_order: bool) -> int:
    """Replay, and ask first if old rows could be late, be repeated or replace newer ones. Returns the exit code."""
    statistics = running.statistics()
    repair = statistics.window_repair
    chosen = list_storing(statistics, component)
    warnings = []
    if reached := list_other_bolts(statistics, component):
        names = ", ".join(map(repr, reached))
        warnings.append(f"the spout emits the rows again, so they may be processed a second time by {names}")
        print_note(f"warning: {warnings[-1]}")
    # A row that is late for its own component stays a dead letter, so only the bolts below it need a warning.
    if late_for := sorted({name for source in chosen for name in source.replays_late_for if name != source.component}):
        names = ", ".join(map(repr, late_for))
        warnings.append(
            f"rows whose time has passed will be late for {names}. "
            "They are then stored as late rows, which cannot be replayed"
        )
        print_note(f"warning: {warnings[-1]}")
        if repair is not None:
            print_note(labelled(repair.advice, statistics))
    if warnings and not (yes or as_json) and sys.stdin.isatty() and not click.confirm("Replay them?"):
        print_text("nothing was replayed")
        return 0
    try:
        done = running.replay_dead_letters(component=component, force=yes, out_of_order=out_of_order)
    except NeedsConsent as question:
        if as_json or not sys.stdin.isatty():
            raise
        if not click.confirm(f"The {question.message}. Replay them?"):
            print_text("nothing was replayed")
            return 0
        done = running.replay_dead_letters(component=component, force=True, out_of_order=out_of_order)
    if as_json:
        counts = {"replayed": done.replayed, "left": done.left, "late": done.late}
        print_json({**counts, "reasons": done.reasons, "warnings": warnings, "advice": done.advice})
    else:
        late = f", {done.late:,} of them because they are late" if done.late else ""
        left = f"; {done.left:,} could not be replayed and remain stored{late}:" if done.left else ""
        summary = f"{counted(done.replayed, 'dead letter')} replayed{left}"
        print_text("\n    ".join([summary, *map(one_line, done.reasons)]))
        if done.advice and not late_for:
            print_note(labelled(done.advice, statistics))
    return 1 if done.left else 0


def discard_letters(
    running: Running, component: str | None, ids: tuple[str, ...], yes: bool, as_json: bool, until: str | None,
    late: bool,
) -> None:
    """Discard, and ask first in a terminal. Dead letters that arrive while it asks are kept."""
    noun = "late row" if late else "dead letter"
    if not yes and sys.stdin.isatty():
        stored = running.dead_letters(late, component=component, limit=1, newest=True, whole=False)
        count = len(set(ids)) or stored.kept - stored.of_others
        selected = counted(count, noun) if until is None else f"the {noun}s up to {until}"
        question = f"Permanently delete {selected} of {component or running.name}?"
        if until is None:
            until = stored.letters[-1].id if stored.letters else ""
        if count and not click.confirm(question, err=True):
            print_result(as_json, {"discarded": 0}, "nothing was discarded")
            return
    count = running.discard_dead_letters(component, ids=ids or None, until=until, late=late).discarded
    print_result(as_json, {"discarded": count}, f"{counted(count, noun)} discarded")


def lines(
    stored: StoredLetters, name: str, late: bool, unadvised: Container[str] = (), newest: bool = False,
    has_advice: bool = False,
) -> Iterator[str]:
    """The lines of text for people. How late a row was says nothing at the `unadvised` components."""
    for letter in stored.letters:
        needed_s = None if letter.component in unadvised else letter.lateness_needed_s
        advice = "" if needed_s is None else f"; lateness_s = {math.ceil(needed_s)} would have kept it"
        at = f"{datetime.fromtimestamp(letter.at):%Y-%m-%d %H:%M:%S}"
        yield one_line(f"{at} {letter.component}: {letter.error}{advice}")
        yield f"    {one_line(f'from {letter.origin}: {pairs(letter.values)}')}"
        if letter.state:
            yield f"    state: {one_line(pairs(letter.state))}"
        if not late:
            yield f"    id: {letter.id}"
    if stored.groups and (stored.kept > UNGROUPED_MAX or stored.kept > len(stored.letters)):
        yield "by error:"
        for group in stored.groups:
            yield f"{group.count:>9,}  {one_line(f'{group.component}: {group.pattern}')}"
        if others := stored.kept - stored.evicted - sum([group.count for group in stored.groups]):
            yield f"{others:>9,}  other errors"
    parts = [f"{counted(stored.kept, 'late row' if late else 'dead letter')} stored"]
    if len(stored.letters) < stored.kept:
        which = "newest" if newest else "oldest"
        parts.append(f"the {which} {len(stored.letters):,} are shown (see --limit and --json)")
    if stored.evicted:
        parts.append(f"{stored.evicted:,} in overflow files, which cannot be replayed")
    if stored.kept > stored.evicted and not late and not has_advice:
        parts.append(f"once the code is fixed: rainband dead-letters {name} --replay")
    yield "; ".join(parts)
    yield from list_missing(stored)


def list_missing(stored: StoredLetters) -> Iterator[str]:
    """Yield a line for each worker or host whose rows the listing lacks."""
    for worker in stored.silent:
        yield f"{worker} is not responding, so its dead letters are missing"
    for host in stored.unreached_hosts:
        yield f"the overflow files on {host} are missing, until that supervisor is up and has sent them to the topology"


def pairs(values: Mapping[str, object]) -> str:
    return ", ".join([f"{name}={value!r:.200}" for name, value in values.items()])


def counted(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'s' * (count != 1)}"
