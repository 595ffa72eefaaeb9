"""Answers clients' questions about stored dead letters and late rows."""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Collection, Iterable
from typing import Any

import msgspec

from rainband.errors import describe_error
from rainband.records.letters import AskLetters, LettersFound, StoredLetter
from rainband.topology.plan import Plan
from rainband.topology.streams import DEAD_LETTERS, LATE
from rainband.topology.tuples import Tuple
from rainband.worker.letters.kept import KeptLetter, decode_letter
from rainband.worker.reporting.mask import MASKED, Mask
from rainband.worker.reporting.taps import showable
from rainband.worker.tasks.local_task import LocalTask

ANSWER_BYTES = 512 << 10  # the answers of all workers of a host share one heartbeat
SHOWN_MAX = 100_000  # characters of one value


def answer_letters(
    tasks: Iterable[LocalTask], question: AskLetters, plan: Plan, masked: Collection[str]
) -> LettersFound:
    """The next page of letters. Only the first page counts them all."""
    stored = [
        (letter_id, local_task.task, data)
        for local_task in tasks
        for letter_id, data in local_task.letters.kept[LATE if question.late else DEAD_LETTERS].items()
        if letter_id > question.after
        and (not question.component or decode_letter(data).concerns(question.component))
    ]
    letters: list[StoredLetter] = []
    room = ANSWER_BYTES
    for _, task, data in heapq.nsmallest(question.count, stored):
        letters.append(shown(decode_letter(data), task, plan, masked))
        room -= len(msgspec.msgpack.encode(letters[-1]))
        if room < 0:
            break
    kept = Counter([] if question.after else [decode_letter(data).component for _, _, data in stored])
    return LettersFound(question.token, tuple(letters), len(letters) < len(stored), dict(kept))


def shown(kept: KeptLetter, task: int, plan: Plan, masked: Collection[str]) -> StoredLetter:
    """The letter as clients get it: values by field name, without those that are `masked`."""
    values: dict[str, Any] = {}
    state, error, fields = None, kept.reason, kept.fields
    try:
        letter = kept.opened()
    except Exception as failure:  # users' classes may raise anything
        error += f" (this code cannot load its values: {describe_error(failure)})"
    else:
        if letter.timer is not None:
            fields = plan.components[kept.component].key_fields if kept.component in plan.components else ()
            state = by_name((letter.state or {}).items(), masked)
        names = [*fields, *map(str, range(len(fields), len(letter.values)))]
        given = map(as_text, letter.values) if kept.origin and names == ["raw"] else letter.values
        values = by_name(zip(names, given, strict=False), masked)
    origin = kept.origin or (f"{kept.source}/{kept.stream}" if kept.stream else f"a window or timer of {kept.source}")
    needed_s = None if kept.late_by_s is None else kept.lateness_s + kept.late_by_s
    # Without state, a spout keeps the rows that bolts have failed.
    component = kept.component if plan.has_state else kept.consumer or kept.component
    return StoredLetter(
        kept.id, kept.at, component, task, error, kept.source, kept.stream, origin, values, kept.retries,
        kept.time, state, needed_s is not None, needed_s,
    )  # fmt: skip


def as_text(record: object) -> object:
    """The record of a source, with text for bytes that are UTF-8. A list has the names and values of a Redis entry."""
    if isinstance(record, list):
        return list(map(as_text, record))
    try:
        return record.decode() if isinstance(record, bytes) else record
    except UnicodeError:
        return repr(record)


def by_name(pairs: Iterable[tuple[str, Any]], masked: Collection[str]) -> dict[str, Any]:
    return {name: MASKED if name in masked else showable(named(value, masked), SHOWN_MAX) for name, value in pairs}


def named(value: Any, masked: Collection[str]) -> Any:
    """The value, with the tuples that a window or join has kept by their fields."""
    if hasattr(type(value), "__shown__"):  # an element of a stream, in the form in which it is sent
        value = value.__shown__()
    if isinstance(value, Tuple):
        return by_name(zip(value.fields, value.values, strict=True), masked)
    if isinstance(value, list) and all(isinstance(item, Tuple) for item in value):
        return [named(tup, masked) for tup in value]
    return Mask(masked).value(value) if masked else value
