"""Keeps the results of a task without a key in the order of its input, where a later step depends on that. Pure.

    (ann, draft) fails                 it keeps its place, and is retried
    (ann, final) returns               its results are held, because the first row may have the same key
    (ben, draft) returns               its results are sent, because "ben" is in this row and not in the first
    (ann, draft) succeeds              both results of ann are sent, in order

Calls never wait here, only their results. The key is a field of the results, so that of an unfinished row is unknown.
But steps nearly always copy keys from their input. So a result may pass a row if its key can be found in its own input
and not in that row. All other results are held. If a result has passed one of its own key after all, the user is told.

A checkpoint saves the input of held results as not executed, so they need no place in the state.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence

from rainband.topology.tuples import Tuple

WORD = re.compile(r"[^\W_]+")
ESCAPE = re.compile(r"\\[nrt]")
TEXT_MAX = 100_000
TRUNCATE = "truncate"  # such a change concerns every key
DOUBTS = 1000  # keys that must be found in their input, after one that was not
PASSED_MAX = 65_536
OVERTAKEN = (
    "a result was overtaken by a later one with the same key, because its input spelled that key differently, so the "
    "older one may win. From now on, this task keeps the order of all rows. To fix it, compute the key in an earlier "
    "bolt"
)

Key = tuple[object, ...]
Words = frozenset[str]


def words_in(value: object) -> Words:
    """The words and numbers in any value, however it is nested or encoded. It is empty if they are unknown."""
    try:
        text = repr(value)
    except Exception:
        return frozenset()
    return frozenset(WORD.findall(ESCAPE.sub(" ", text).casefold()) if len(text) <= TEXT_MAX else ())


class Place:
    """The place of a tuple in the order. Once its call has returned, it has that call's `tups`, `keys` and `send`.

    Later results whose key consists of its `words` must wait for it, and all must if it has none.
    """

    def __init__(self, number: int, tup: Tuple) -> None:
        self.number = number
        self.tups = [tup]
        self.keys: list[Key] = []
        self.send: Callable[[], None] | None = None
        self.words: Words | None = None  # until they are needed
        self.needles: list[Words] | None = None  # for each key, the words of it that are in its input
        self.waiters: list[Place] = []


class OutputOrder:
    """`key_positions` has the keys whose order matters, by stream. An empty one is not known in this task.

    `held` is the number of tuples whose results wait.
    """

    def __init__(self, key_positions: Mapping[str, Sequence[tuple[int, ...]]], notify: Callable[[str], None]) -> None:
        self.key_positions = key_positions
        self.notify = notify
        self.places: dict[int, Place] = {}  # by the id of the tuple, oldest first
        self.held = 0
        self.number = 0
        self.unread: dict[Place, None] = {}
        self.by_word: dict[str, dict[Place, None]] = {}  # "" has those without words
        self.passed: dict[str, int] = {}  # the newest place of each key that has passed others
        self.doubts = 0.0

    def reserve(self, tups: Iterable[Tuple]) -> None:
        """Keep a place for each tuple that has none, because its result will come later."""
        for tup in tups:
            if id(tup) not in self.places:
                self.number += 1
                place = self.places[id(tup)] = Place(self.number, tup)
                self.unread[place] = None

    def finish(self, tups: list[Tuple], rows: Iterable[tuple[str, Key]], send: Callable[[], None]) -> None:
        """A call has returned, and has emitted `rows` on their streams. Call `send` now, or when it is their turn."""
        self.reserve(tups)
        place = self.places[id(tups[0])]
        waiters = [waiter for tup in tups[1:] for waiter in self._remove(self.places[id(tup)])]
        place.tups, place.send = tups, send
        for stream, row in rows:
            place.keys += [tuple([row[at] for at in key]) for key in self.key_positions.get(stream, ())]
        self.held += len(tups)
        self._send_or_hold([place, *waiters])

    def give_up(self, tup: Tuple) -> None:
        """The tuple will have no result."""
        if (place := self.places.get(id(tup))) is not None:
            self._send_or_hold(self._remove(place))

    def with_others(self, others: list[Tuple]) -> list[Tuple]:
        """The tuples that have a place, in order, and then those of `others` that have none."""
        placed = [tup for place in self.places.values() for tup in place.tups]
        known = set(map(id, placed))
        return placed + [tup for tup in others if id(tup) not in known]

    def _send_or_hold(self, places: list[Place]) -> None:
        for place in places:  # which grows by those that have waited for the ones that are sent
            if (obstacle := self._obstacle_of(place)) is not None:
                obstacle.waiters.append(place)
                continue
            self._note_passing(place)
            places += self._remove(place)
            self.held -= len(place.tups)
            assert place.send is not None
            place.send()
        if not self.places:
            self.passed.clear()

    def _obstacle_of(self, place: Place) -> Place | None:
        """An earlier place that may have one of the same keys."""
        if not place.keys or self._is_first(place):
            return None
        if place.needles is None:
            place.needles = self._needles_of(place)
            key_words = [words_in(key) for key in place.keys] if place.needles else []
            self._index(place, frozenset().union(*key_words))
        if not place.needles:
            return _before(place, reversed(self.places.values()))
        for other in list(self.unread):
            words = words_in(other.tups[0].values)
            self._index(other, frozenset() if TRUNCATE in words else words)
        for needle in place.needles:
            fewest = min([self.by_word.get(word, {}) for word in needle], key=len)
            matches = (other for other in reversed(fewest) if needle <= (other.words or frozenset()))
            if (obstacle := _before(place, matches)) is not None:
                return obstacle
        return _before(place, reversed(self.by_word.get("", {})))

    def _is_first(self, place: Place) -> bool:
        return place is next(iter(self.places.values()))

    def _needles_of(self, place: Place) -> list[Words]:
        """It is empty unless all keys come from the input. A key with None in it may stand for a whole table."""
        if any(not key or any(part is None for part in key) for key in place.keys):
            return []
        given = frozenset().union(*[words_in(tup.values) for tup in place.tups])
        needles = [words_in(key) & given for key in place.keys]
        # If the step computes its keys, it is only chance that some of them are in its input.
        self.doubts = self.doubts - 1 if all(needles) else max(self.doubts, DOUBTS)
        return needles if self.doubts <= 0 else []

    def _note_passing(self, place: Place) -> None:
        is_first = self._is_first(place)
        if is_first and not self.passed:
            return
        if len(self.passed) >= PASSED_MAX:
            self.passed.clear()
        for key in place.keys:
            text = repr(key)
            if self.passed.get(text, 0) > place.number and self.doubts != float("inf"):
                self.doubts = float("inf")
                self.notify(OVERTAKEN)
            elif not is_first:
                self.passed[text] = place.number

    def _index(self, place: Place, words: Words) -> None:
        self._unindex(place)
        place.words = words
        for word in words or ("",):
            self.by_word.setdefault(word, {})[place] = None

    def _unindex(self, place: Place) -> None:
        if place.words is None:
            del self.unread[place]
            return
        for word in place.words or ("",):
            del self.by_word[word][place]
            if not self.by_word[word]:
                del self.by_word[word]

    def _remove(self, place: Place) -> list[Place]:
        """Returns the places that have waited for it."""
        del self.places[id(place.tups[0])]
        self._unindex(place)
        return place.waiters


def _before(place: Place, others: Iterable[Place]) -> Place | None:
    return next((other for other in others if other.number < place.number), None)
