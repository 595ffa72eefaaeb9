"""Reads the state of a bolt from outside: that of some keys, or all of it page by page."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import msgspec

from rainband.client.blobs import Control, expect
from rainband.core.durations import double_delay
from rainband.errors import ClusterUnavailable, NotReached, Refused, UsageError, ValueRefused, WireError
from rainband.groupings.hashing import canonical
from rainband.messaging.codec.values import decode_rows, encode_rows
from rainband.messaging.rpc.calls import RpcClient
from rainband.records.requests import Response
from rainband.records.states import GetStates, Page, Showing, States, StatesFound, WantedKey

STATE_S = 30.0
PAGE_KEYS = 1000
AGAIN_FIRST_S, AGAIN_MAX_S = 0.01, 0.2

Pair = tuple[tuple[Any, ...], dict[str, Any]]


class StatePage(NamedTuple):
    """`next` asks for what follows, and is None at the end. If the page `hides_keys`, its place would show one."""

    pairs: list[Pair]
    next: Page | None
    hides_keys: bool


@dataclass
class StateReader:
    """Each question waits up to `timeout_s`, and then raises NotReached. Sorting keys for a scan does not count."""

    control: Control
    now: Callable[[], float]
    pause: Callable[[float], None]
    name: str
    component: str
    showing: Showing
    timeout_s: float

    def of_keys(self, keys: Sequence[Sequence[Any]], *, is_strict: bool = False) -> list[dict[str, Any]]:
        """The state of each key, in their order."""
        _, found = self._ask(tuple(map(_wanted, keys)), None, is_strict)
        return [state for _, (_, state) in found]

    def page(self, wanted: Page) -> StatePage:
        """It is empty only at the end."""
        while True:
            parts, found = self._ask((), wanted)
            # Behind the earliest place at which a worker has stopped, some of its keys are missing.
            ends = [part.until for part in parts if part.until is not None]
            ends += [place for place, _ in found[wanted.limit - 1 : wanted.limit] if len(found) > wanted.limit]
            until = min(ends, key=_order, default=None)
            pairs = [pair for place, pair in found if until is None or _order(place) <= _order(until)]
            wanted = Page(wanted.scan, wanted.limit, until)
            if pairs or until is None:
                return StatePage(pairs, None if until is None else wanted, any(part.hides_keys for part in parts))

    def scan(self) -> Iterator[Pair]:
        """It reads the first page at once, so that a mistake shows before the iteration."""

        def pairs(page: StatePage) -> Iterator[Pair]:
            yield from page.pairs
            while page.next is not None:
                page = self.page(page.next)
                yield from page.pairs

        return pairs(self.page(first_page(PAGE_KEYS)))

    def _ask(
        self, keys: tuple[WantedKey, ...], page: Page | None, is_strict: bool = False
    ) -> tuple[tuple[StatesFound, ...], list[tuple[int | str, Pair]]]:
        """The answers of the workers, and their keys and states in the order of their places."""
        parts = self._answers(keys, page, is_strict)
        try:
            found = [entry for part in parts for entry in zip(part.places, self._pairs(part.rows), strict=True)]
        except WireError:  # a class that this program has not imported
            self.showing = Showing(True, self.showing.masked)
            return self._ask(keys, page, is_strict)
        return parts, sorted(found, key=lambda entry: _order(entry[0]))

    def _pairs(self, rows: bytes) -> list[Pair]:
        if self.showing.as_json:
            return [(as_key(key), state) for key, state in msgspec.json.decode(rows)]
        return [(key, state) for key, state in decode_rows(rows)]

    def _answers(self, keys: tuple[WantedKey, ...], page: Page | None, is_strict: bool) -> tuple[StatesFound, ...]:
        until, pause_s = self.now() + self.timeout_s, AGAIN_FIRST_S
        # All attempts have one token, so that a worker continues its answer instead of beginning another.
        request = GetStates(self.name, secrets.token_hex(12), self.component, self.showing, keys, page, is_strict)
        while True:
            states = expect(self._call(request, until), States)
            if refused := next((part for part in states.parts if part.refusal), None):
                raise Refused(refused.refusal, "Request fewer keys at once" if refused.is_too_large else "")
            if not states.absent:
                return states.parts
            if any(part.is_preparing for part in states.parts):
                until = self.now() + self.timeout_s  # each question brings the worker further
                continue
            if self.now() >= until:
                problem = f"{self.name} did not return its state within {self.timeout_s:g} s: {states.absent}"
                raise NotReached(problem, f"See: rainband health {self.name}")
            self.pause(min(pause_s, max(0.0, until - self.now())))
            pause_s = double_delay(pause_s, AGAIN_MAX_S)

    def _call(self, request: GetStates, until: float) -> Response:
        """The question ends at `until`, however long Nimbus takes."""
        if not (isinstance(self.control, RpcClient) and self.timeout_s > 0):
            return self.control.call(request)
        try:
            return self.control.call_until(request, max(until, self.now() + AGAIN_FIRST_S))
        except ClusterUnavailable as error:
            if self.now() < until:
                raise
            problem = f"{self.name} did not return its state within {self.timeout_s:g} s: {error.message}"
            raise NotReached(problem, f"See: rainband health {self.name}") from error


def first_page(limit: int) -> Page:
    return Page(secrets.token_hex(8), limit)


def as_key(value: Any) -> Any:
    """A key from JSON, which writes tuples as lists."""
    return tuple(map(as_key, value)) if isinstance(value, list) else value


def _wanted(key: Sequence[Any]) -> WantedKey:
    if not isinstance(key, tuple | list):
        raise UsageError(f"a key is {key!r:.80}, which is not a list of its parts", f"Write [{key!r:.80}]")
    parts = tuple(key)
    try:
        widths = range(max(1, len(parts) - 1), len(parts) + 1)
        beginnings = {width: canonical(parts[0] if width == 1 else parts[:width]) for width in widths}
        return WantedKey(encode_rows([parts]), len(parts), beginnings)
    except ValueRefused as error:
        raise UsageError(error.message, "This value cannot be part of a key") from None


def _order(place: int | str) -> tuple[bool, Any]:
    return isinstance(place, str), place
