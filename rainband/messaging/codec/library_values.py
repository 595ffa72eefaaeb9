"""Takes values of Arrow, Polars, pandas and other libraries apart into values that travel, and rebuilds them.

Nothing is pickled, so a peer can only ask for one of the types listed here. A library is imported when a value of it
arrives.
"""

from __future__ import annotations

from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from importlib import import_module
from typing import Any, NamedTuple

from rainband.messaging.codec.value_types import find_named
from rainband.messaging.json_text import JsonText
from rainband.models import SENTINELS


class Adapter(NamedTuple):
    """`build(library, *parts(value))` equals `value`. `parts` raises TypeError if something would be lost."""

    parts: Callable[[Any], list[Any]]
    build: Callable[..., object]
    always_travels: bool = False  # its parts are bytes. So a check need not copy a whole table


def adapter_name(value: object) -> str:
    """The key of a value in ADAPTERS, or ''. Libraries move their classes between modules, so those do not count."""
    kind = type(value)
    name = f"{kind.__module__.partition('.')[0]}.{kind.__name__}"
    return name if name in ADAPTERS else ""


def build_adapted(name: str, parts: list[object]) -> object:
    """Rebuild a value. Raises KeyError for an unknown name, ImportError, and the errors of the library."""
    return ADAPTERS[name].build(import_module(name.partition(".")[0]), *parts)


def _arrow_parts(table: Any) -> list[Any]:
    arrow = import_module("pyarrow")
    stream = arrow.BufferOutputStream()
    with arrow.ipc.new_stream(stream, table.schema) as writer:
        writer.write(table)
    return [memoryview(stream.getvalue())]


def _validated(table: Any) -> Any:
    table.validate()
    return table


def _arrow_table(arrow: Any, data: bytes) -> Any:
    return _validated(arrow.ipc.open_stream(data).read_all())


def _arrow_batch(arrow: Any, data: bytes) -> Any:
    return _validated(arrow.ipc.open_stream(data).read_next_batch())


def _polars_parts(frame: Any) -> list[Any]:
    if import_module("polars").Object in frame.dtypes:
        raise TypeError("it has a column of type Object")
    return [frame.write_ipc_stream(None).getvalue()]


def _array_parts(array: Any) -> list[Any]:
    """An array whose bytes are not enough: of objects, of strings of any length, or with named fields."""
    if array.dtype.names:
        return [array.shape, "V", {name: array[name] for name in array.dtype.names}]
    if array.dtype.char not in "OT":
        raise TypeError(f"its items are of type {array.dtype}")
    return [array.shape, array.dtype.char, array.ravel().tolist()]


def _array(numpy: Any, shape: tuple[int, ...], char: str, items: Any) -> Any:
    if char != "V":
        return numpy.fromiter(items, object, len(items)).reshape(shape).astype("T" if char == "T" else object)
    fields = [(name, field.dtype, field.shape[len(shape) :]) for name, field in items.items()]
    return numpy.rec.fromarrays(list(items.values()), fields, shape).view(numpy.dtype(fields), numpy.ndarray)


def _column_parts(column: Any) -> list[Any]:
    """The values of a Series or Index. Not through Arrow, which changes or refuses columns of Python objects."""
    pandas, dtype = import_module("pandas"), column.dtype
    if not isinstance(dtype, pandas.api.extensions.ExtensionDtype):
        return ["numpy", column.to_numpy()]
    if isinstance(dtype, pandas.CategoricalDtype):
        return ["category", column.array.codes, _index_parts(dtype.categories), dtype.ordered]
    if isinstance(dtype, pandas.DatetimeTZDtype):
        return ["zoned", column.array.tz_convert(None).to_numpy(), datetime.fromtimestamp(0, dtype.tz)]
    if isinstance(dtype, pandas.ArrowDtype):
        return ["arrow", import_module("pyarrow").table({"": column.array})]
    return [f"string[{dtype.storage}]" if str(dtype) == "string" else str(dtype), column.tolist()]


def _column(pandas: Any, form: str, values: Any, *more: Any) -> Any:
    if form == "category":
        values = pandas.Categorical.from_codes(values, _index(pandas, *more[0]), more[1])
    elif form == "zoned":
        values = pandas.DatetimeIndex(values, tz="UTC").tz_convert(more[0].tzinfo)
    elif form == "arrow":
        values = pandas.arrays.ArrowExtensionArray(values[0])
    elif form != "numpy":
        values = pandas.array(values, dtype=form)
    return pandas.Series(values, dtype=values.dtype, copy=True)


def _index_parts(index: Any) -> list[Any]:
    form = type(index).__name__
    if form == "RangeIndex":
        return [form, [index.start, index.stop, index.step], index.name]
    if form == "MultiIndex":
        return [form, [_index_parts(index.get_level_values(level)) for level in range(index.nlevels)]]
    return [form, _column_parts(index), index.name, getattr(index, "freqstr", None)]


def _index(pandas: Any, form: str, parts: list[Any], name: object = None, frequency: str | None = None) -> Any:
    if form == "RangeIndex":
        return pandas.RangeIndex(*parts, name=name)
    if form == "MultiIndex":
        return pandas.MultiIndex.from_arrays([_index(pandas, *level) for level in parts])
    column = _column(pandas, *parts)
    index = pandas.Index(column, dtype=column.dtype, name=name)
    return type(index)(index, freq=frequency) if frequency else index


def _series_parts(series: Any) -> list[Any]:
    return [_column_parts(series), _index_parts(series.index), series.name, series.attrs]


def _series(pandas: Any, column: list[Any], index: list[Any], name: object, attrs: object) -> Any:
    series = _column(pandas, *column)
    series.index, series.name, series.attrs = _index(pandas, *index), name, attrs
    return series


def _frame_parts(frame: Any) -> list[Any]:
    columns = [_column_parts(column) for _, column in frame.items()]
    return [columns, _index_parts(frame.index), _index_parts(frame.columns), frame.attrs]


def _frame(pandas: Any, columns: list[Any], index: list[Any], names: list[Any], attrs: object) -> Any:
    frame = pandas.DataFrame({at: _column(pandas, *column) for at, column in enumerate(columns)})
    frame.index, frame.columns, frame.attrs = _index(pandas, *index), _index(pandas, *names), attrs
    return frame


def _timestamp(pandas: Any, moment: Any, zoned: datetime | None) -> Any:
    return pandas.Timestamp(moment) if zoned is None else pandas.Timestamp(moment, tz="UTC").tz_convert(zoned.tzinfo)


FACTORIES: dict[str, Any] = {
    kind.__name__: kind for kind in (bool, int, float, str, bytes, list, tuple, set, dict, Counter, OrderedDict, deque)
} | {"": None}


def _defaultdict_parts(value: Any) -> list[Any]:
    """Its factory is sent by name, because a peer must not choose a function for this process to call."""
    for name, factory in FACTORIES.items():
        if factory is value.default_factory:
            return [name, dict(value)]
    raise TypeError("its default_factory is not a built-in type; write dict(value)")


def _sentinel_parts(value: Any) -> list[Any]:
    name = f"{value.__module__}:{value.__name__}"
    with suppress(LookupError):
        if _find_sentinel(name) is value:
            return [name]
    raise TypeError(f"it is not the variable {name}; define it at the top of a module, under its own name")


def _find_sentinel(name: str) -> object:
    found = find_named(name)
    if not isinstance(found, SENTINELS):
        raise LookupError(f"there is no sentinel '{name[:80]}'")
    return found


def _from_text(name: str, text: Callable[[Any], object] = str) -> Adapter:
    return Adapter(lambda value: [text(value)], lambda library, part: getattr(library, name)(part))


# Fields of pydantic models often have these types. Their text says everything about them.
TEXT_TYPES = (
    *(f"ipaddress.IPv{version}{what}" for version in "46" for what in ("Address", "Network", "Interface")),
    *(f"pathlib.{name}" for name in ("PosixPath", "PurePosixPath", "PureWindowsPath")),
    *(f"pydantic.{name}Url" for name in ("Any", "AnyHttp", "Http", "File", "Ftp", "Websocket", "AnyWebsocket")),
    "pydantic_core.Url",
)

# The names are part of the wire format.
ADAPTERS: dict[str, Adapter] = {
    "collections.Counter": Adapter(lambda counts: [dict(counts)], lambda _, counts: Counter(counts)),
    "collections.OrderedDict": Adapter(lambda items: [dict(items)], lambda _, items: OrderedDict(items)),
    "collections.defaultdict": Adapter(_defaultdict_parts, lambda _, name, items: defaultdict(FACTORIES[name], items)),
    "collections.deque": Adapter(lambda items: [list(items), items.maxlen], lambda _, *parts: deque(*parts)),
    "builtins.frozendict": Adapter(lambda items: [dict(items)], lambda builtins, items: builtins.frozendict(items)),
    "builtins.sentinel": Adapter(_sentinel_parts, lambda _, name: _find_sentinel(name)),
    "pyarrow.Table": Adapter(_arrow_parts, _arrow_table, always_travels=True),
    "pyarrow.RecordBatch": Adapter(_arrow_parts, _arrow_batch, always_travels=True),
    "polars.DataFrame": Adapter(_polars_parts, lambda polars, data: polars.read_ipc_stream(data)),
    "polars.Series": Adapter(lambda series: [series.to_frame()], lambda _, frame: frame.to_series()),
    "numpy.ndarray": Adapter(_array_parts, _array),
    "pandas.DataFrame": Adapter(_frame_parts, _frame),
    "pandas.Series": Adapter(_series_parts, _series),
    "pandas.Timestamp": Adapter(lambda at: [at.asm8, at.tzinfo and at.to_pydatetime(warn=False)], _timestamp),
    "pandas.Timedelta": Adapter(lambda span: [span.asm8], lambda pandas, span: pandas.Timedelta(span)),
    "pandas.Period": Adapter(
        lambda period: [period.ordinal, period.freqstr], lambda pandas, n, freq: pandas.Period(ordinal=n, freq=freq)
    ),
    "pandas.Interval": Adapter(
        lambda span: [span.left, span.right, span.closed], lambda pandas, *parts: pandas.Interval(*parts)
    ),
    "pandas.NaTType": Adapter(lambda _: [], lambda pandas: pandas.NaT),
    "pandas.NAType": Adapter(lambda _: [], lambda pandas: pandas.NA),
    "pendulum.DateTime": Adapter(
        lambda at: [datetime.combine(at, datetime.timetz(at))], lambda pendulum, at: pendulum.instance(at, tz=None)
    ),
    "rainband.JsonText": Adapter(lambda text: [str(text)], lambda _, text: JsonText(text)),
    "bson.Int64": _from_text("Int64", int),
    "pydantic.SecretStr": _from_text("SecretStr", lambda secret: secret.get_secret_value()),
    **{name: _from_text(name.partition(".")[2]) for name in TEXT_TYPES},
}
