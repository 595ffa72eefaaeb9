"""A rainband bolt as a multilang child."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any

from rainband import EmitRefused, FailTuple, ManualBolt, Tuple
from rainband.core.clock import SystemClock
from rainband.storm.export.host import Host, report
from rainband.storm.resources import storm


class BoltHost(Host):
    """`ids` has Storm's id of each tuple that is neither acked nor failed."""

    closing_callback = "cleanup"

    def start(self) -> None:
        self.ids: dict[Tuple, str] = {}
        self.current: list[Tuple] = []
        self.call("prepare", self.context)
        self.bind(emit=self.emit, emit_many=self.emit_many)
        if isinstance(self.component, ManualBolt):
            self.bind(ack=partial(self.settle, "ack"), fail=partial(self.settle, "fail"), reset_timeout=lambda _: None)

    def handle(self, message: dict[str, Any]) -> None:
        source, stream = message.get("comp", ""), message["stream"]
        if stream == "__heartbeat":
            storm.sync()
        elif stream == "__tick":
            storm.send("ack", id=message["id"])
            if hasattr(self.component, "tick"):
                self.call("tick")
        else:
            values = [*map(self.unpacked, message["tuple"])]
            tup = Tuple.of(values, self.context.fields(source, stream), source, stream, SystemClock().wall())
            self.ids[tup] = message["id"]
            self.execute(tup)

    def execute(self, tup: Tuple) -> None:
        self.current = [tup]
        try:
            if hasattr(self.component, "execute_batch"):
                self.call("execute_batch", [tup])
            else:
                self.call("execute", tup)
            if not isinstance(self.component, ManualBolt):
                self.settle("ack", tup)
        except Exception as error:
            if not isinstance(error, FailTuple):
                report(error)
            self.settle("fail", tup)
        self.current = []

    def settle(self, command: str, tup: Tuple) -> None:
        if tup in self.ids:
            storm.send(command, id=self.ids.pop(tup))

    def emit(self, values: Sequence[object], *, anchors: Any = None, stream: str = "default") -> Sequence[int]:
        tups = self.current if anchors is None else [anchors] if isinstance(anchors, Tuple) else list(anchors)
        if not all(tup in self.ids for tup in tups):
            raise EmitRefused(f"'{self.context.component}' anchored to a tuple that has ended", "Emit before you ack")
        return self.send(values, stream, anchors=[self.ids[tup] for tup in tups])

    def emit_many(self, rows: Iterable[Sequence[object]], **options: Any) -> None:
        for values in rows:
            self.emit(values, **options)
