"""Explains what a deploy does, and does not do, for a spout whose options have changed. Pure.

A *start* is "earliest", "latest", "committed", a time in ISO 8601, or a position in the source's own terms. A change
capture source without a snapshot has CHANGES_ONLY. It is "" if the spout has no such option, or if that is not known.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import TYPE_CHECKING
from urllib.parse import quote, unquote

from rainband.topology.traits.source_traits import CHANGES_ONLY

if TYPE_CHECKING:
    from rainband.runtime.compatibility.mapping import StateMapping
    from rainband.topology.plan import Plan

PLACES = {
    "": "from the beginning",
    "earliest": "from the beginning",
    "latest": "from the end, so it skips what the source already has",
    "committed": "from the offsets of its consumer group",
    CHANGES_ONLY: "from the next change, without the rows that already exist",
}
EXACT_RESTART = "deploy with --drop-state '*', and set owns_table on the sinks or empty their tables"
SNAPSHOT_HARM = "rows that were deleted since it last ran may stay in a mirror, and totals may count rows twice"
NEW_SNAPSHOT = f"the spout starts with a new snapshot, so {SNAPSHOT_HARM}. For exact results, {EXACT_RESTART}"
EACH = "each"  # the entry of a spout's layout with the path of `Json(each=)`
ITEM_MARK = "<each {}>"


def extras_warnings(old: Plan, new: Plan) -> list[str]:
    """Return a warning for each spout whose models begin to keep the keys that they do not declare."""
    return [
        f'the model of spout {name} has extra="allow", and its instances now keep their extras, so model_dump() and '
        'sinks may write more keys than before. To leave them out, set extra="ignore"'
        for name, spout in new.components.items()
        if spout.keeps_extras and not (name in old.components and old.components[name].keeps_extras)
    ]


def start_text(start: str | float | datetime) -> str:
    """Convert the value of a `start` option to a start."""
    if isinstance(start, str):
        return start
    try:
        moment = start.astimezone(UTC) if isinstance(start, datetime) else datetime.fromtimestamp(start, UTC)
        return moment.isoformat()
    except ValueError, OverflowError, OSError, TypeError:
        return str(start)


def describe_start(start: str) -> str:
    """Where a spout without a position reads, such as "from the beginning"."""
    return PLACES.get(start, f"from {start}")


def covers_start(now: str, before: str) -> bool:
    """Whether a spout that begins at the start `now` reads all that one has read which began at `before`."""
    if now in PLACES:
        return now in ("", "earliest")
    with suppress(ValueError, TypeError):  # one of them is not a time
        return datetime.fromisoformat(now) <= datetime.fromisoformat(before)
    return now == before


def start_notices(spout: str, before: str, now: str) -> Iterator[str]:
    """The notice for a spout that keeps its position although its start has changed."""
    is_changed = before != now if before else now not in PLACES
    if is_changed and now and CHANGES_ONLY not in (before, now):
        yield (
            f"the spout {spout} resumes at its position, so start={now} is ignored, except for new topics or "
            f"streams. To start there, deploy with --drop-state {spout}"
        )


def field_notices(spout: str, before: Sequence[str], now: Sequence[str]) -> Iterator[str]:
    """The notice for a change capture spout that keeps its position although it has new fields."""
    if added := [name for name in now if name not in before]:
        yield (
            f"the rows that the spout {spout} has already read lack the new field {', '.join(added)}, so a mirror has "
            f"NULL there until they change. To read them again from a snapshot, {EXACT_RESTART}. With only "
            f"--drop-state {spout}, {SNAPSHOT_HARM}"
        )


def make_item_mark(path: str) -> str:
    """Return the text that marks a position inside a document. Nimbus can find it without decoding the position."""
    return ITEM_MARK.format(quote(path))


def find_each_changes(spout: str, position: object, path: str) -> Iterator[tuple[str, str]]:
    """Yield the problem and its fix if `position` counts the items of another array than the one at `path`."""
    for before in set(map(unquote, re.findall(ITEM_MARK.format(r"([\w%./~-]+)"), repr(position)))) - {path}:
        fix = f"Keep that option until the file has been read, or read all files again with --drop-state {spout}"
        yield f"the spout '{spout}' is inside a document that it reads with each={before!r}", fix


def snapshot_notices(spout: str, mapping: StateMapping) -> Iterator[str]:
    """The notice for a change capture spout that loses its position, while state or tables keep its earlier rows."""
    new = mapping.new.components.get(spout)
    if new is None or not new.captures_changes or new.start == CHANGES_ONLY or (spout, "") not in mapping.dropped:
        return
    if all((name, "") in mapping.dropped for name in mapping.old.components):  # the sinks then report old rows
        return
    olds = mapping.old.components.values()
    with_state = {mapping.state(old.id, state)[0] for old in olds for state in old.states}
    readers = [mapping.new.components[name] for name in sorted(mapping.new.downstream(spout))]
    sinks = [sink for sink in readers if sink.sink_key is not None and (sink.table is None or sink.table.name)]
    holders = {
        "rows that were deleted since it last ran stay in {}": [sink.id for sink in sinks if sink.sink_key],
        "its rows are written twice to {}": [sink.id for sink in sinks if not sink.sink_key],
        "the state of {} may keep deleted rows or count rows twice": with_state & mapping.new.downstream(spout),
    }
    harms = [harm.format(", ".join(sorted(names))) for harm, names in holders.items() if names]
    if harms and mapping.new.steps:  # the components of a query mean nothing to its author
        harms = [SNAPSHOT_HARM]
    if harms:
        harm = ", and ".join(harms)
        yield f"--drop-state {spout} takes a new snapshot, so {harm}. For exact results, {EXACT_RESTART}"
