"""Sends rows that carry a whole `Tuple` as plain rows, so that its field names cross once per batch.

    (key, Packed(False, (values, fields, component, stream, time)))     the row of a stream, from a filter to a key_by
    (key, time, *values)                                                is packed at its emit, like the row of a source

The *template* of a batch is its first wrapper without the values, with its position in the row. The receiver wraps
each row again, so nothing else sees the flat form.
"""

from __future__ import annotations

from typing import Any, TypeVar

from mypy_extensions import i64

from rainband.errors import WireError
from rainband.messaging.codec.columns import wrappers
from rainband.messaging.codec.value_types import new_tuple

Kind = TypeVar("Kind", bound=type)


def wraps_tuples(kind: Kind) -> Kind:
    """Declare a named tuple whose first item is False where its second has the parts of a `Tuple`, as shown above."""
    wrappers.add(kind)
    return kind


class Template:
    """Describes rows whose value at `position` wraps a tuple with the same fields and origin as in `wrapper`."""

    def __init__(self, position: int, wrapper: Any) -> None:
        self.position: i64 = position
        self.kind = type(wrapper)
        parts: tuple[Any, ...] = wrapper[1]
        self.fields: tuple[object, ...] = parts[1]
        self.component = parts[2]
        self.stream = parts[3]
        self.width: i64 = len(self.fields)

    def has_plain_names(self) -> bool:
        """Whether encoding it cannot fail, and equal names have equal types."""
        return all(type(name) is str for name in (self.component, self.stream, *self.fields))

    def as_row(self) -> tuple[object, ...]:
        """The arguments from which the receiver makes an equal template."""
        return (int(self.position), self.wrap((), 0.0))

    def wrap(self, values: tuple[object, ...], time: object) -> object:
        return new_tuple(self.kind, (False, (values, self.fields, self.component, self.stream, time)))

    def flatten(self, row: tuple[Any, ...]) -> tuple[object, ...] | None:
        """The flat form of a row, or None if it does not match."""
        if type(row[self.position]) is not self.kind:
            return None
        wrapper: tuple[Any, ...] = row[self.position]
        if wrapper[0]:
            return None
        parts: tuple[Any, ...] = wrapper[1]
        values: tuple[object, ...] = parts[0]
        fields: object = parts[1]
        if len(values) != self.width or (fields is not self.fields and fields != self.fields):
            return None
        if parts[2] != self.component or parts[3] != self.stream:
            return None
        items = list(row)
        items[self.position] = parts[4]
        items.extend(values)
        return tuple(items)

    def restore(self, flat: tuple[object, ...]) -> tuple[object, ...]:
        """The row whose flat form this is."""
        end = len(flat) - self.width
        items = list(flat[:end])
        items[self.position] = self.wrap(flat[end:], flat[self.position])
        return tuple(items)


def template_of(row: tuple[Any, ...]) -> Template | None:
    """The template for rows like this one, if it wraps a tuple."""
    for position, value in enumerate(row):
        if type(value) in wrappers and not value[0]:
            template = Template(position, value)
            return template if template.has_plain_names() else None
    return None


def read_template(rows: list[tuple[Any, ...]], width: int) -> Template:
    """The template that a peer has sent for rows of this width. Raises WireError."""
    try:
        ((position, wrapper),) = rows
        if type(wrapper) in wrappers and 0 <= position < width:
            return Template(position, wrapper)
    except TypeError, ValueError, LookupError:
        pass
    raise WireError("bad tuples: their template is damaged")
