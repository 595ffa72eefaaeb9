"""Adapts an `event_time` that is a function of the row to the form that the engine calls: (values, stream)."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from operator import attrgetter, itemgetter
from typing import Any

from rainband.core.hints import read_signature
from rainband.errors import ValueRefused, describe_error
from rainband.models import ModelRow
from rainband.topology.event_times import EventTime
from rainband.topology.streams import DEFAULT
from rainband.topology.traits.attachments import find_element_maker
from rainband.topology.tuples import Tuple, restored_tuple

ANY_FIELD = EventTime("FIELD")
RETURN_A_TIME = "Return seconds since 1970, or a datetime or ISO 8601 text with a time zone"


def accepts(function: Any, count: int) -> bool:
    """Whether `function` can be called with `count` arguments. One without a signature takes one."""
    if isinstance(function, attrgetter | itemgetter):
        return count == 1
    try:
        read_signature(function).bind(*range(count))
    except TypeError:
        return False
    except ValueError:
        return count == 1
    return True


def takes_row(event_time: object) -> bool:
    """Whether it is a function of the row. One that can take two arguments gets (values, stream), as it always has."""
    return callable(event_time) and not accepts(event_time, 2)


class RowTime:
    """Calls the function of a spout with a Tuple, or with the element that a stream or its model makes of it."""

    def __init__(self, spout: Any, component: str, streams: Mapping[str, Any]) -> None:
        self.function: Callable[[Any], object] = spout.event_time
        self.element_of = find_element_maker(spout)
        dated = [DEFAULT] if DEFAULT in streams else streams
        self.examples = {name: Tuple.of((), streams[name].fields, component, name) for name in dated}

    def __call__(self, values: Sequence[object], stream: str) -> float | None:
        if stream not in self.examples:
            return None
        row = self.examples[stream]._with_values(tuple(values), 0.0)
        if type(values) is ModelRow:
            row = restored_tuple((*values, values.remainder, 0.0), (*row._source.names, None, True))
        try:
            time = self.function(row if self.element_of is None else self.element_of(row))
        except Exception as error:
            raise ValueRefused(f"the event_time function raised {describe_error(error)}") from error
        try:
            return None if time is None else ANY_FIELD.seconds(time)
        except ValueRefused as error:
            raise ValueRefused(error.message, RETURN_A_TIME) from None


def event_time_of(spout: Any, component: str, streams: Mapping[str, Any]) -> Any:
    """The `event_time` of a spout with these `streams`, as the engine uses it."""
    event_time = getattr(spout, "event_time", None)
    return RowTime(spout, component, streams) if takes_row(event_time) else event_time
