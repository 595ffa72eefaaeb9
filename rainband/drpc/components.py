"""The spout that leads requests through their phases, and the bolts that keep something for each request."""

from __future__ import annotations

import copy
import re
from collections.abc import Mapping, Sequence
from typing import Any, override

import msgspec

from rainband import Bolt, FailTuple, Spout, TopologyContext, Tuple
from rainband.drpc.cancels import DROP, CancelledRequests
from rainband.drpc.link import ServerLinks
from rainband.errors import EmitRefused, UsageError
from rainband.state.copying.input_copies import InputCopier
from rainband.topology.traits.spout_abilities import RequestAbility

BEGIN, FINISH = "begin", "finish-"
REQUEST_ID = re.compile(r"\d+-[0-9a-f]{16}-\d+")


class BatchBolt:
    """A DRPC step that processes all of a request's tuples as one batch. Each task makes a deep copy per request.

    `id` is the request id, which must be the first value of every tuple that you emit. `outputs` and `blocking` work
    like the attributes of a Bolt.
    """

    outputs: Sequence[str] = ()
    blocking: bool = False
    id: str

    def prepare(self, context: TopologyContext) -> None:
        """Called once per request, before its first tuple."""

    def execute(self, tup: Tuple) -> None:
        """Process one tuple of the request."""
        raise NotImplementedError(f"{type(self).__name__} must define execute(self, tup)")

    def finish_batch(self) -> None:
        """Called after the request's last tuple, in every task that could have received one."""

    def emit(self, values: Sequence[object] | Mapping[str, object]) -> Sequence[int]:
        """Emit a tuple of `values` from `execute` or `finish_batch`, and return the receiving tasks."""
        raise EmitRefused(f"{type(self).__name__} is not running", "Add it to a LinearDRPCTopologyBuilder")


class RequestSpout(Spout, RequestAbility):
    """`finishes` are the streams that end each batch bolt, in order."""

    def __init__(self, function: str, finishes: Sequence[str]) -> None:
        self.function = function
        self.phases = (BEGIN, "default", *finishes)
        self.outputs = {"default": ("id", "args"), **dict.fromkeys((BEGIN, DROP, *finishes), ("id",))}

    def open(self, context: TopologyContext) -> None:
        if context.config["topology.acker.executors"] == 0:
            raise UsageError("DRPC needs acks to know when a request is complete", "Remove topology.acker.executors")
        self.fix = f"See: rainband errors {context.topology}"
        mailbox = context.mailbox()

        def begin(request_id: str, args: str) -> None:
            mailbox.emit([request_id], stream=BEGIN, message_id=(request_id, args, 0))

        self.cancelled = self._watch_cancels(context)
        self.servers = ServerLinks(context, self.function, begin)

    @override
    def _name_function(self) -> str:
        return self.function

    @override
    def _watch_cancels(self, context: TopologyContext) -> CancelledRequests:
        return CancelledRequests(context, self.function)

    def next_tuple(self) -> None:
        """Requests come through the mailbox."""

    def ack(self, message_id: tuple[str, str, int]) -> None:
        request_id, args, phase = message_id
        if request_id in self.cancelled:
            self.emit([request_id], stream=DROP, message_id=None)
        elif phase + 1 < len(self.phases):
            stream = self.phases[phase + 1]
            values = [request_id, args] if stream == "default" else [request_id]
            self.emit(values, stream=stream, message_id=(request_id, "", phase + 1))

    def fail(self, message_id: tuple[str, str, int]) -> None:
        self.emit([message_id[0]], stream=DROP, message_id=None)
        self.servers.report("failed", message_id[0], self.fix)

    def close(self) -> None:
        self.servers.close()
        self.cancelled.close()


class PerRequest(Bolt):
    """Keeps a batch for each request. If its spout has died, nobody ends a request, so the second tick forgets it."""

    def prepare(self, context: TopologyContext) -> None:
        self.context = context
        self.batches: dict[str, Any] = {}
        self.old: set[str] = set()

    def execute(self, tup: Tuple) -> None:
        request_id = tup[0]
        if tup.stream == BEGIN:
            self.batches[request_id] = self.begin(request_id)
        elif tup.stream == DROP:
            self.batches.pop(request_id, None)
        elif request_id not in self.batches:
            if REQUEST_ID.fullmatch(str(request_id)):
                raise FailTuple("this task has not seen the whole request")
            what = f"'{tup.component}' emitted {request_id!r:.40} as its first value, which is not a request's id"
            raise UsageError(what, "Emit tup[0], or self.id in a BatchBolt, first")
        elif tup.stream == "default":
            self.add(self.batches[request_id], tup)
        else:
            self.end(request_id, self.batches.pop(request_id))

    def tick(self) -> None:
        self.batches = {key: batch for key, batch in self.batches.items() if key not in self.old}
        self.old = set(self.batches)

    def begin(self, request_id: str) -> Any:
        raise NotImplementedError

    def add(self, batch: Any, tup: Tuple) -> None:
        raise NotImplementedError

    def end(self, request_id: str, batch: Any) -> None:
        raise NotImplementedError


class RunBatches(PerRequest):
    def __init__(self, bolt: BatchBolt) -> None:
        self.bolt = bolt
        self.outputs = bolt.outputs
        self.blocking = bolt.blocking

    def begin(self, request_id: str) -> BatchBolt:
        batch = copy.deepcopy(self.bolt)
        vars(batch).update(id=request_id, emit=self.emit)
        batch.prepare(self.context)
        return batch

    def add(self, batch: BatchBolt, tup: Tuple) -> None:
        batch.execute(InputCopier(self.context).copy(tup))

    def end(self, request_id: str, batch: BatchBolt) -> None:
        batch.finish_batch()


class ReturnResult(PerRequest):
    """Sends a result only when all steps before it are complete."""

    def prepare(self, context: TopologyContext) -> None:
        super().prepare(context)
        self.servers = ServerLinks(context)

    def begin(self, request_id: str) -> list[str]:
        return []

    def add(self, batch: list[str], tup: Tuple) -> None:
        batch.append(tup[1] if isinstance(tup[1], str) else msgspec.json.encode(tup[1]).decode())

    def end(self, request_id: str, batch: list[str]) -> None:
        if len(batch) == 1:
            kind, text = "result", batch[0]
        else:
            kind, text = "error", f"the last bolt emitted {len(batch)} results. It must emit one for each request"
        if not self.servers.report(kind, request_id, text):
            raise FailTuple("the DRPC server cannot be reached")

    def cleanup(self) -> None:
        self.servers.close()
