"""`ShellBolt` and `ShellSpout`: components in any language, which speak Storm's multilang protocol."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from rainband import FailTuple, TopologyContext, Tuple
from rainband.storm.child import Child
from rainband.storm.command import Command
from rainband.storm.foreign import TICK_ID, ForeignBolt, ForeignSpout, now
from rainband.storm.protocol import Message
from rainband.storm.values import change_in

HEARTBEAT = {"id": "-1", "comp": "__system", "stream": "__heartbeat", "task": -1, "tuple": []}
HEARTBEAT_S = 1.0
QUIET_S = 0.01
CAREFUL_S = 60.0
DOUBT_S = 0.25


class ShellBolt(ForeignBolt):
    """A bolt that runs as a subprocess and speaks Storm's multilang protocol.

    Each task runs `command` in `cwd` (default: the project), with the extra environment variables `env`. `outputs`
    declares its streams. If the subprocess exits, violates the protocol or is unresponsive for
    topology.subprocess.timeout.secs, its pending tuples are failed and it is restarted. Its stderr is written to the
    log.
    """

    max_in_flight = 100
    _has_reported_change = False

    def __init__(
        self,
        command: Sequence[str],
        outputs: Any = (),
        *,
        env: Mapping[str, str] | None = None,
        cwd: str | Path | None = None,
    ) -> None:
        self.command = Command(command, env, cwd)
        self.outputs = outputs or self.outputs

    def prepare(self, context: TopologyContext) -> None:
        super().prepare(context)
        self.mailbox = context.mailbox()
        self.unsent: deque[Tuple] = deque()
        self.read_id = 0
        self.heartbeats: deque[int] = deque()  # for each that is unanswered, the id of the last tuple before it
        self.heartbeat_at = self.busy_at = now()
        self.careful_until = 0.0
        self.child = Child(self, self.__project__)
        self.child.thread.start()

    def execute(self, tup: Tuple) -> None:
        self.mailbox.count_unread(1)
        self.unsent.append(tup)
        self._send_tuples()

    def tick(self) -> None:
        if self.child.is_ready and len(self.child.queue) <= 2 * self.max_in_flight:
            seconds = self.mailbox.context.config["topology.tick.tuple.freq.secs"]
            values = [int(seconds) if seconds.is_integer() else seconds]
            self.child.send({"id": TICK_ID, "comp": "__system", "stream": "__tick", "task": -1, "tuple": values})

    def cleanup(self) -> None:
        self.child.stop()

    def awaited(self) -> str:
        return "a heartbeat" if self.heartbeats else ""

    def due_at(self) -> float:
        if not self.child.is_ready:
            return float("inf")
        # A bolt that keeps its tuples says nothing. Its answer to a heartbeat shows that it has read them.
        is_unsure = self.read_id < self.last_id and not self.heartbeats
        return min(self.heartbeat_at, self.busy_at + QUIET_S) if is_unsure else self.heartbeat_at

    def handle(self, message: Message) -> None:
        self.busy_at, tup_id = now(), str(message.id)
        if message.command == "emit":
            stream = message.stream or "default"
            tasks = self.send(message.values or [], stream, message.anchor_ids(), message.task or None)
            self.child.answer(message, tasks)
        elif message.command == "sync" or tup_id == HEARTBEAT["id"]:
            if self.heartbeats:
                self._has_read(self.heartbeats.popleft())
        elif tup_id in self.held:
            self.child.works = True
            self._has_read(int(tup_id))
            (self.ack_id if message.command == "ack" else self.fail_id)(tup_id)

    def proceed(self) -> None:
        self._send_tuples()
        if now() >= self.due_at():
            self.heartbeat_at = now() + HEARTBEAT_S
            self.heartbeats.append(self.last_id)
            self.child.send(HEARTBEAT)

    def child_ended(self, reason: str) -> None:
        self.fail_held(self.last_id, reason)
        self._has_read(self.last_id)
        self.heartbeats.clear()
        # If a tuple has killed it, the replay will do so again. That must not use up the retries of those behind it.
        self.careful_until = now() + CAREFUL_S
        while self.unsent and not self.child.is_ready:
            self.reject(self.unsent.popleft(), FailTuple(reason))
            self.mailbox.count_unread(-1)

    def _may_send(self) -> bool:
        # The sync that pystorm sends after an error looks like the answer to a heartbeat, so `read_id` may be ahead.
        has_room = self.child.is_ready and len(self.child.queue) <= self.max_in_flight
        return has_room and (self.read_id == self.last_id or now() >= self.careful_until)

    def _send_tuples(self) -> None:
        while self.unsent and self._may_send():
            tup, self.busy_at = self.unsent.popleft(), now()
            tup_id = self.hold(tup)
            message = {"id": tup_id, "comp": tup.component, "stream": tup.stream, "task": tup.task, "tuple": tup.values}
            try:
                self.child.send(message)
            except (TypeError, ValueError) as error:
                self.reject(self.held.pop(tup_id), ValueError(f"cannot be sent to {self.command} as JSON: {error}"))
            else:
                if not self._has_reported_change and change_in(tup.values):
                    self._report_change(tup)

    def _report_change(self, tup: Tuple) -> None:
        self._has_reported_change = True
        changes = [(field, change_in(value)) for field, value in zip(tup.fields, tup.values, strict=False)]
        listed = "; ".join(f"in the field '{field}', {change}" for field, change in changes if change)
        self.mailbox.context.report_notice(
            f"values from '{tup.component}' change when they are sent to {self.command} as JSON: {listed}. "
            "To choose their format, convert them in an earlier bolt"
        )

    def _has_read(self, tup_id: int) -> None:
        if tup_id > self.read_id:
            self.mailbox.count_unread(self.read_id - tup_id)
            self.read_id = tup_id


class ShellSpout(ForeignSpout):
    """A spout that runs as a subprocess and speaks Storm's multilang protocol.

    `command`, `outputs`, `env` and `cwd` work as in `ShellBolt`. The subprocess receives one command at a time, and
    must reply with `sync`.
    """

    _forwards_acks = True  # to code of the user, who must then choose topology.spout.ack
    _forwards_fails = True

    def __init__(
        self,
        command: Sequence[str],
        outputs: Any,
        *,
        env: Mapping[str, str] | None = None,
        cwd: str | Path | None = None,
    ) -> None:
        self.command = Command(command, env, cwd)
        self.outputs = outputs

    def open(self, context: TopologyContext) -> None:
        super().open(context)
        self.mailbox = context.mailbox()
        self.answered_at = float("inf")
        self.unanswered = ""
        self.child = Child(self, self.__project__)
        self.child.thread.start()

    def next_tuple(self) -> None:
        self.activate()  # a task that moves into a running worker is not told
        if not (self.unanswered or self.commands):
            self.tell("next")

    def close(self) -> None:
        self.child.stop()

    def tell(self, command: str, *tup_id: object) -> None:
        self.commands.append((command, tup_id))
        self.proceed()

    def awaited(self) -> str:
        return self.unanswered and f"the command '{self.unanswered}' with sync"

    def due_at(self) -> float:
        return self.answered_at

    def handle(self, message: Message) -> None:
        self.answered_at = float("inf")
        if message.command == "emit":
            tasks = self.send(message.values or [], message.stream or "default", message.id, message.task or None)
            self.child.answer(message, tasks)
        elif message.command == "sync":
            self.child.works |= self.unanswered == "ack"
            # pystorm sends a sync after each error, and another one if the call goes on.
            self.answered_at = now() + DOUBT_S if self.child.follows_error else 0.0

    def proceed(self) -> None:
        if now() >= self.answered_at:
            self.unanswered, self.answered_at = "", float("inf")
        if self.unanswered or not self.child.is_ready:
            return
        if not self.commands and self.has_emitted and self.mailbox.room():
            self.has_emitted = False
            self.commands.append(("next", ()))
        if self.commands:
            self.unanswered, tup_id = self.commands.popleft()
            self.child.send({"command": self.unanswered, **({"id": tup_id[0]} if tup_id else {})})

    def child_ended(self, reason: str) -> None:
        self.unanswered, self.answered_at = "", float("inf")
        self.start_over()
