"""Lets a join read a source without a `key_by` bolt between them.

The join gives such a tuple the form in which that bolt would have sent it: (key, element), on the stream "left" or
"right". So its state and its letters are the same either way, and a deploy can add or remove steps before it.
"""

from __future__ import annotations

from typing import Any, Final

from rainband.joins.operator import JoinOperator
from rainband.streams.elements import PAIR, packed
from rainband.streams.links import Reader, interned
from rainband.streams.program import DirectSide
from rainband.topology.tuples import Source, TimedTuple, Tuple, make_tuple

NO_STREAM: Final = -1  # as the number of a stream that no plan has


def is_left(tup: Tuple) -> bool:
    """By its stream, because the steps before may have had other names when the tuple was stored."""
    return tup._source.stream.startswith("left")


def make_sendable(tup: Tuple) -> Tuple:
    """Return a keyed tuple for a letter. State can hold an element that is a `Tuple`, but a stream cannot."""
    values = tup._values
    if not isinstance(values[1], Tuple):
        return tup
    return make_tuple((values[0], packed(values[1]), *values[2:]), tup._source, None)


class SideReader:
    """Makes keyed tuples of those of one source."""

    def __init__(self, side: DirectSide) -> None:
        self.stream = side.stream
        self.key_fields = interned(side.key_fields)
        self.reader = Reader(side.inlet)
        self.keyed_source: Source | None = None

    def add_key(self, tup: Tuple) -> Tuple:
        """Raises if the values do not fit the source's model."""
        fields = self.key_fields
        key = tup[fields[0]] if len(fields) == 1 else tuple([tup[name] for name in fields])
        element = self.reader.read(tup)
        source = self.find_source(tup._source)
        if source.timed:
            return TimedTuple((key, element, tup._values[-1]), source, None)
        return Tuple((key, element), source, None)

    def find_source(self, original: Source) -> Source:
        source = self.keyed_source
        if source is None or source.is_replay != original.is_replay:
            source = Source(original.component, self.stream, 0, PAIR, NO_STREAM, original.timed, original.wall)
            source.is_replay = original.is_replay
            self.keyed_source = source
        return source


class JoinInputs:
    """The inputs of a join, of which the `direct` ones are sources."""

    def __init__(self, direct: tuple[DirectSide, ...]) -> None:
        self.readers = {side.spout: SideReader(side) for side in direct}

    def as_keyed(self, tup: Tuple) -> Tuple:
        reader = self.readers.get(tup._source.component)
        return tup if reader is None else reader.add_key(tup)

    def as_letter(self, tup: Tuple) -> Tuple:
        """Return what to store of an input whose call has failed."""
        try:
            return make_sendable(self.as_keyed(tup))
        except Exception:  # it has no element, which is why the call has failed
            return tup


class IntervalOperator(JoinOperator):
    """The operator of `join`, `left_join` and `outer_join`."""

    def __init__(self, bolt: Any) -> None:
        super().__init__(bolt)
        self.join_inputs = JoinInputs(bolt.direct_sides)

    def describe_sides(self) -> dict[str, str]:
        """A source may get the generated name of the other one, so only `checkpoints/bases.py` can tell a swap."""
        return {} if self.bolt.direct_sides else super().describe_sides()

    def is_left(self, tup: Tuple) -> bool:
        return is_left(tup)

    def reach_s(self, is_left: bool) -> float:
        """Read `within_s` only once, because no code of the user's can change it."""
        if self.within_s is None:
            return super().reach_s(is_left)
        return self.high_s if is_left else -self.low_s

    def receive(self, tup: Tuple) -> None:
        super().receive(self.join_inputs.as_keyed(tup))

    def send_late(self, tup: Tuple) -> None:
        super().send_late(make_sendable(tup))

    def letter_tuple(self, tup: Tuple) -> Tuple:
        return self.join_inputs.as_letter(tup)
