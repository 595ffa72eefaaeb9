"""Runs a sink that may put off emptying its table until its first rows show that it can write them."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from rainband.runtime.checkpoints.files import SINK, encode_record
from rainband.runtime.checkpoints.snapshot import Restoring, Snapshot
from rainband.topology.components import Sink
from rainband.topology.traits.abilities import SinkAbility, ability
from rainband.worker.bolts.sinks.processor import EMPTYING, WRITE, SinkProcessor, SinkSetup
from rainband.worker.bolts.stateful.transaction import Transaction
from rainband.worker.offloop.call import OffLoopCall


class EmptyingSinkProcessor(SinkProcessor):
    """Saves in checkpoints that the table is still to be emptied, and tells the sink if the input ends without rows.

    All tasks know the emptying by one name, so that the sink can do it exactly once.
    """

    def __init__(self, transaction: Transaction, sink: Sink, setup: SinkSetup) -> None:
        SinkProcessor.__init__(self, transaction, sink, setup)
        self.sink: SinkAbility = ability(sink, SinkAbility)
        self.sink._emptying_name = setup.writer.rpartition("-")[0] + EMPTYING
        self.empty_at_end: Callable[[], Any] = self.sink._empty_at_end
        self.is_ending = False

    def wrap_callbacks(self, wrapper: Callable[..., object]) -> None:
        SinkProcessor.wrap_callbacks(self, wrapper)
        self.empty_at_end = partial(wrapper, self.empty_at_end)

    def restore(self, part: str, rows: list[Any], restoring: Restoring) -> None:
        SinkProcessor.restore(self, part, rows, restoring)
        if part == SINK:
            for _, name, _ in rows:
                if name.endswith(EMPTYING):
                    self.sink._emptying_name = name
                    self.sink._is_emptying_due = True

    def take_snapshot(self, snapshot: Snapshot) -> None:
        SinkProcessor.take_snapshot(self, snapshot)
        if self.sink._is_emptying_due:
            row: tuple[int, str, list[Any]] = snapshot.number, self.sink._emptying_name, []
            snapshot.records.append(encode_record((self.task.task, SINK, [row])))

    @property
    def waits_for_end(self) -> bool:
        return self.sink._is_emptying_due and self.unwritten == 0 and not self.is_ending

    @property
    def is_complete(self) -> bool:
        return self.unwritten == 0 and not self.is_ending

    def end(self, instance: Any) -> None:
        self.is_ending = True
        self.write_next()

    def next_call_at(self) -> float:
        return self.again_at if self.is_ending else SinkProcessor.next_call_at(self)

    def next_call(self) -> OffLoopCall:
        if self.is_ending:
            return OffLoopCall(self, self.empty_at_end, self.emitter.component, "empty_at_end")
        return SinkProcessor.next_call(self)

    def settle(self, call: OffLoopCall) -> None:
        if call.callback == WRITE:
            SinkProcessor.settle(self, call)
        elif call.error is None:
            self.failures = 0
            self.is_ending = False
        else:
            self.wait(call.error)
