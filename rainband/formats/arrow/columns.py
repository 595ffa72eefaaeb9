"""Makes Arrow arrays. Arrow converts some values with a loss, so an array is compared with what went into it."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, get_args
from uuid import UUID

import msgspec
import pyarrow as arrow

from rainband.formats.fields import without_none
from rainband.formats.json.writing import text_of
from rainband.formats.plain import EPOCH, Columns, NanoTime, have_usual_offsets, moment_of, plain, plain_type
from rainband.formats.schema.exactness import WRITTEN_AS_TEXT, have_digits, single_of
from rainband.formats.script_types import ParquetType
from rainband.messaging.codec.columns import types_of
from rainband.topology.rows.table_rows import list_values

MISFITS = (ValueError, TypeError, ArithmeticError, arrow.ArrowNotImplementedError)
JSON_TEXT = arrow.large_string()  # for lists and dicts whose items have no common type
DECIMALS = [arrow.decimal128(38, 18), arrow.decimal128(38, 0), arrow.decimal256(76, 38)]
TIMESTAMPS = [arrow.timestamp(unit, zone) for unit in ("us", "ns") for zone in ("UTC", None)]
EXACT = {
    bool: arrow.bool_(), int: arrow.int64(), float: arrow.float64(), str: arrow.string(), bytes: arrow.binary(),
    date: arrow.date32(),
}  # fmt: skip
CHOICES: dict[type | None, list[Any]] = {
    **{kind: [exact] for kind, exact in EXACT.items()},
    Decimal: DECIMALS, UUID: [arrow.string()], time: [arrow.time64("us")], timedelta: [arrow.duration("us")],
    datetime: TIMESTAMPS, NanoTime: TIMESTAMPS,
}  # fmt: skip
TEXTS = (arrow.string(), arrow.large_string())
# Arrow stores these values exactly in these types, or raises.
SAFE: dict[type, tuple[Any, ...]] = {
    **{kind: (exact,) for kind, exact in EXACT.items()},
    int: (*[arrow.type_for_alias(f"{sign}int{bits}") for bits in (64, 32, 16, 8) for sign in ("", "u")], EXACT[float]),
    str: TEXTS,
    bytes: (arrow.binary(), arrow.large_binary()),
}
WIDER = {arrow.float32(): EXACT[float], EXACT[str]: arrow.large_string(), EXACT[bytes]: arrow.large_binary()}
DECIMAL_TEXT_MAX = 38  # a longer one could overflow while Arrow parses it
LISTS = {int: list[int | None], str: list[str | None]}
NANOSECONDS = {"s": 10**9, "ms": 10**6, "us": 1000, "ns": 1}


class ColumnTypes:
    """Chooses the types of columns. One keeps its type while the values fit, so that files can be read together."""

    def __init__(self, annotations: Mapping[str, Any]) -> None:
        self.stated = {name: plain_type(annotation) for name, annotation in annotations.items()}
        self.types: dict[str, Any] = {  # from `Annotated[Decimal, pyarrow.decimal128(8, 2)]`
            name: note
            for name, annotation in annotations.items()
            for note in get_args(without_none(annotation)[0])
            if isinstance(note, arrow.DataType)
        }
        self.declared = {
            name: note
            for name, annotation in annotations.items()
            for note in get_args(without_none(annotation)[0])
            if isinstance(note, ParquetType)
        }
        self.arrays: dict[str, tuple[list[Any], Any]] = {}  # each column of `choose` and its array, for `table`

    def choose(self, columns: Columns) -> None:
        """Give each column the first type that holds all its values, or else the one that holds most."""
        self.arrays = {}
        for name, values in columns.items():
            tried = []
            for choice in self._choices(name, values):
                with contextlib.suppress(ValueError):
                    self.arrays[name] = values, self._array(name, values, choice)
                    break
                tried.append(choice)
            else:
                choice = max(tried, key=lambda each: sum([self._fits(name, [value], each) for value in values]))
            self.types[name] = choice

    def table(self, columns: Columns) -> Any:
        """A table with the chosen types. Raises ValueError if a value does not fit."""
        arrays = {}
        for name, values in columns.items():
            chosen_for, array = self.arrays.pop(name, (None, None))
            arrays[name] = array if chosen_for is values else self._array(name, values, self.types[name])
        return arrow.table(arrays)

    def adopt(self, arrays: Mapping[str, Any]) -> Any:
        """Return the table that `choose` and `table` would make of the values in these arrays. Raises ValueError."""
        adopted = {}
        for name, array in arrays.items():
            # A type that does not hold the first value is not chosen for all either.
            self.choose({name: list_values(array.drop_null()[:1]) or [None]})
            adopted[name] = cast_exactly(array, self.types[name])
            if adopted[name] is None:
                self.choose(column := {name: list_values(array)})
                adopted[name] = self.table(column)[name]
        return arrow.table(adopted)

    def _choices(self, name: str, values: list[Any]) -> Iterator[Any]:
        if name in self.declared:
            yield self.declared[name].written
        if name in self.types:
            yield self.types[name]
        if self.stated.get(name) in CHOICES:
            yield from CHOICES[self.stated[name]]
            return
        if len(types := types_of(values)) == 1:
            yield from CHOICES.get(types.pop(), ())[:1]  # which usually fits, and spares a look at each value
        usable = values if types_of(values) <= EXACT.keys() else _usable(values)
        kinds = Counter([type(value) for value in usable if value is not None])
        for kind, _ in kinds.most_common():
            yield from CHOICES.get(kind, ())
        if int in kinds:
            yield from DECIMALS
        with contextlib.suppress(*MISFITS):
            guessed = arrow.array(usable).type
            if "struct<>" not in str(guessed):  # Parquet has no groups without fields
                yield guessed
        if kinds.keys() & {list, dict}:
            yield JSON_TEXT

    def _fits(self, name: str, values: list[Any], choice: Any) -> bool:
        try:
            self._array(name, values, choice)
        except ValueError:
            return False
        return True

    def _array(self, name: str, values: list[Any], choice: Any) -> Any:
        if name in self.declared and choice is self.declared[name].written:
            return _declared_array(name, values, self.declared[name])
        stated = self.stated.get(name)
        with _naming(name, choice):
            if (array := _convert_at_once(values, choice, stated)) is not None:
                return array
            return _checked(
                [None if each is None else _as_stated(each, choice, stated) for each in map(plain, values)], choice
            )


def _declared_array(name: str, values: list[Any], declared: ParquetType) -> Any:
    try:
        array = _checked(list(map(_for_arrow, values)), declared.storage)  # faster, and enough for most types
    except MISFITS:
        array = array_of(values, arrow.field(name, declared.storage))
    return array.view(declared.written)


def cast_exactly(array: Any, kind: Any) -> Any:
    """Return the array with the type `kind`, or None unless that type holds all its values without a conversion."""
    with contextlib.suppress(arrow.ArrowInvalid):  # an integer is out of range
        return array.cast(kind) if _keeps_values(array.type, kind) else None
    return None


def _keeps_values(given: Any, kind: Any) -> bool:
    types = arrow.types
    if types.is_list(given) and (types.is_list(kind) or types.is_large_list(kind)):
        return kind.value_field.nullable and _keeps_values(given.value_type, kind.value_type)
    if types.is_decimal128(given) and types.is_decimal128(kind):
        return bool(kind.scale >= given.scale and kind.precision - kind.scale >= given.precision - given.scale)
    return kind in (given, WIDER.get(given)) or (types.is_integer(given) and types.is_integer(kind))


def array_of(values: list[Any], field: Any) -> Any:
    """The array for a field of a given schema. Raises ValueError if a value does not fit."""
    kind = field.type
    with _naming(field.name, kind):
        if (array := _convert_at_once(values, kind)) is None:
            array = _checked([_for_type(value, kind) for value in values], kind)
        if array.null_count and not field.nullable:
            raise ValueError("it needs a value")
    return array


@contextlib.contextmanager
def _naming(name: str, kind: Any) -> Iterator[None]:
    try:
        yield
    except MISFITS as error:
        raise ValueError(f"field '{name}' does not fit a column of type {kind}: {error}") from None


def _convert_at_once(values: list[Any], kind: Any, stated: type | None = None) -> Any:
    """The array, if a check of the whole column proves it exact. Otherwise None."""
    kinds = types_of(values)
    if all(kind in SAFE.get(each, ()) for each in kinds) or _are_subclasses(values, kind):
        return arrow.array(values, kind)
    if kinds == {UUID} and kind in TEXTS:
        return arrow.array(msgspec.to_builtins(values), kind)
    # Arrow parses text faster than it converts objects. It refuses to add or drop a zone, or to round.
    with contextlib.suppress(*MISFITS):
        if kinds == {datetime} and kind in TIMESTAMPS[:2] and have_usual_offsets(values):
            return arrow.array(msgspec.to_builtins(values), arrow.string()).cast(kind)
        if kinds == {Decimal} and arrow.types.is_decimal128(kind) and stated not in (str, float):
            texts = msgspec.to_builtins(values)
            are_short = max(map(len, filter(None, texts))) <= DECIMAL_TEXT_MAX
            if are_short and have_digits(msgspec.json.encode(texts), kind.precision - kind.scale, kind.scale):
                return arrow.array(texts, arrow.string()).cast(kind)
    return None


def _are_subclasses(values: list[Any], kind: Any) -> bool:
    """Whether Arrow takes the values as the integers or texts that they derive from."""
    for own, model in LISTS.items():
        if kind in SAFE[own] and kind != EXACT[float]:
            with contextlib.suppress(msgspec.ValidationError):
                msgspec.convert(values, model)
                return True
    return False


def _checked(wanted: list[Any], kind: Any) -> Any:
    if isinstance(kind, arrow.TimestampType):
        return arrow.array([None if value is None else _ticks(value, kind) for value in wanted], kind)
    if arrow.types.is_nested(kind) and "arrow.uuid" in str(kind):  # Arrow converts UUIDs only at the top level
        array = arrow.array(_uuids_to_bytes(wanted), _without_uuids(kind)).view(kind)
    else:
        array = arrow.array(wanted, kind)
    if not _same(array.to_pylist(), wanted):
        raise ValueError("it would be changed")
    return array


def _uuids_to_bytes(value: Any) -> Any:
    if type(value) in (list, tuple):
        return type(value)(map(_uuids_to_bytes, value))
    if type(value) is dict:
        return {name: _uuids_to_bytes(part) for name, part in value.items()}
    return value.bytes if type(value) is UUID else value


def _without_uuids(kind: Any) -> Any:
    """Return the type with 16 bytes in place of each UUID."""
    if arrow.types.is_struct(kind):
        return arrow.struct({field.name: _without_uuids(field.type) for field in kind})
    if arrow.types.is_map(kind):
        return arrow.map_(_without_uuids(kind.key_type), _without_uuids(kind.item_type))
    if arrow.types.is_list(kind):
        return arrow.list_(_without_uuids(kind.value_type))
    if arrow.types.is_large_list(kind):
        return arrow.large_list(_without_uuids(kind.value_type))
    return kind.storage_type if kind == arrow.uuid() else kind


def _as_stated(value: Any, choice: Any, stated: type | None) -> Any:
    if isinstance(choice, arrow.TimestampType):
        return value if stated is None or type(value) is NanoTime else moment_of(value)
    if choice is JSON_TEXT or stated is str:
        return text_of(value)
    if stated is Decimal and type(value) is float:
        return Decimal(repr(value))
    if stated is float and type(value) is Decimal and Decimal(repr(float(value))) == value:
        return float(value)
    return _for_arrow(value)


def _for_type(value: Any, kind: Any) -> Any:
    """The same value in the form in which an array of this type returns it. Others are left for the comparison."""
    value, types = plain(value), arrow.types
    own = type(value)
    if value is None or kind in SAFE.get(own, ()):
        return value
    if isinstance(kind, arrow.DictionaryType):
        return _for_type(value, kind.value_type)
    if own is bool:
        raise TypeError("it is a boolean")
    if kind in TEXTS:
        return text_of(value) if own in WRITTEN_AS_TEXT else value
    if types.is_nested(kind):
        return _nested(value, kind)
    if types.is_timestamp(kind):
        moment = value if own is NanoTime else moment_of(value)
        return moment.astimezone(UTC) if isinstance(moment, datetime) and moment.tzinfo else moment
    if types.is_floating(kind):
        number = _as_stated(value, kind, float)
        return single_of(number) if type(number) is float and kind == arrow.float32() else number
    if types.is_decimal(kind):
        return _as_stated(value, kind, Decimal)
    if own is str and types.is_date(kind):
        return date.fromisoformat(value)
    if own is str and getattr(kind, "extension_name", "") == "arrow.uuid":
        return UUID(value)
    return value.bytes if own is UUID and kind == arrow.binary(16) else value


def _nested(value: Any, kind: Any) -> Any:
    if isinstance(kind, arrow.MapType):
        return _convert_map(value, kind)
    is_keyed = isinstance(kind, arrow.StructType)
    wanted: Any = dict if is_keyed else list
    if not isinstance(value, wanted):
        raise TypeError(f"it is not a {wanted.__name__}")
    if not is_keyed:
        return [_convert_part(each, kind.value_field) for each in value]
    if unknown := value.keys() - {field.name for field in kind}:
        raise ValueError(f"its key {unknown.pop()!r:.80} would be lost")
    return {field.name: _convert_part(value.get(field.name), field) for field in kind}


def _convert_part(value: Any, field: Any) -> Any:
    if (converted := _for_type(value, field.type)) is None and not field.nullable:
        raise ValueError(f"its part '{field.name}' needs a value")
    return converted


def _convert_map(value: Any, kind: Any) -> list[tuple[Any, Any]]:
    """Arrow accepts a repeated key, but other engines then refuse to read the whole file."""
    if (given := find_map_entries(value)) is None:
        raise TypeError("it is not a dict or a list of pairs")
    entries = [(_convert_part(key, kind.key_field), _convert_part(item, kind.item_field)) for key, item in given]
    keys = {repr(key) if isinstance(key, list | dict) else key for key, _ in entries}
    if len(keys) < len(entries):
        raise ValueError("it has a key twice")
    return entries


def find_map_entries(value: Any) -> Collection[Sequence[Any]] | None:
    """Return the keys and values of a dict, or of a list of pairs as sources emit a map. Otherwise None."""
    if isinstance(value, dict):
        return value.items()
    if isinstance(value, list) and all(isinstance(pair, tuple | list) and len(pair) == 2 for pair in value):
        return value
    return None


def _ticks(value: Any, kind: Any) -> int:
    moment, nanoseconds = (value.moment, value.nanoseconds) if type(value) is NanoTime else (value, 0)
    if type(moment) is not datetime or (moment.tzinfo is None) != (kind.tz is None):
        raise ValueError(f"it is not a time {'with' if kind.tz else 'without'} a zone")
    microseconds = ((moment if kind.tz else moment.replace(tzinfo=UTC)) - EPOCH) // timedelta.resolution
    ticks, rest = divmod(microseconds * 1000 + nanoseconds, NANOSECONDS[kind.unit])
    if rest:
        raise ValueError("its nanoseconds would be lost" if nanoseconds else "its seconds would be rounded")
    return int(ticks)


def _usable(values: list[Any]) -> list[Any]:
    usable = []
    for value in values:
        with contextlib.suppress(*MISFITS):
            usable.append(_for_arrow(value))
    return usable


def _for_arrow(value: Any) -> Any:
    value = plain(value)
    if type(value) is list:
        return value if types_of(value) <= EXACT.keys() else list(map(_for_arrow, value))
    if type(value) is dict:
        return {key: _for_arrow(item) for key, item in value.items()}
    return str(value) if type(value) is UUID else value


def _same(found: Any, wanted: Any) -> bool:
    """Like `==`, but NaN equals NaN."""
    if found == wanted:
        return True
    if type(found) is type(wanted) and type(found) in (list, tuple):
        return len(found) == len(wanted) and all(map(_same, found, wanted))
    if type(found) is type(wanted) is dict:
        return found.keys() == wanted.keys() and all(_same(found[key], wanted[key]) for key in found)
    return bool(found != found and wanted != wanted)
