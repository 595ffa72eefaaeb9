"""What a spout and a bolt need alike when Storm runs them: calls, emits and errors over multilang."""

from __future__ import annotations

import asyncio
import base64
import inspect
import traceback
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from rainband import EmitRefused, TopologyContext
from rainband.formats import json_value
from rainband.messaging.codec.values import decode_rows, encode_rows
from rainband.storm.resources import storm
from rainband.topology.rows.dict_rows import order_by_fields, refuse_dict

PACKED = "\x1brainband:"


def report(error: BaseException) -> None:
    storm.reportError("".join(traceback.format_exception(error)))


class Host:
    """Runs one task, one call at a time. With `exact`, values that JSON would change travel as packed text."""

    def __init__(self, component: Any, context: TopologyContext, exact: bool) -> None:
        self.component = component
        self.context = context
        self.exact = exact
        self.pickle_types = frozenset(context.config["topology.pickle.types"])
        self.coroutines = asyncio.Runner()

    def bind(self, **methods: Callable[..., object]) -> None:
        for name, method in methods.items():
            object.__setattr__(self.component, name, method)

    def call(self, callback: str, *arguments: object) -> None:
        if inspect.iscoroutine(result := getattr(self.component, callback)(*arguments)):
            self.coroutines.run(result)

    def send(self, values: Sequence[object], stream: str, **subject: object) -> Sequence[int]:
        """Storm ends the worker after a wrong emit, so it is checked here. Task ids would cost a round trip."""
        fields = self.context.fields(stream=stream)
        values = order_by_fields(values, fields)
        if isinstance(values, Mapping):
            raise refuse_dict(values, fields, self.context.component, stream)
        if isinstance(values, (str, bytes)) or len(values) != len(fields):
            raise EmitRefused(f"'{self.context.component}' emitted {values!r:.80}, but the fields are {list(fields)}")
        storm.send("emit", tuple=[*map(self.packed, values)], stream=stream, need_task_ids=False, **subject)
        return ()

    def packed(self, value: Any) -> object:
        kind = type(value)
        if value is None or (kind in (int, bool) and abs(value) < 2**63):
            return value
        if kind is str and not value.startswith(PACKED):
            return value
        if not self.exact:
            return json_value(value)
        return PACKED + base64.b64encode(encode_rows([(value,)], self.pickle_types)).decode()

    def unpacked(self, value: object) -> object:
        if self.exact and isinstance(value, str) and value.startswith(PACKED):
            return decode_rows(base64.b64decode(value.removeprefix(PACKED)), self.pickle_types)[0][0]
        return value
