"""The route by which applications read state."""

from __future__ import annotations

import base64
import re
import secrets
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from itertools import islice, product
from typing import Annotated, Any

import msgspec

from rainband.client.blobs import Control
from rainband.client.monitoring.key_lookup import (
    Found,
    arrange_parts,
    describe_wrong_length,
    find_bolt,
    find_keys,
    has_window_starts,
    list_forms_of_text,
    name_key_parts,
)
from rainband.client.monitoring.states import PAGE_KEYS, StateReader, first_page
from rainband.client.running import Running, sleep
from rainband.core.clock import Clock
from rainband.errors import RainbandError, UsageError
from rainband.messaging.rpc.calls import RpcClient
from rainband.records.record import Record
from rainband.records.states import Page, Showing
from rainband.state.key_text import Key
from rainband.topology.plan import ComponentPlan, Plan

HIDDEN_CURSORS_MAX = 10_000
HINTED_KEYS, SPELLINGS_MAX = 3, 8
SHOWING = Showing(as_json=True, masked=True)


class WantedStates(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The state of `keys`, each a list of its parts. `texts` has keys as `rainband state --all` shows them instead.

    Without either, the answer has up to `limit` keys from the `cursor` on.
    The question waits up to `timeout_s` seconds for workers that start or move.
    """

    component: str
    keys: list[list[Any]] | None = None
    texts: list[str] | None = None
    cursor: str | None = None
    limit: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = PAGE_KEYS
    timeout_s: Annotated[float, msgspec.Meta(ge=0, le=600)] = 30.0


class FoundStates(Record, frozen=True):
    """The state of each key, by attribute. A page also has its `keys`, and the `cursor` of the next page or null.

    There is a `hint` if a key has no state, but the same key as a number instead of text, or the reverse, has one.
    There is also one if a text without state has too few or too many parts.
    """

    states: list[dict[str, Any]]
    keys: list[list[Any]] = []
    cursor: str | None = None
    hint: str = ""


class StateRoute:
    """Thread-safe. Each question has a connection of its own, because Nimbus answers only when the worker has."""

    def __init__(self, control: Control, clock: Clock) -> None:
        self._control = control
        self._clock = clock
        self._idle: list[RpcClient] = []
        self._hidden: dict[str, Page] = {}  # cursors that would show a masked key

    def answer(self, name: str, wanted: WantedStates) -> str:
        """A FoundStates as JSON."""
        given = {"keys": wanted.keys, "texts": wanted.texts, "a cursor": wanted.cursor or None}
        if len(named := [what for what, value in given.items() if value is not None]) > 1:
            raise UsageError(f"the request has both {named[0]} and {named[1]}", "Leave out one of the two")
        with self._connection() as control:
            reader = StateReader(control, self._clock.now, sleep, name, wanted.component, SHOWING, wanted.timeout_s)
            if wanted.keys is not None:
                answers = self._find_keys(reader, list(map(tuple, wanted.keys)))
                found: dict[str, Any] = {"states": [state for _, state in answers]}
                found |= _hint(reader, [key for key, state in answers if key is not None and not state])
            elif wanted.texts is not None:
                found = self._answer_texts(reader, wanted.texts)
            else:
                page = reader.page(self._page_at(wanted.cursor, wanted.limit))
                found = {"states": [state for _, state in page.pairs], "keys": [key for key, _ in page.pairs]}
                found["cursor"] = page.next and self._cursor_of(page.next, page.hides_keys)
        return msgspec.json.encode(found).decode()

    def _answer_texts(self, reader: StateReader, texts: Sequence[str]) -> dict[str, Any]:
        """Return the states of keys that are spelled as on the command line, with a hint if one has a wrong length."""
        bolt = self._find_bolt(reader)
        states = [state for _, state in find_keys(reader, [list_forms_of_text(text, bolt) for text in texts])]
        for text, state in zip(texts, states, strict=True):
            if not state and (hint := describe_wrong_length(text, bolt)):
                return {"states": states, "hint": hint}
        return {"states": states}

    def _find_keys(self, reader: StateReader, keys: list[Key]) -> list[Found]:
        """A stream stores several fields as one tuple, which a request may leave flat. Only then is the plan needed."""
        try:
            return find_keys(reader, [[key] for key in keys], is_strict=True)
        except UsageError:
            bolt = self._find_bolt(reader)
            if len(name_key_parts(bolt)) == len(bolt.key_fields) + has_window_starts(bolt):
                raise
            return find_keys(reader, [list(arrange_parts(key, bolt)) for key in keys])

    def _find_bolt(self, reader: StateReader) -> ComponentPlan:
        return find_bolt(Plan.decode(Running(reader.name, reader.control).summary().plan), reader.component)

    def _cursor_of(self, page: Page, hides_keys: bool) -> str:
        if not hides_keys:
            return base64.urlsafe_b64encode(msgspec.json.encode(page)).decode()
        self._hidden[cursor := secrets.token_hex(16)] = page
        for oldest in list(self._hidden)[:-HIDDEN_CURSORS_MAX]:
            self._hidden.pop(oldest, None)
        return cursor

    def _page_at(self, cursor: str | None, limit: int) -> Page:
        if not cursor:
            return first_page(limit)
        try:
            page = self._hidden.get(cursor) or msgspec.json.decode(base64.urlsafe_b64decode(cursor), type=Page)
            if isinstance(page.after, int) and page.after.bit_length() > 63:
                raise ValueError(page.after)
        except ValueError, msgspec.DecodeError:
            fix = "Pass the cursor from the last response, or none to start over"
            raise UsageError("the cursor is not valid, or this server no longer knows it", fix) from None
        return Page(page.scan, limit, page.after)

    @contextmanager
    def _connection(self) -> Iterator[Control]:
        shared = self._control
        if not isinstance(shared, RpcClient):
            yield shared
            return
        try:
            connection = self._idle.pop()
        except IndexError:
            connection = RpcClient(shared.seeds, shared.timeout_s, keys=shared.keys)
        try:
            yield connection
        finally:
            self._idle.append(connection)


def _hint(reader: StateReader, unknown: list[tuple[Any, ...]]) -> dict[str, str]:
    """Ask for the first keys without state again, with text for numbers and numbers for text."""
    pairs = [
        (key, other)
        for key in unknown[:HINTED_KEYS]
        for other in islice(product(*map(_spellings, key)), 1, SPELLINGS_MAX)
    ]
    states = []
    if pairs:
        with suppress(RainbandError):  # the answer itself is there
            states = replace(reader, timeout_s=0).of_keys([other for _, other in pairs])
    for pair, state in zip(pairs, states, strict=False):
        if state:
            asked, known = [msgspec.json.encode(key).decode() for key in pair]
            return {"hint": f"the key {asked} has no state, but {known} has. Text and numbers are different keys"}
    return {}


def _spellings(part: Any) -> list[Any]:
    if type(part) is str and re.fullmatch(r"-?[0-9]{1,18}(\.[0-9]+)?", part):
        return [part, float(part) if "." in part else int(part)]
    return [part, str(part)] if type(part) in (int, float) else [part]
