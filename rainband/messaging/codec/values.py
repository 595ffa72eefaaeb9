"""The codec for rows. Decoded values have exactly the types of the original ones.

Rows of one stream are encoded together, as columns: `[count, column, column, ...]` in MessagePack. MessagePack itself
supports None, bool, int of 64 bits, float, str, bytes, list, and dict with str keys, so columns of those are processed
without Python code. Every other value is an extension. If it has parts, its payload is MessagePack again. A column of
models of one class is a single extension, with one column for each field.

Limits: values are nested at most DEPTH_MAX deep, so a value that contains itself is refused. Bytes from a peer are
never trusted. If anything is wrong with them, the result is always a WireError.
"""

from __future__ import annotations

import pickle
import struct
from collections.abc import Callable, Sequence
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Final, TypeVar
from uuid import UUID

import msgspec
from msgspec.msgpack import Decoder, Encoder, Ext

from rainband.core.migrations.pickles import unpickle
from rainband.errors import ValueRefused, WireError
from rainband.messaging.codec.columns import CONTAINERS_MAX, DEPTH_MAX, columns_of, has_only_types, is_native
from rainband.messaging.codec.library_values import ADAPTERS, adapter_name, build_adapted
from rainband.messaging.codec.pieces import SplitExt, pieces_of
from rainband.messaging.codec.value_types import (
    ENUM,
    KnownClass,
    arrow_buffer,
    find_class,
    is_arrow_buffer,
    is_numpy,
    known_class,
    named_class,
    numpy_parts,
    numpy_value,
    type_name,
)
from rainband.messaging.codec.zones import pack_zone, unpack_zone
from rainband.messaging.links.frames import Buffer
from rainband.topology.absent_tuples import AbsentTuples
from rainband.topology.checks import advice

PLAIN_TYPES: Final[frozenset[type]] = frozenset((type(None), bool, int, float, str, bytes))
CONTAINER_TYPES: Final[frozenset[type]] = frozenset((list, tuple, dict, set, frozenset))
MOMENT_TYPES: Final[frozenset[type]] = frozenset((datetime, date, time, timedelta))
NO_PICKLES: frozenset[str] = frozenset()

BARE_ROWS_MAX = 1 << 20

# Extension codes. They are part of the wire format, so never change them, only add new ones.
BIG_INT: Final = 1
TUPLE: Final = 2
SET: Final = 3
FROZENSET: Final = 4
DICT: Final = 5
DATETIME: Final = 6
DATE: Final = 7
TIME: Final = 8
TIMEDELTA: Final = 9
ZONED_DATETIME: Final = 10
ZONED_TIME: Final = 11
DECIMAL: Final = 12
UUID_BYTES: Final = 13
RECORD: Final = 14
ARRAY: Final = 15
ARROW_BUFFER: Final = 16
PICKLE: Final = 17
UNSET: Final = 18
BROKEN_TEXT: Final = 19
ADAPTED: Final = 20
RECORD_COLUMN: Final = 21

NAMED = (RECORD, RECORD_COLUMN, ADAPTED, PICKLE)  # their first part is the name of a class

# Types that a process may lack, because packages and time zones differ between hosts.
LACKED = {ZONED_DATETIME: "datetime", ZONED_TIME: "time", ARRAY: "numpy.ndarray", ARROW_BUFFER: "pyarrow.Buffer"}

INT_MIN = -(1 << 63)
INT_MAX = (1 << 64) - 1
SPAN = struct.Struct("<iii")
LENGTH = struct.Struct("<I")
UUID_HEADER: Final = b"\xc4\x10"  # MessagePack for "16 bytes follow"

Encoded = TypeVar("Encoded")

_encode = Encoder(enc_hook=SplitExt.joined).encode
_decode = Decoder().decode
_decode_uuid = Decoder(UUID).decode  # several times as fast as the constructor
_split = Decoder(list[msgspec.Raw]).decode


def check_value(value: object, pickle_types: frozenset[str] = NO_PICKLES) -> ValueRefused | None:
    """The error for a value that cannot be sent, or None if it can, as far as that is known without encoding it."""
    try:
        Checker(pickle_types, False).pack(value, 0)
    except ValueRefused as error:
        return error
    except RecursionError:
        return ValueRefused("the value is nested too deeply", "Emit a flatter value")
    return None


def encode_rows(rows: Sequence[tuple[object, ...]], pickle_types: frozenset[str] = NO_PICKLES) -> bytes:
    """Encode rows of equal width.

    Raises ValueRefused, with the field's index and the type, for a value that cannot be sent, and ValueError if the
    rows have different widths.
    """
    return _encode_by(_encode, rows, pickle_types)


def encode_large_rows(rows: Sequence[tuple[object, ...]], pickle_types: frozenset[str] = NO_PICKLES) -> list[Buffer]:
    """`encode_rows` in pieces, which spares a copy of each large value."""
    return _encode_by(pieces_of, rows, pickle_types)


def _encode_by(
    encode: Callable[[object], Encoded], rows: Sequence[tuple[object, ...]], pickle_types: frozenset[str]
) -> Encoded:
    columns = columns_of(rows) if rows else []
    try:
        return encode(_pack_columns(len(rows), columns, pickle_types, False))
    except (OverflowError, UnicodeEncodeError):  # an int beyond 64 bits, half a surrogate pair: look at each value
        return encode(_pack_columns(len(rows), columns, pickle_types, True))


def _pack_columns(count: int, columns: list[list[object]], pickle_types: frozenset[str], wide: bool) -> list[object]:
    packed: list[object] = [count]
    for index, column in enumerate(columns):
        is_plain = not wide and has_only_types(PLAIN_TYPES, column)
        packed.append(column if is_plain else _pack_column(index, column, pickle_types, wide))
    return packed


def decode_rows(data: bytes | memoryview, pickle_types: frozenset[str] = NO_PICKLES) -> list[tuple[Any, ...]]:
    """The rows in `data`. Raises WireError if `encode_rows` cannot have made it."""
    pool = _unpackers.get(pickle_types)
    if pool is None:
        pool = _unpackers.setdefault(pickle_types, [])
    try:
        unpacker = pool.pop()
    except IndexError:
        unpacker = Unpacker(pickle_types)
    try:
        columns: Any = unpacker.decode(data)
        count: object = columns.pop(0) if type(columns) is list and columns else None
        if type(count) is not int or count < 0:
            raise WireError("bad rows: not a list of columns")
        for column in columns:
            if type(column) is not list or len(column) != count:
                raise WireError("bad rows: columns differ in length")
        if not columns and count > BARE_ROWS_MAX:
            raise WireError("bad rows: too many without values")
    except WireError:
        raise
    except Exception as error:
        raise WireError(f"bad rows: {type(error).__name__}: {str(error)[:200]}") from None
    if len(pool) < POOL_MAX:
        unpacker.classes.clear()
        pool.append(unpacker)
    return list(zip(*columns, strict=True)) if columns else [()] * count


def decode_apart(
    data: bytes, pickle_types: frozenset[str] = NO_PICKLES
) -> tuple[list[tuple[Any, ...]], dict[int, ValueRefused]]:
    """Decode rows that `decode_rows` refused, value by value. Also returns, by position, the errors of unreadable rows.

    An unreadable value becomes None. Raises WireError if the values cannot even be separated.
    """
    try:
        count, *columns = _split(data)
        apart = [_values_of(column) for column in columns]
        rows = list(zip(*apart, strict=True))
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        raise WireError(f"bad rows: {error}") from None
    if len(rows) != _decode(count):
        raise WireError("bad rows: columns differ in length")
    refusals: dict[int, ValueRefused] = {}
    read: list[tuple[Any, ...]] = []
    for position, row in enumerate(rows):
        values: list[Any] = []
        for index, value in enumerate(row):
            try:
                values.append(Unpacker(pickle_types).decode(value))
            except Exception as error:
                values.append(None)
                reason, fix = (error.reason, error.fix) if isinstance(error, ValueRefused) else (str(error), "")
                refusals.setdefault(position, ValueRefused(reason, fix, index))
        read.append(tuple(values))
    return read, refusals


def _values_of(column: msgspec.Raw) -> list[msgspec.Raw]:
    """The values of a column, each still encoded."""
    try:
        return _split(column)
    except msgspec.ValidationError:  # not a list, so a RECORD_COLUMN
        name, *fields = _split(msgspec.msgpack.decode(column, type=Ext).data)
    records = zip(*map(_values_of, fields), strict=True)
    return [msgspec.Raw(_encode(Ext(RECORD, _encode([name, *parts])))) for parts in records]


def _pack_column(index: int, column: list[object], pickle_types: frozenset[str], wide: bool) -> object:
    try:
        return Packer(pickle_types, wide).pack_column(column, 0)
    except ValueRefused as error:
        raise ValueRefused(error.message, error.fix, index) from None
    except RecursionError:
        raise ValueRefused("the value is nested too deeply", "Emit a flatter value", index) from None


class Packer:
    """Converts values to types that MessagePack supports.

    `wide`: an int exceeds 64 bits, or a str has half a surrogate pair, as JSON with half an emoji does.
    """

    def __init__(self, pickle_types: frozenset[str], wide: bool) -> None:
        self.pickle_types = pickle_types
        self.wide = wide
        self.containers = 0
        self.members: dict[int, Ext] = {}  # of enums, by their id. A batch usually repeats a few of them

    def pack_column(self, column: list[object], depth: int) -> object:
        if not self.wide and is_native(column, DEPTH_MAX + 1 - depth):
            return column
        kind = type(column[0])
        if len(column) > 1 and depth < DEPTH_MAX and has_only_types(frozenset((kind,)), column):
            known = known_class(kind)
            if isinstance(known, KnownClass) and known.fields and known.name not in self.pickle_types:
                fields = [self.pack_column(field, depth + 1) for field in known.columns(column)]
                return Ext(RECORD_COLUMN, self.encode([known.name, *fields]))
        return [self.pack(value, depth) for value in column]

    def pack(self, value: Any, depth: int) -> Any:
        kind = type(value)
        if kind in PLAIN_TYPES:
            return self.pack_wide(value) if self.wide else value
        if kind in CONTAINER_TYPES:
            return self.pack_container(value, kind, depth)
        if kind in MOMENT_TYPES:
            return pack_moment(value, kind)
        if kind is Decimal:
            return Ext(DECIMAL, str(value).encode())
        if kind is UUID:
            return Ext(UUID_BYTES, value.int.to_bytes(16, "big"))
        if self.pickle_types and type_name(kind) in self.pickle_types:
            return self.pack_pickle(value)
        known = known_class(kind)
        if isinstance(known, KnownClass):
            return self.pack_known(value, known, depth)
        if is_numpy(value):
            return self.pack_array(value)
        if is_arrow_buffer(value):
            return self.pack_buffer(value)
        if value is msgspec.UNSET:
            return Ext(UNSET, b"")
        if name := adapter_name(value):
            return self.pack_adapted(value, name, depth)
        if kind is AbsentTuples:
            return self.pack_container(tuple(value), tuple, depth)
        raise self.refusal(value)

    def pack_wide(self, value: Any) -> Any:
        if type(value) is int:
            if INT_MIN <= value <= INT_MAX:
                return value
            return Ext(BIG_INT, value.to_bytes(value.bit_length() // 8 + 1, "little", signed=True))
        if type(value) is str:
            try:
                value.encode()
            except UnicodeEncodeError:
                return Ext(BROKEN_TEXT, value.encode(errors="surrogatepass"))
        return value

    def pack_container(self, value: Any, kind: type, depth: int) -> Any:
        self.containers += 1
        if depth >= DEPTH_MAX or self.containers > CONTAINERS_MAX:
            raise ValueRefused(
                f"a {kind.__name__} nested deeper than {DEPTH_MAX}, or in itself", "Emit a flatter value"
            )
        if kind is dict:
            return self.pack_dict(value, depth + 1)
        items: Any = value
        if self.wide or not all(type(item) in PLAIN_TYPES for item in value):
            items = [self.pack(item, depth + 1) for item in value]
        if kind is list:
            return items
        code = TUPLE if kind is tuple else SET if kind is set else FROZENSET
        return Ext(code, self.encode(items))

    def pack_dict(self, value: dict[Any, Any], depth: int) -> Any:
        if not self.wide and all(type(key) is str for key in value):
            packed = value
            for key, item in value.items():
                if type(item) not in PLAIN_TYPES:
                    if packed is value:
                        packed = value.copy()
                    packed[key] = self.pack(item, depth)
            return packed
        return Ext(DICT, self.encode([self.pack(part, depth) for pair in value.items() for part in pair]))

    def pack_known(self, value: object, known: KnownClass, depth: int) -> Ext:
        if depth >= DEPTH_MAX:
            raise ValueRefused(f"a {known.name} nested deeper than {DEPTH_MAX}, or in itself", "Emit a flatter value")
        is_member = known.form == ENUM
        if is_member and id(value) in self.members:
            return self.members[id(value)]
        packed = Ext(RECORD, self.encode([known.name, *[self.pack(part, depth + 1) for part in known.parts(value)]]))
        if is_member:
            self.members[id(value)] = packed
        return packed

    def pack_adapted(self, value: object, name: str, depth: int) -> object:
        try:
            parts = ADAPTERS[name].parts(value)
        except Exception as error:  # each library raises its own
            raise ValueRefused(f"this {name} cannot be sent: {error}", "Convert it to another data type") from None
        named = [name, *parts]
        return Ext(ADAPTED, self.encode(named if ADAPTERS[name].always_travels else self.pack(named, depth)))

    def encode(self, packed: object) -> bytes:
        return _encode(packed)

    def pack_array(self, value: Any) -> object:
        dtype, order, shape, data = numpy_parts(value)
        header = _encode((dtype, order, shape))
        if isinstance(data, memoryview):
            return SplitExt(ARRAY, LENGTH.pack(len(header)) + header, data)
        return Ext(ARRAY, b"".join((LENGTH.pack(len(header)), header, data)))

    def pack_buffer(self, value: Any) -> object:
        return Ext(ARROW_BUFFER, memoryview(value))

    def pack_pickle(self, value: object) -> object:
        """Pickle a value whose type the user has listed under topology.pickle.types."""
        name = type_name(type(value))
        try:
            data = pickle.dumps(value, protocol=5)
        except Exception as error:
            raise ValueRefused(f"a {name} cannot be pickled: {error}", "Define __reduce__ or __getstate__") from None
        return Ext(PICKLE, _encode([name, data]))

    def refusal(self, value: object) -> ValueRefused:
        kind = type(value)
        name = type_name(kind)
        fix = advice.of_value(value) or f"Emit plain values, or list '{name}' under topology.pickle.types"
        known = known_class(kind)
        if isinstance(known, str) and known:
            return ValueRefused(known, fix)
        reason = f"a value of type {kind.__qualname__ if kind.__module__ == 'builtins' else name} cannot be sent"
        for base in (dict, list, tuple, set, frozenset, str, bytes, int, float):
            if issubclass(kind, base):
                return ValueRefused(f"{reason}; write {base.__name__}(value)", fix)
        return ValueRefused(reason, fix)


class Checker(Packer):
    """Finds values that cannot be sent, without encoding them. It copies no arrays, and pickles nothing."""

    def encode(self, packed: object) -> bytes:
        return b""

    def pack_array(self, value: Any) -> object:
        return None

    def pack_buffer(self, value: Any) -> object:
        return None

    def pack_pickle(self, value: Any) -> object:
        return None

    def pack_adapted(self, value: object, name: str, depth: int) -> object:
        return None if ADAPTERS[name].always_travels else super().pack_adapted(value, name, depth)


def pack_moment(value: Any, kind: type) -> object:
    """Pack a datetime, date, time or timedelta. UTC datetimes are unchanged, because MessagePack has an exact form for
    them.
    """
    if kind is timedelta:
        return Ext(TIMEDELTA, SPAN.pack(value.days, value.seconds, value.microseconds))
    if kind is date:
        return Ext(DATE, iso_text(value))
    zone = value.tzinfo
    if not value.fold:
        if zone is None:
            return Ext(DATETIME if kind is datetime else TIME, iso_text(value))
        if zone is UTC and kind is datetime:
            return value
    local = value.replace(tzinfo=None, fold=0).isoformat()
    return Ext(ZONED_DATETIME if kind is datetime else ZONED_TIME, _encode([local, value.fold, pack_zone(value)]))


def iso_text(moment: date | time) -> bytes:
    """A date, or a naive datetime or time, as ISO 8601. msgspec writes it with a one-byte header, which is removed."""
    return _encode(moment)[1:]


class Unpacker:
    """Decodes values. `depth` counts nested extensions. Not thread-safe."""

    def __init__(self, pickle_types: frozenset[str]) -> None:
        self.pickle_types = pickle_types
        self.depth = 0
        self.classes: dict[str, KnownClass] = {}  # of the current batch only, because a module can be reloaded
        self.decode = Decoder(ext_hook=self.extension).decode

    def extension(self, code: int, data: memoryview) -> object:
        self.depth += 1
        if self.depth > DEPTH_MAX + 1:
            raise WireError(f"bad rows: nested deeper than {DEPTH_MAX}")
        try:
            value = self.unpack(code, data)
        except (WireError, ValueRefused):
            raise
        except Exception as error:
            raise self.unreadable(code, data, error) from None
        self.depth -= 1
        return value

    def unreadable(self, code: int, data: memoryview, error: Exception) -> ValueRefused:
        """The error for a value that its sender can create, but this process cannot."""
        name = str(self.items(data)[0])[:80] if code in NAMED else LACKED.get(code, f"number {code}")
        fix = "Install the same versions of the same packages on every host"
        if code in (RECORD, RECORD_COLUMN) and type(error) is LookupError:
            fix = f"Import {name.partition(':')[0]} in the module of the receiver, or list '{name}' under "
            fix += "topology.pickle.types"
        why = str(error) or type(error).__name__
        return ValueRefused(f"the receiver cannot read a value of type {name}: {why}", fix)

    def unpack(self, code: int, data: memoryview) -> object:
        if code == TUPLE:
            return tuple(self.items(data))
        if code == DATETIME:
            return datetime.fromisoformat(str(data, "ascii"))
        if code == DATE:
            return date.fromisoformat(str(data, "ascii"))
        if code == TIME:
            return time.fromisoformat(str(data, "ascii"))
        if code == DECIMAL:
            return Decimal(str(data, "ascii"))
        if code == UUID_BYTES:
            return _decode_uuid(UUID_HEADER + bytes(data))
        if code == SET:
            return set(self.items(data))
        if code == FROZENSET:
            return frozenset(self.items(data))
        if code == DICT:
            parts = self.items(data)
            return dict(zip(parts[::2], parts[1::2], strict=True))
        if code == BIG_INT:
            return int.from_bytes(data, "little", signed=True)
        if code == TIMEDELTA:
            days, seconds, microseconds = SPAN.unpack(data)
            return timedelta(days, seconds, microseconds)
        return self.unpack_rare(code, data)

    def unpack_rare(self, code: int, data: memoryview) -> object:
        if code == RECORD:
            name, *parts = self.items(data)
            return self.named(name).build(parts)
        if code == RECORD_COLUMN:
            name, *fields = self.items(data)
            return list(map(self.named(name).build, zip(*fields, strict=True)))
        if code == ADAPTED:
            name, *parts = self.items(data)
            return build_adapted(name, parts)
        if code == ZONED_DATETIME or code == ZONED_TIME:
            text, fold, where = self.items(data)
            local = (datetime if code == ZONED_DATETIME else time).fromisoformat(text)
            return local.replace(tzinfo=unpack_zone(where), fold=fold)
        if code == ARRAY:
            start = LENGTH.size + LENGTH.unpack_from(data)[0]
            dtype, order, shape = self.items(data[LENGTH.size : start])
            return numpy_value(dtype, order, shape, data[start:])
        if code == ARROW_BUFFER:
            return arrow_buffer(data)
        if code == PICKLE:
            return self.unpack_pickle(data)
        if code == UNSET:
            return msgspec.UNSET
        if code == BROKEN_TEXT:
            return str(data, "utf-8", "surrogatepass")
        raise WireError(f"bad rows: unknown extension {code}")

    def named(self, name: str) -> KnownClass:
        known = self.classes.get(name)
        if known is None:
            known = self.classes[name] = named_class(name)
        return known

    def items(self, data: memoryview) -> list[Any]:
        found = self.decode(data)
        if type(found) is not list:
            raise WireError("bad rows: an extension without parts")
        return found

    def unpack_pickle(self, data: memoryview) -> object:
        name, pickled = self.items(data)
        if name not in self.pickle_types:
            raise WireError(f"bad rows: {name[:80]} may not be sent as a pickle")
        value = unpickle(pickled)
        if type(value) is not find_class(name):
            raise WireError(f"bad rows: a pickle is not the {name[:80]} it claims to be")
        return value


POOL_MAX: Final = 8
_unpackers: dict[frozenset[str], list[Unpacker]] = {}
