"""Answers clients' questions about the state of a key."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from rainband.errors import ValueRefused
from rainband.messaging.values import check_value, decode_rows, encode_rows
from rainband.records.questions import AskState, StateFound
from rainband.worker.reporting.taps import showable
from rainband.worker.tasks.stateful import StatefulTask


def find_state(tasks: Iterable[StatefulTask], component: str, key: tuple[Any, ...]) -> dict[str, Any]:
    """The states that differ from their default, by attribute."""
    found: dict[str, Any] = {}
    for bolt in tasks:
        if bolt.emitter.component == component:
            found |= bolt.state_of(key)
    return found


def answer_state(tasks: Iterable[StatefulTask], question: AskState) -> StateFound:
    """The answer for a client. Objects that cannot be sent become text."""
    found = find_state(tasks, question.component, decode_rows(question.key)[0])
    if question.as_json:
        found = {name: showable(value) for name, value in found.items()}
    plain = {name: value if check_value(value) is None else repr(value) for name, value in found.items()}
    try:
        return StateFound(question.token, encode_rows([(plain,)]))
    except ValueRefused:
        return StateFound(question.token, encode_rows([({name: repr(value) for name, value in plain.items()},)]))
