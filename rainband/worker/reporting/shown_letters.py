"""Turns stored dead letters and late rows into what clients see: values by field name, masked and shortened."""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterable, Mapping
from typing import Any

import msgspec

from rainband.errors import describe_error
from rainband.records.letters import StoredLetter
from rainband.runtime.health.error_causes import EXCEPTION
from rainband.topology.plan import Plan
from rainband.topology.tuples import Tuple
from rainband.worker.letters.copies import spell_out
from rainband.worker.letters.kept import KeptLetter
from rainband.worker.letters.letter import Letter
from rainband.worker.reporting.mask import MASKED, Mask
from rainband.worker.reporting.taps import showable

SHORTENED_MAX = 10_000  # characters of one value, in a letter that does not fit into an answer


def mask_reason(kept: KeptLetter, plan: Plan, mask: Mask) -> str:
    """Return the reason of a letter, masked like an error."""
    if not mask.names:
        return kept.reason
    try:
        letter = kept.opened(plan)
    except Exception:  # users' classes may raise anything. Without its values, hide whatever it quotes
        return mask.text(kept.reason)
    letter.is_whole = kept.is_whole
    return mask_letter_reason(letter, kept.component, plan, mask)


def mask_letter_reason(letter: Letter, component: str, plan: Plan, mask: Mask) -> str:
    """Return the reason for which `component` has given up a letter, without its masked values."""
    if letter.timer is not None:
        key_fields = plan.components[component].key_fields if component in plan.components else ()
        key = dict(zip(key_fields, letter.values, strict=False))
        return mask.text(letter.reason, is_own=False, state=[key, letter.state])
    # A source, a query or a spout that gives up a bolt's row may quote values that are not among those of the letter.
    is_raised = bool(EXCEPTION.match(letter.reason)) and not letter.origin and letter.is_whole
    is_own = letter.late_by_s is None and not is_raised
    place = f"{letter.origin}: " if letter.reason.startswith(f"{letter.origin}: ") else ""
    return place + mask.text(letter.reason.removeprefix(place), letter.as_tuple(0), is_own)


def shown(kept: KeptLetter, task: int, plan: Plan, mask: Mask) -> StoredLetter:
    """The letter as clients get it: values by field name, without those that are masked."""
    masked = mask.names
    values: dict[str, Any] = {}
    state, error, fields = None, mask_reason(kept, plan, mask), kept.fields
    try:
        letter = kept.opened(plan)
    except Exception as failure:  # users' classes may raise anything
        error += f" (this code cannot load its values: {describe_error(failure)})"
    else:
        if letter.timer is not None:
            fields = plan.components[kept.component].key_fields if kept.component in plan.components else ()
            state = by_name((letter.state or {}).items(), masked)
        names = [*fields, *map(str, range(len(fields), len(letter.values)))]
        given = map(as_text, letter.values) if kept.origin and names == ["raw"] else letter.values
        values = by_name(mask.by_field(names, list(given)), masked)
    origin = kept.origin or (f"{kept.source}/{kept.stream}" if kept.stream else f"a window or timer of {kept.source}")
    needed_s = None if kept.late_by_s is None else kept.lateness_s + kept.late_by_s
    return StoredLetter(
        kept.id, kept.at, kept.failed_in(plan), task, error, kept.source, kept.stream, origin, values, kept.retries,
        kept.time, state, needed_s is not None, needed_s,
    )  # fmt: skip


def shorten(letter: StoredLetter) -> StoredLetter:
    """Return the letter with only the beginning of each long value."""

    def shorten_values(values: Mapping[str, Any]) -> dict[str, Any]:
        return {name: showable(value, SHORTENED_MAX) for name, value in values.items()}

    state = None if letter.state is None else shorten_values(letter.state)
    return msgspec.structs.replace(letter, values=shorten_values(letter.values), state=state)


def as_text(record: object) -> object:
    """The record of a source, with text for bytes that are UTF-8. A list has the names and values of a Redis entry."""
    if isinstance(record, list):
        return list(map(as_text, record))
    try:
        return record.decode() if isinstance(record, bytes) else record
    except UnicodeError:
        return repr(record)


def by_name(pairs: Iterable[tuple[str, Any]], masked: Collection[str]) -> dict[str, Any]:
    return {name: MASKED if name in masked else show_whole(named(value, masked)) for name, value in pairs}


def show_whole(value: object) -> object:
    return showable(value, sys.maxsize, spell_out)


def named(value: Any, masked: Collection[str]) -> Any:
    """The value, with the tuples that a window or join has kept by their fields."""
    if hasattr(type(value), "__shown__"):  # an element of a stream, in the form in which it is sent
        value = value.__shown__()
    if isinstance(value, Tuple):
        return by_name(zip(value.fields, value.values, strict=True), masked)
    if isinstance(value, list) and all(isinstance(item, Tuple) for item in value):
        return [named(tup, masked) for tup in value]
    return Mask(masked).value(value) if masked else value
