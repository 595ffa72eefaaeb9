"""`topology.debug`: logs what tasks emit and execute, by wrapping their callables when they are bound."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from functools import wraps
from typing import Any

from rainband.core.logs.lines import about
from rainband.topology.rows.dict_rows import order_by_fields
from rainband.worker.flow.outputs import OutputStream
from rainband.worker.reporting.mask import Mask
from rainband.worker.tasks.instruments import Instruments

logger = logging.getLogger("rainband.worker")
EMITTED = "component %s, task %d emitted on stream %s: %.2000r"
EXECUTES = "component %s, task %d is executing a tuple from %s, stream %s: %.2000r"


def observed(emit: Callable[..., Any], name: str, tell: Callable[[str, Any], object]) -> Callable[..., Any]:
    """Wrap the emit method `name` (`emit`, `emit_many` or `emit_direct`) so that it calls tell(stream, row) for each
    row.
    """

    @wraps(emit)
    def emit_one(*arguments: Any, **given: Any) -> Any:
        result = emit(*arguments, **given)
        tell(given.get("stream", "default"), given["values"] if "values" in given else arguments[-1])
        return result

    @wraps(emit)
    def emit_many(rows: Any, **given: Any) -> Any:
        listed = rows if isinstance(rows, Sequence) else list(rows)
        result = emit(listed, **given)
        for values in listed:
            tell(given.get("stream", "default"), values)
        return result

    return emit_many if name == "emit_many" else emit_one


class TupleLog:
    """Logs each row after it was emitted, and each tuple before it is executed."""

    def __init__(self, beyond: Instruments | None, mask: Mask, outputs: Mapping[str, OutputStream]) -> None:
        """`beyond` are the instruments of a test kit, which are called as well."""
        self.beyond = beyond
        self.mask = mask
        self.outputs = outputs

    def shown(self, fields: Sequence[str], values: Sequence[Any], stream: str) -> Sequence[Any]:
        return tuple(self.mask.row(fields, values, stream, []).values()) if self.mask.names else values

    def sees_plain_rows(self) -> bool:
        return True

    def wrap_emit(self, component: str, task: int, emit: Callable[..., Any]) -> Callable[..., Any]:
        """Wrap `emit`, `emit_many` or `emit_direct` so that it logs each row."""
        inner = emit if self.beyond is None else self.beyond.wrap_emit(component, task, emit)

        def tell(stream: str, row: Sequence[Any]) -> None:
            fields = self.outputs[stream].source.fields
            values = self.shown(fields, order_by_fields(row, fields), stream)
            logger.info(EMITTED, component, task, stream, values, extra=about(component, task))

        return observed(inner, emit.__name__, tell)

    def wrap_execute(self, component: str, task: int, execute: Callable[..., Any]) -> Callable[..., Any]:
        """Wrap `execute` or `execute_batch` so that it logs each tuple."""
        inner = execute if self.beyond is None else self.beyond.wrap_execute(component, task, execute)

        @wraps(execute)
        def executed(argument: Any) -> Any:
            for tup in argument if isinstance(argument, list) else [argument]:
                values = self.shown(tup.fields, tup.values, tup.stream)
                logger.info(EXECUTES, component, task, tup.component, tup.stream, values, extra=about(component, task))
            return inner(argument)

        return executed

    def settled(self, component: str, task: int, message_id: object, done: bool) -> None:
        if self.beyond is not None:
            self.beyond.settled(component, task, message_id, done)

    def added(self, local_task: Any) -> None:
        if self.beyond is not None:
            self.beyond.added(local_task)
