"""The steps that run in one bolt, as data that travels with the bolt."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from rainband.errors.kinds import Errors
from rainband.streams.graph.functions import fields_read_by
from rainband.streams.graph.steps import Address
from rainband.streams.running.aggregation.built_in import appended
from rainband.streams.running.combining import partials_of
from rainband.topology.traits.failure_hooks import Hook
from rainband.topology.traits.final_aggregates import FINAL


@dataclass
class Inlet:
    """How a tuple becomes an element: by calling `of` with its `fields`. Without fields its "value" is the element.

    `is_positional`: these are all fields, in the order of the parameters. If `of` is Tuple, the tuple is the element.
    """

    of: Any = None
    fields: tuple[str, ...] = ()
    is_positional: bool = False
    is_packed: bool = False
    converter: Any = None  # a ModelConverter, if the spout does not convert the values itself
    model: Any = None  # is rebuilt from each tuple that has a remainder, which needs none of the above
    has_other_fields: bool = False  # its tuples may have them: see `messaging/codec/other_fields.py`


@dataclass
class DirectSide:
    """A `spout` that a join reads without a `key_by` bolt. `stream` is "left" or "right"."""

    spout: str
    stream: str
    key_fields: tuple[str, ...]
    inlet: Inlet


@dataclass
class Outlet:
    """Emits elements on a stream, whole or as these `fields`. `convert` makes of a value one that can be sent.

    With an `aggregate`, an element that can be combined for it travels as its partial result, on a stream of its own.
    With `each_row`, only plain numbers do so, and they are not combined.
    With `splits_key`, each part of a key is a field. `notice` is reported once if an element with columns of its own is
    emitted whole. With a `key_width` of 0 or more, a keyed element is a row, followed by that many parts of its key.
    """

    stream: str
    fields: tuple[str, ...] = ()
    convert: Any = None
    aggregate: Any = None
    splits_key: bool = False
    notice: str = ""
    key_width: int = -1
    each_row: bool = False
    has_other_fields: bool = False  # a row carries those of its element that are not among `fields`


@dataclass
class Node:
    """A step, and all that takes its results. Without a function it passes elements on.

    `error_lists` are its `gives_up_on` and `waits_out`, unless those of its bolt apply. `after_failure` has the hooks
    for the errors of its function, and `timeout_s` is its `call_timeout_s`.
    """

    method: str
    label: str
    function: Any = None
    after: list[Node | Outlet] = field(default_factory=list)
    error_lists: tuple[Errors, Errors] | None = None
    after_failure: tuple[Hook, ...] = ()
    timeout_s: float | None = None


def list_streams(part: Node | Outlet) -> set[str]:
    """Return the streams on which a part of a program emits."""
    if isinstance(part, Outlet):
        return {part.stream, partials_of(part.stream)}
    return {stream for following in part.after for stream in list_streams(following)}


def find_repeated_streams(part: Node | Outlet) -> dict[str, str]:
    """Return the streams that give a step's results to its further readers, each with the stream of the first."""
    if isinstance(part, Outlet):
        return {}
    repeated: dict[str, str] = {}
    for following in part.after:
        repeated |= find_repeated_streams(following)
    if part.method == "branch":  # each element takes only one of its sides
        return repeated
    readers = [reader for reader in part.after if isinstance(reader, Outlet) or reader.method != FINAL]
    readers.sort(key=lambda reader: isinstance(reader, Node))  # an outlet gets all results, but a step may drop some
    for reader in readers[1:]:
        repeated |= dict.fromkeys(list_streams(reader), _find_first_stream(readers[0]))
    return repeated


def _find_first_stream(part: Node | Outlet) -> str:
    if isinstance(part, Outlet):
        return part.stream
    return _find_first_stream(part.after[0]) if part.after else ""


def list_functions(part: Node | Outlet) -> list[Any]:
    """Return the functions of a step and of all that follow it."""
    if isinstance(part, Outlet):
        return []
    later = [function for following in part.after for function in list_functions(following)]
    return later if part.function is None else [part.function, *later]


def may_modify(function: Any) -> bool:
    """Whether this is user code, which may modify its element."""
    return function is not None and function is not appended and not fields_read_by(function)


@dataclass
class Program:
    """`inlets` are in the order of the inputs of the `first` step. `functions` are all that the bolt calls."""

    inlets: dict[Address, Inlet]
    first: Node
    functions: list[Any]

    def list_filters_before_key(self) -> list[Any]:
        """Return the functions of its first steps, if those are filters that lead to a `key_by`."""
        filters: list[Any] = []
        node: Node | Outlet = self.first
        while isinstance(node, Node) and node.method == "filter" and len(node.after) == 1:
            filters.append(node.function)
            node = node.after[0]
        return filters if isinstance(node, Node) and node.method == "key_by" else []

    def only_passes_pairs_on(self) -> bool:
        """Whether the first step's results go only to the default stream, unchanged as two fields, or to `final()`."""
        match self.first:
            case Node(function=None, after=[Outlet(stream="default", fields=(_, _), convert=None, aggregate=None)]):
                return True
            case Node(function=None, after=[Node(method="final")]):
                return True
        return False
