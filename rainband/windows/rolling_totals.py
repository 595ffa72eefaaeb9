"""The totals of `rolling.py`, which values enter and leave in the same order. Nothing in them is rounded.

One object serves all keys in turn: `load` gives it the total of a key, and `save` returns that as a constant.
"""

from __future__ import annotations

from collections.abc import Callable
from decimal import Decimal
from math import inf, nan
from typing import Any, Final

from rainband.errors.bad_values import bad_value
from rainband.sums import mean, plus
from rainband.windows.paged_queue import Overflow, PagedQueue

INLINE_VALUES: Final = 64  # so many distinct values are in the head of their key
ANY_NAN: Final = ()
# With longer numbers, a total could fail when it is read or when a value leaves it, and then no row is to blame.
DIGITS_MAX: Final = 200
TOO_LARGE: Final[int] = 10**DIGITS_MAX

Choice = Callable[[Any, Any], Any]
"""Returns the lower or the higher of a known and a new value."""


class Total:
    """Counts the values in a `column` of the rows. It gets each one but None, with the `number` of its row."""

    def __init__(self, column: int) -> None:
        self.column = column
        self.count = 0

    def load(self, saved: Any) -> None:
        """Continue with what `save` has returned. None stands for the total of no values."""
        self.count = 0 if saved is None else saved

    def save(self) -> object:
        return self.count

    def check(self, value: Any) -> None:
        """Raises BadValue if the value cannot enter. Each call of `enter` follows one of this method."""

    def enter(self, value: Any, number: int) -> None:
        self.count += 1

    def leave(self, value: Any, number: int) -> None:
        self.count -= 1

    def result(self) -> Any:
        return self.count


class Sum(Total):
    """Floats are added as whole multiples of `2 ** -bits`, in `scaled`. Integers and decimals are in `exact`.

    `highs` and `lows` count the infinities in each direction, and NaN counts as both.
    """

    def __init__(self, column: int) -> None:
        Total.__init__(self, column)
        self.exact: Any = 0
        self.decimals = 0
        self.floats = 0
        self.scaled = 0
        self.bits = 0
        self.highs = 0
        self.lows = 0

    def load(self, saved: Any) -> None:
        parts: tuple[Any, ...] = (0, 0, 0, 0, 0, 0, 0, 0) if saved is None else saved
        self.count, self.exact, self.decimals, self.floats, self.scaled, self.bits, self.highs, self.lows = parts

    def save(self) -> object:
        return self.count, self.exact, self.decimals, self.floats, self.scaled, self.bits, self.highs, self.lows

    def check(self, value: Any) -> None:
        if isinstance(value, float):
            return
        if isinstance(value, int):
            fits = abs(value) < TOO_LARGE
        elif isinstance(value, Decimal) and value.is_finite():
            fits = value.adjusted() < DIGITS_MAX and int(value.as_tuple().exponent) >= -DIGITS_MAX
        else:
            raise bad_value(TypeError(f"cannot add {value!r:.60}: convert it to a number, or filter it out"))
        if not fits:
            problem = f"cannot add a number with more than {DIGITS_MAX} digits before or after its point"
            raise bad_value(ValueError(f"{problem}: round it, or filter it out"))

    def enter(self, value: Any, number: int) -> None:
        self.change(value, 1)

    def leave(self, value: Any, number: int) -> None:
        self.change(value, -1)

    def change(self, value: Any, sign: int) -> None:
        self.count += sign
        if type(value) is float:
            self.change_floats(value, sign)
        elif isinstance(value, int):
            self.exact = plus(self.exact, sign * value)
        else:
            self.decimals += sign
            self.exact = plus(self.exact, value if sign > 0 else value.copy_negate())
            if self.decimals == 0:
                self.exact = int(self.exact)

    def change_floats(self, value: Any, sign: int) -> None:
        self.floats += sign
        number: float = value
        if number - number != 0.0:
            self.highs += 0 if number == -inf else sign
            self.lows += 0 if number == inf else sign
            return
        ratio: tuple[int, int] = value.as_integer_ratio()
        bits = ratio[1].bit_length() - 1
        if bits > self.bits:
            self.scaled <<= bits - self.bits
            self.bits = bits
        self.scaled += (sign * ratio[0]) << (self.bits - bits)
        if self.scaled == 0:
            self.bits = 0

    def result(self) -> Any:
        if self.floats == 0:
            return self.exact if self.count > 0 else None
        if self.highs > 0 or self.lows > 0:
            return inf if self.lows == 0 else -inf if self.highs == 0 else nan
        # Python rounds the quotient of two integers correctly, whereas compiled code would first make floats of them.
        scaled: Any = self.scaled
        try:
            rounded = scaled / (1 << self.bits)
            return rounded if self.floats == self.count else plus(self.exact, rounded)
        except OverflowError:
            return inf if self.scaled > 0 else -inf

    def mean(self) -> Any:
        total = self.result()
        if type(total) is float:
            return total / self.count
        return None if total is None else mean(total, self.count)


class Extreme(Total):
    """Keeps the `candidates` that no later value beats, each as (number, value). The first of them is the `best`."""

    def __init__(self, column: int, candidates: PagedQueue, choose: Choice, is_max: bool) -> None:
        Total.__init__(self, column)
        self.candidates = candidates
        self.choose = choose
        self.is_max = is_max
        self.best: Any = None
        self.unbeaten_end = 0  # of the candidates that stay if the checked value enters

    def load(self, saved: Any) -> None:
        parts: tuple[Any, ...] = (None, 0, 0, ()) if saved is None else saved
        self.best = parts[0]
        self.candidates.load(parts[1], parts[2], parts[3])

    def save(self) -> object:
        return self.best, self.candidates.start, self.candidates.base, tuple(self.candidates.tail)

    def check(self, value: Any) -> None:
        start, end = self.candidates.start, self.candidates.end
        if start == end or self.replaces(self.best[1], value):
            self.replaces(value, value)  # a first value that has no order would make all later ones fail
            end = start
        while end > start and self.replaces(self.candidates.get(end - 1)[1], value):
            end -= 1
        self.unbeaten_end = end

    def replaces(self, known: Any, new: Any) -> bool:
        is_number = type(new) is float or type(new) is int
        if is_number and type(known) is type(new):
            if new > known:
                return self.is_max
            if new < known:
                return not self.is_max
        return self.choose(known, new) is new or bool(known == new)

    def enter(self, value: Any, number: int) -> None:
        candidate: object = number, value
        if self.unbeaten_end == self.candidates.start:
            self.best = candidate
        self.candidates.drop_from(self.unbeaten_end)
        self.candidates.append(candidate)

    def leave(self, value: Any, number: int) -> None:
        best_number: int = self.best[0]
        if best_number == number:
            candidates = self.candidates
            candidates.drop_before(candidates.start + 1)
            self.best = candidates.get(candidates.start) if candidates.start < candidates.end else None

    def result(self) -> Any:
        return None if self.best is None else self.best[1]


class Distinct(Total):
    """Knows the number of the last row with each value. Values that do not fit `inline` have a record each."""

    def __init__(self, column: int, overflow: Overflow, group: int) -> None:
        Total.__init__(self, column)
        self.overflow = overflow
        self.group = group
        self.inline: dict[object, int] = {}
        self.is_stored = False  # then `inline` must be copied before it changes

    def load(self, saved: Any) -> None:
        self.count = 0 if saved is None else saved[0]
        self.inline = {} if saved is None else saved[1]
        self.is_stored = saved is not None

    def save(self) -> object:
        self.is_stored = True
        return self.count, self.inline

    def edit_inline(self) -> dict[object, int]:
        if self.is_stored:
            self.inline = self.inline.copy()
            self.is_stored = False
        return self.inline

    def enter(self, value: Any, number: int) -> None:
        name = name_value(value)
        if name in self.inline:
            self.edit_inline()[name] = number
            return
        has_record = self.count > len(self.inline) and self.overflow.get(self.group, name) is not None
        if has_record or len(self.inline) >= INLINE_VALUES:
            self.overflow.put(self.group, name, number)
        else:
            self.edit_inline()[name] = number
        if not has_record:
            self.count += 1

    def leave(self, value: Any, number: int) -> None:
        name = name_value(value)
        last = self.inline.get(name)
        if last is None:
            if self.overflow.get(self.group, name) == number:
                self.overflow.put(self.group, name, None)
                self.count -= 1
        elif last == number:
            del self.edit_inline()[name]
            self.count -= 1


def name_value(value: Any) -> object:
    """Return a key for a value, which equals itself even if the value is or has NaN."""
    if type(value) is tuple:
        return (None, *[name_value(item) for item in value])
    return value if type(value) is str or value == value else ANY_NAN
