"""Carries the fields of a JSON record that its spout has not declared, as the remainder of its row.

A spout's fields are fixed, and are guessed from the first records. Steps and sinks still get each whole record.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from msgspec.msgpack import Encoder

from rainband.messaging.codec.remainders import write_header
from rainband.messaging.codec.values import decode_rows, encode_rows
from rainband.models import with_remainder
from rainband.topology.plan import Plan
from rainband.topology.streams import RECORD_MODEL
from rainband.topology.tuples import Tuple

HEADER: Final[bytes] = write_header(RECORD_MODEL, (), (), (), (), (), True).encode() + b"\0"
HEADER_START: Final = HEADER.partition(b",")[0]  # a deploy changes the rest

_encode: Final = Encoder().encode


def with_other_fields(row: tuple[Any, ...], others: dict[str, Any]) -> tuple[Any, ...]:
    """Return a row for a spout to emit."""
    return with_remainder(row, HEADER + encode_rows([(others,)])) if others else row


def with_other_texts(rows: Sequence[Any], names: Sequence[str], columns: Sequence[Sequence[str]]) -> list[Any]:
    """Return `with_other_fields` of each row, for other fields that are columns of text. An empty cell is None."""
    extended: list[Any] = []
    others: dict[str, str | None] = dict.fromkeys(names)
    batch = [1, [others]]  # what `encode_rows` packs for one row, without its search for values of other types
    for index, row in enumerate(rows):
        for place, name in enumerate(names):
            others[name] = columns[place][index] or None
        try:
            extended.append(with_remainder(row, HEADER + _encode(batch)))
        except UnicodeEncodeError:  # half a surrogate pair
            extended.append(with_other_fields(row, others))
    return extended


def has_other_fields(tup: Tuple) -> bool:
    """Whether its record has fields that its stream lacks."""
    remainder = tup._remainder
    return type(remainder) is bytes and remainder.startswith(HEADER_START)


def make_whole_record(tup: Tuple) -> Tuple:
    """Return a standalone tuple that also has the other fields of `tup`, or `tup` itself if it has none."""
    if not has_other_fields(tup):
        return tup
    record = make_whole_dict(tup)
    return Tuple.of(list(record.values()), tuple(record), tup.component, tup.stream, tup.time)


def make_whole_dict(tup: Tuple) -> dict[str, Any]:
    """Return a new dict of the fields of `tup`, and of its other fields if it has any."""
    if not has_other_fields(tup):
        return tup.as_dict()
    remainder: Any = tup._remainder
    ((others,),) = decode_rows(remainder.partition(b"\0")[2])
    record = tup.as_dict()
    for name, value in others.items():
        if record.get(name) is None:  # a deploy may have declared the field since
            record[name] = value
    return record


def make_whole_records(tups: Sequence[Tuple], copy: Callable[[Any], Any] | None = None) -> Any:
    """Return the whole record of each tuple for a sink, or what `copy` makes of those."""
    records = [make_whole_record(tup) for tup in tups]
    return records if copy is None else copy(records)


def gets_other_fields(plan: Plan, component: str) -> bool:
    """Whether a component reads a stream whose rows may have other fields."""
    inputs = plan.components[component].inputs
    return any(plan.components[one.component].streams[one.stream].model == RECORD_MODEL for one in inputs)
