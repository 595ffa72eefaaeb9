"""Finds the state of keys that were typed as words or sent as JSON, and so have lost their types."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from itertools import islice, product
from typing import Any, NamedTuple

from rainband.client.monitoring.states import StateReader
from rainband.errors import UsageError, did_you_mean
from rainband.state.key_text import (
    READINGS_MAX,
    Key,
    find_twins,
    freeze_form,
    needs_scan,
    parse_word,
    read_form,
    split_key,
    to_json_form,
)
from rainband.topology.plan import ComponentPlan, Plan

WINDOW_START = "window_start"
WORDS_MAX = 64


class Found(NamedTuple):
    """A key with the types that it is stored with, and its state. Without state, it is the first reading, if any."""

    key: Key | None
    state: dict[str, Any]


class KeyPrefix:
    """The first parts of the keys that are wanted from a savepoint, as `words` and as their `readings`."""

    def __init__(self, words: tuple[str, ...]) -> None:
        forms = parse_words(words)
        self.words = words
        self.readings = [reading for form in forms for reading in read_form(form)]
        # Stored keys are spelled only if no reading can equal them, because that costs more than loading them.
        self._object_form = to_json_form(forms[0]) if needs_scan(forms[0]) else None

    def begins(self, key: Key) -> bool:
        """Whether the key begins with these parts."""
        width = len(self.words)
        return self._equals(key[:width]) or self._equals(split_key(key, is_bare=True)[:width])

    def _equals(self, parts: Key) -> bool:
        if parts in self.readings or tuple(map(str, parts)) == self.words:
            return True
        return self._object_form is not None and to_json_form(parts) == self._object_form


def find_bolt(plan: Plan, name: str) -> ComponentPlan:
    """Return the component whose keys are meant. Raises UsageError if the plan has none of that name."""
    if name not in plan.components:
        stateful = sorted(known.id for known in plan.components.values() if known.states)
        fix = did_you_mean(name, stateful) or f"Components with state: {', '.join(stateful) or 'none'}"
        raise UsageError(f"{name!r:.80} has no state", fix)
    return plan.components[name]


def name_key_parts(bolt: ComponentPlan) -> list[str]:
    """Return the names of the words that users pass as a key."""
    fields = bolt.keyed_by[0].field.split(", ") if bolt.keyed_by and bolt.key_fields else []
    return [*(fields if any(fields) else bolt.key_fields), *[WINDOW_START] * has_window_starts(bolt)]


def has_window_starts(bolt: ComponentPlan) -> bool:
    """Whether each window has its own state. The last rows of a key are one window, and panes are one list."""
    window = bolt.layout.get("window", "")
    has_panes = "aggregate" in bolt.layout and "content" not in bolt.layout
    return bool(window) and not window.startswith("Last(") and not has_panes


def describe_wrong_length(text: str, bolt: ComponentPlan) -> str:
    """Return which parts a key has if the line `text`, which has found no state, has another number of words."""
    names = name_key_parts(bolt)
    try:
        words = shlex.split(text)
    except ValueError:
        words = text.split()
    if len(words) == len(names) or (not words and any(bolt.states.values())):
        return ""
    parts = f"{len(names)} part{'s' * (len(names) != 1)}: {', '.join(names)}" if names else "no parts"
    return f"{bolt.id} has no state for {text.strip() or 'an empty key'}. Its keys have {parts}"


def list_forms(words: Sequence[str], bolt: ComponentPlan) -> list[Key]:
    """Return the keys of `bolt`, in JSON form, that the words may stand for."""
    return [form for parts in parse_words(words) for form in arrange_parts(parts, bolt)]


def parse_words(words: Sequence[str]) -> list[Key]:
    """Return each way to read the words as parts. 17 is a number first, 2026-03-02 a date, and else they are text."""
    if len(words) > WORDS_MAX:
        raise UsageError(f"a key has at most {WORDS_MAX} parts", "Put quotes around a part that has spaces")
    choices = [[*find_twins(word), word] if (parsed := parse_word(word)) == word else [parsed, word] for word in words]
    return list(islice(product(*choices), READINGS_MAX))


def list_forms_of_text(text: str, bolt: ComponentPlan) -> list[Key]:
    """Return the same for a whole line: one part as it stands, or words with the quotes of a shell."""
    forms = list_forms([text], bolt) if text.strip() else []
    with suppress(ValueError):  # an apostrophe that quotes nothing
        forms += list_forms(shlex.split(text), bolt)
    return forms


def arrange_parts(parts: Key, bolt: ComponentPlan) -> Iterator[Key]:
    """Yield the keys of `bolt` that have these parts: its fields, which may be one tuple, and a window's start."""
    width = len(bolt.key_fields)
    splits: list[tuple[Key, Key]] = [(parts, ())]
    if parts and bolt.has_records and (has_window_starts(bolt) or "window" not in bolt.layout):
        splits.insert(0, (parts[:-1], (_to_seconds(parts[-1]),)))
    for fields, start in splits:
        if len(fields) == width or not parts:  # shared state needs no key
            yield *fields, *start
        elif width == 1 and len(fields) > 1:
            yield list(fields), *start


def _to_seconds(start: Any) -> Any:
    """A window's start may also be written as a time with its zone."""
    with suppress(TypeError, ValueError):
        moment = start if isinstance(start, datetime) else datetime.fromisoformat(start)
        if moment.tzinfo is not None:
            return moment.timestamp()
    return start


def find_keys(reader: StateReader, wanted: Sequence[Sequence[Key]], *, is_strict: bool = False) -> list[Found]:
    """Look up each wanted key, given as its JSON forms. The first reading that has state counts.

    Most keys are text or numbers, so the other readings are made only for those that are not found as such. Only the
    keys that no reading can express cost a scan.
    """
    try:
        plain = [[freeze_form(form) for form in forms[:1] if not needs_scan(form)] for forms in wanted]
        found = _ask_for_readings(reader, plain, is_strict)
        missed = [at for at, answer in enumerate(found) if not answer.state]
        others = [[key for form in wanted[at] for key in _read_key(form)][len(plain[at]) :] for at in missed]
    except RecursionError:
        raise UsageError("a key is nested too deeply") from None
    if any(others):
        for at, answer in zip(missed, _ask_for_readings(reader, others, is_strict), strict=True):
            if answer.state:
                found[at] = answer
    sought = [
        (at, to_json_form(form)) for at in missed for form in wanted[at] if not found[at].state and needs_scan(form)
    ]
    for key, state in reader.scan() if sought else ():
        listed = to_json_form(key)
        for at in [at for at, form in sought if form == listed]:
            found[at] = Found(key, state)
    return found


def _ask_for_readings(reader: StateReader, readings: Sequence[Sequence[Key]], is_strict: bool) -> list[Found]:
    states = iter(reader.of_keys([key for keys in readings for key in keys], is_strict=is_strict))
    found = []
    for keys in readings:
        answers = [Found(key, next(states)) for key in keys]
        found.append(next((answer for answer in answers if answer.state), Found(keys[0] if keys else None, {})))
    return found


def _read_key(form: Key) -> Iterator[Key]:
    return islice(product(*map(read_form, form)), READINGS_MAX)
