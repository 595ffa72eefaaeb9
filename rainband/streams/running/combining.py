"""What a stream adds to the engine's combining, so that a bad element is still one dead letter.

    key_by                                             engine                aggregate
    ann 2, ann 5    on `partials`, as numbers          ann 7 of two rows     merges 7
    ann None        on `default`, as the element       travels alone         fails, as it does without combining
    ben "n/a"       on `partials`, as a `Single`       travels alone         min() may take it, or give up its element

If a partial result of many elements could not be merged, all of them would fail together. So only numbers are
combined, and only for keys that have had nothing else. The function of an aggregate runs in the bolt before it.
"""

from __future__ import annotations

from decimal import Decimal
from typing import Any, Final

from rainband import Tuple
from rainband.streams.elements import PAIR, Single
from rainband.streams.running.getters import Getter

PARTIALS: Final = "partials"
PARTIAL_FIELDS: Final = ("key", "partial")
ODD_KEYS_MAX: Final = 10_000  # beyond that, nothing is combined any more
INT_MAX: Final = 1e300  # a larger one cannot be added to a float
TRIAL_NUMBERS = 1000


def partials_of(stream: str) -> str:
    """The stream of the partial results of the elements on this one."""
    return stream.replace("default", PARTIALS)


def is_partial(tup: Tuple) -> bool:
    return tup.stream.startswith(PARTIALS)


def partial_in(tup: Tuple, aggregate: Any) -> Any:
    """The partial result in a row that has not been combined with others."""
    partial = tup[1]
    if type(partial) is Single:
        return partial.partial
    return (partial, 1) if aggregate.name == "mean" and type(partial) is not tuple else partial


def partial_tuple(bolt: Any, partial: Any, time: float) -> Tuple:
    """A row for a partial result that the engine has given to the bolt of a window."""
    component, stream = next(iter(bolt.program.inlets))
    return Tuple.of((bolt.key[0], partial), PARTIAL_FIELDS, component, partials_of(stream), time)


def as_element(tup: Tuple) -> Tuple:
    """The tuple that would have come without combining, if this one still has its element."""
    if not is_partial(tup) or type(tup[1]) is not Single:
        return tup
    stream = tup.stream.replace(PARTIALS, "default")
    return Tuple.of((tup[0], tup[1].element), PAIR, tup.component, stream, tup.time)


class Parts:
    """Finds what the elements of one sending task add to an aggregate.

    The results of the `odd` keys may be something that a number cannot be merged with. `fraction` is float or Decimal,
    whichever came first. Only that type is combined, because floats would round before they meet a Decimal.

    A task that starts does not know whether the stored totals are numbers or, say, durations. So for a sum that takes
    `each_row`, it first sends `trial_left` numbers with their elements.
    """

    def __init__(self, aggregate: Any, each_row: bool) -> None:
        self.aggregate = aggregate
        self.counts: bool = aggregate.name == "count"
        self.is_custom: bool = aggregate.name == "aggregate"
        self.getter = Getter(None if self.is_custom else aggregate.function)
        self.fraction: object = None
        self.odd: set[object] = set()
        self.is_on = True
        self.trial_left: int = TRIAL_NUMBERS if each_row and not self.counts else 0

    def value_of(self, element: Any) -> Any:
        """What an element adds to an aggregate other than a count. Raises if the element is bad."""
        if self.is_custom:
            return self.aggregate.partial(element)
        value = self.getter.get(element)
        return value if type(value) is int or type(value) is float else self.aggregate.checked(value)

    def is_plain(self, key: object, value: Any) -> bool:
        """Whether the value is a number that is sure to merge with all earlier ones of its key."""
        if self.counts:
            return True
        if self.is_custom or not self.is_on or (self.odd and key in self.odd):
            return False
        kind = type(value)
        if kind is int:
            number: int = value
            return -(1 << 60) < number < 1 << 60 or bool(abs(value) < INT_MAX)
        if kind is not float and (kind is not Decimal or not value.is_finite()):
            return False
        if self.fraction is None:
            self.fraction = kind
        return kind is self.fraction

    def single(self, key: object, value: Any, element: Any) -> Single:
        """The form in which any other value travels."""
        if self.is_custom:
            return Single(value, element)
        self.note_odd(key)
        return Single((value, 1) if self.aggregate.name == "mean" else value, element)

    def note_odd(self, key: object) -> None:
        self.odd.add(key)
        self.is_on = len(self.odd) < ODD_KEYS_MAX
