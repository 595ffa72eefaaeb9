"""Turns elements into the tables of pandas, Polars and Arrow, and back. A library is imported when it is asked for."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, EnumType
from functools import cached_property, partial
from importlib import import_module
from operator import attrgetter
from types import NoneType
from typing import Any, get_args

from rainband import Tuple, UsageError
from rainband.formats import Fields
from rainband.formats.plain import Columns, columns_of, missing_as_none
from rainband.messaging.codec.columns import columns_of_dicts, types_of
from rainband.streams.elements import attributes_of, fields_of, record_of

LIBRARIES = {"pd": "pandas", "pl": "polars", "pa": "pyarrow", "np": "numpy"}
EXACT_FLOAT = 2**53
TABLES = ("pandas.DataFrame", "polars.DataFrame", "polars.LazyFrame", "pyarrow.Table", "pyarrow.RecordBatch")
COLUMNS = {"pandas.Series": "Series", "polars.Series": "Series", "pyarrow.Array": "array", "numpy.ndarray": "array"}
"""The function of its library that makes each."""


def table_kind(annotation: object) -> str:
    """Which of TABLES or COLUMNS a class, or its name in an annotation, stands for, or ''."""
    name = f"{annotation.__module__}.{annotation.__name__}" if isinstance(annotation, type) else str(annotation)
    parts = name.strip("'\"").partition("[")[0].split(".")
    kind = f"{LIBRARIES.get(parts[0], parts[0])}.{parts[-1]}"
    return kind if kind in (*TABLES, *COLUMNS) else ""


def table_of(kind: str, elements: Iterable[Any], fields: Sequence[str]) -> Any:
    """A table with a row for each element. `fields` are those of their stream, if they are known."""
    elements = list(elements)
    columns = columns_of_alike(elements, fields) or columns_of_any(elements, fields)
    library, name = kind.split(".")
    table = getattr(import_module(library), name)
    if library == "pandas":
        return table({name: for_pandas(values) for name, values in columns.items()})
    columns |= {name: with_dicts(values, True) for name, values in columns.items() if has_mixed_tuple(values)}
    # In Polars, a column may then have both 1 and 1.5.
    make = partial(table, strict=False) if library == "polars" else table.from_pydict
    try:
        return make(columns)
    except Exception:  # each library has its own
        return make({name: with_dicts(values) for name, values in columns.items()})


def columns_of_any(elements: list[Any], fields: Sequence[str]) -> Columns:
    """The values of the elements by field, with None where an element lacks one."""
    records = [record_of(element, fields) for element in elements]
    names = dict.fromkeys([name for record in records for name in record] or fields)
    return {name: [record.get(name) for record in records] for name in names}


def columns_of_alike(elements: list[Any], fields: Sequence[str]) -> Columns | None:
    """Like `columns_of_any`, but without a dict for each element. None unless all have the same class and fields."""
    kinds = set(map(type, elements))
    if len(kinds) != 1:
        return None
    kind: Any = kinds.pop()
    if kind is dict:
        values = columns_of_dicts(elements)
        return None if values is None else dict(zip(elements[0], values, strict=True))
    if issubclass(kind, Tuple):
        return columns_of(elements) if len(set(map(attrgetter("fields"), elements))) == 1 else None
    names = attributes_of(kind)
    if not names or not set(fields) <= set(names):
        return None
    return {name: list(map(attrgetter(name), elements)) for name in fields or names}


def for_pandas(values: list[Any]) -> Any:
    """Beside a None, pandas makes floats of integers. That would round a long one, such as an id."""
    if set(map(type, values)) == {int, NoneType} and any(value and abs(value) > EXACT_FLOAT for value in values):
        return import_module("pandas").array(values)
    return values


def has_mixed_tuple(values: Sequence[Any]) -> bool:
    """Whether there is one like the key ("tea", 3). Arrow refuses it, and Polars makes text of the number."""
    if {list, tuple}.isdisjoint(types_of(values)):
        return False
    nested = [value for value in values if type(value) in (list, tuple)]
    kinds = {type(part) for value in nested if type(value) is tuple for part in value} - {NoneType}
    is_mixed = len(kinds) > 1 and kinds != {int, float}
    return is_mixed or has_mixed_tuple([part for value in nested for part in value])


def with_dicts(value: Any, tuples_too: bool = False) -> Any:
    """Arrow knows no enums and no models, such as the sides of a join or the elements of a window."""
    if isinstance(value, list):
        return [with_dicts(item, tuples_too) for item in value]
    if tuples_too and type(value) is tuple:
        value = {f"field_{place}": part for place, part in enumerate(value)}  # as Polars names them
    if isinstance(value, Tuple | Mapping) or fields_of(type(value)):
        return {name: with_dicts(part, tuples_too) for name, part in record_of(value).items()}
    return value.value if isinstance(value, Enum) else value


def restored(value: Any, kind: Any) -> Any:
    """The integer or enum that a table has made a plain float or text of."""
    if kind is int:
        return int(value) if type(value) is float and value.is_integer() else value
    return value if value is None else kind(value)


def is_pandas(value: object) -> bool:
    return type(value).__module__.partition(".")[0] == "pandas"


def items_of(result: Any) -> list[Any]:
    """The rows of a table as dicts, or the items of a column, an array or a list."""
    if is_pandas(result):
        is_table = result.ndim == 2
        if is_table and any(result.index.names):  # the keys of a groupby
            result = result.reset_index()
        result = missing_as_none(result)
        return list(result.to_dict("records") if is_table else result)
    if table_kind(type(result)) == "polars.LazyFrame":
        result = result.collect()
    for method in ("to_pylist", "to_dicts", "to_list", "tolist"):
        if hasattr(result, method):
            return list(getattr(result, method)())
    if isinstance(result, (str, bytes, Mapping)) or not isinstance(result, Iterable):
        raise TypeError(
            f"the function passed to map_batches returned {result!r:.60}: return a list, an array or a table"
        )
    return list(result)


def array_rows(result: Any) -> list[Any]:
    """Each row is a copy. A view would keep the whole batch in memory, and change if the function reuses its buffer."""
    if not hasattr(result, "__array__"):
        return items_of(result)
    numpy = import_module("numpy")
    array = result if numpy.ma.is_masked(result) else numpy.asarray(result)  # which would reveal the masked values
    return [row.copy() for row in array] if array.ndim > 1 else list(array)


@dataclass
class Batches:
    """What the function of `map_batches` is given: a table of this `kind`, or else a list. Rows that it returns become
    instances of `of`.
    """

    kind: str
    fields: tuple[str, ...]
    of: type | None
    has_notified = False

    def argument(self, elements: list[Any]) -> Any:
        if self.kind in COLUMNS:
            library = self.kind.partition(".")[0]
            make = getattr(import_module(library), COLUMNS[self.kind])
            return make(elements, strict=False) if library == "polars" else make(elements)
        return table_of(self.kind, elements, self.fields) if self.kind else elements

    def results(self, result: Any, given: int, notify: Callable[[str], None]) -> tuple[list[Any], Sequence[int] | None]:
        """The elements that the function has returned, and the position of the input of each, if that is known."""
        if table_kind(self.of) == "numpy.ndarray":
            elements = array_rows(result)
        else:
            elements = items_of(result)
            self._notify_of_nested_lists(result, notify)
            if self.of is not None:
                elements = [self._instance(self.of, one) if isinstance(one, dict) else one for one in elements]
        if is_pandas(result):
            index = result.index.tolist()
            if any(result.index.names) or not set(index) <= set(range(given)):
                return elements, None
            if index != list(range(len(index))):  # that one may be a new index
                return elements, index
        return elements, range(given) if len(elements) == given else None

    def _notify_of_nested_lists(self, result: Any, notify: Callable[[str], None]) -> None:
        if getattr(result, "ndim", 0) >= 3 and not self.has_notified:
            self.has_notified = True
            notify(
                f"map_batches turns a result of shape {tuple(result.shape)} into nested lists, which is slow and loses "
                "its dtype. Pass of=numpy.ndarray to keep its rows as arrays, or return result.tolist()"
            )

    def _instance(self, of: type, row: dict[str, Any]) -> Any:
        return of(**row | {name: restored(row[name], kind) for name, kind in self._changed.items() if name in row})

    @cached_property
    def _changed(self) -> dict[str, Any]:
        """The fields of `of` whose types a table may have changed."""
        try:
            types = Fields(of=self.of).types if self.kind else {}
        except UsageError:  # a class without annotations
            return {}
        types = {name: get_args(kind)[0] if get_args(kind)[1:] == (NoneType,) else kind for name, kind in types.items()}
        return {name: kind for name, kind in types.items() if kind is int or isinstance(kind, EnumType)}
