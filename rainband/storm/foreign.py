"""The task of a component that was written for Storm. It knows tuples by their ids, and answers when it likes."""

from __future__ import annotations

import json
import logging
from collections import Counter, deque
from collections.abc import Mapping, Sequence
from itertools import takewhile
from typing import Any, override

from rainband import EmitRefused, FailTuple, Mailbox, MailboxBolt, Spout, TopologyContext, Tuple, ValueRefused
from rainband.core.clock import SystemClock
from rainband.storm.values import frozen
from rainband.topology.traits.spout_abilities import AdapterAbility, DrivenAbility

TICK_ID = "-2"
LOG_LEVELS = {0: logging.DEBUG, 1: logging.DEBUG, 2: logging.INFO, 3: logging.WARNING, 4: logging.ERROR}
FORGET_EVERY = 4096  # tuples
COMMANDS_MAX = 500_000
now = SystemClock().now


def count_metric(context: TopologyContext, name: object, amount: object) -> None:
    """In Storm, a Java class says what a metric means. Its only one for multilang that needs no code counts."""
    if amount is None or (isinstance(amount, (int, float)) and amount >= 0):
        context.counter(str(name)).inc(1 if amount is None else amount)


def unread_widths(context: TopologyContext) -> dict[str, int]:
    """The number of fields of each stream that no bolt subscribes to."""
    components = context.plan.components
    read = {one.stream for bolt in components.values() for one in bolt.inputs if one.component == context.component}
    return {name: len(one.fields) for name, one in components[context.component].streams.items() if name not in read}


def fitted(values: Sequence[object], width: int | None) -> Sequence[object]:
    """Storm counts values only when it delivers them, so projects may emit any number on a stream that nobody reads."""
    if width is None or not isinstance(values, list | tuple) or len(values) == width:
        return values
    return [*values, *[None] * width][:width]


class ForeignBolt(MailboxBolt, AdapterAbility, DrivenAbility):
    """`held` has the tuples that were passed on and are neither acked nor failed, by id, oldest first."""

    mailbox: Mailbox

    def prepare(self, context: TopologyContext) -> None:
        self.held: dict[str, Tuple] = {}
        self.widths = unread_widths(context)
        self.refused: deque[str] = deque(maxlen=FORGET_EVERY)  # failed for an emit, which the bolt does not know
        self.last_id = self.old_id = self.forgotten_id = 0
        times_out = context.config["topology.enable.message.timeouts"]
        self.keep_s = 2 * context.config["topology.message.timeout.secs"] if times_out else float("inf")
        self.forget_at = now() + self.keep_s

    @override
    def _describe_real_time(self, settings: Mapping[str, object]) -> str:
        has_ticks = settings.get("topology.tick.tuple.freq.secs")
        return "it handles ticks in its own thread or process, which a step cannot wait for" if has_ticks else ""

    def hold(self, tup: Tuple) -> str:
        self.last_id = number = self.last_id + 1
        tup_id = str(number)
        self.held[tup_id] = tup
        if not number % FORGET_EVERY and now() >= self.forget_at:
            # A bolt that never acks would fill the memory. The trees of these tuples have timed out long ago.
            self.take_held(self.old_id)
            self.forgotten_id, self.old_id, self.forget_at = self.old_id, number, now() + self.keep_s
        return tup_id

    def take_held(self, last_id: int) -> list[Tuple]:
        return [self.held.pop(key) for key in list(takewhile(lambda key: int(key) <= last_id, self.held))]

    def fail_held(self, last_id: int, reason: str) -> None:
        for tup in self.take_held(last_id):
            self.reject(tup, FailTuple(reason))

    def ack_id(self, tup_id: str) -> None:
        if (tup := self.held.pop(tup_id, None)) is not None:
            self.ack(tup)

    def fail_id(self, tup_id: str) -> None:
        if (tup := self.held.pop(tup_id, None)) is not None:
            self.fail(tup)

    def send(self, values: Sequence[object], stream: str, ids: Sequence[str], task: int | None) -> Sequence[int]:
        """Emit a tuple and return the receiving tasks. If the emit is rejected, the anchors are failed."""
        values = fitted(values, self.widths.get(stream))
        try:
            anchors = self.held.get(ids[0]) if len(ids) == 1 else None
            found = self.anchors_of(ids) if anchors is None else anchors
            if task is not None:
                return self.emit_direct(task, values, anchors=found, stream=stream)
            try:
                return self.emit(values, anchors=found, stream=stream)
            except ValueRefused:
                return self.emit(frozen(values), anchors=found, stream=stream)
        except (EmitRefused, ValueRefused) as error:
            if not any(tup_id in self.refused for tup_id in ids):
                self.mailbox.context.report_error(error)
            for tup_id in self.held.keys() & ids:
                self.refused.append(tup_id)
                self.reject(self.held.pop(tup_id), FailTuple(str(error)))
            return ()

    def anchors_of(self, ids: Sequence[str]) -> list[Tuple]:
        for tup_id in ids:
            if tup_id not in self.held and not (tup_id.lstrip("-").isdecimal() and int(tup_id) <= self.forgotten_id):
                what = f"'{self.mailbox.context.component}' anchored to a tuple that is unknown, acked or failed"
                raise EmitRefused(what, "Emit before you ack")
        return [self.held[tup_id] for tup_id in ids if tup_id in self.held]


class ForeignSpout(Spout, AdapterAbility):
    """`pending` counts the message ids since the component's last start. It hears of no others, as in Storm."""

    mailbox: Mailbox

    def open(self, context: TopologyContext) -> None:
        self.pending: Counter[object] = Counter()
        self.commands: deque[tuple[str, tuple[object, ...]]] = deque()
        self.is_active = self.is_deaf = False
        self.has_emitted = False
        self.widths = unread_widths(context)

    def tell(self, command: str, *tup_id: object) -> None:
        """Pass on activate, deactivate, ack or fail."""
        raise NotImplementedError

    def activate(self) -> None:
        if not self.is_active:  # each generation of a topology with state says so again
            self.is_active = True
            self.tell("activate")

    def deactivate(self) -> None:
        self.is_active = False
        self.tell("deactivate")

    def ack(self, message_id: Any) -> None:
        self.settle("ack", message_id)

    def fail(self, message_id: Any) -> None:
        self.settle("fail", message_id)

    def settle(self, command: str, message_id: Any) -> None:
        if count := self.pending.pop(message_id, 0):
            if count > 1:
                self.pending[message_id] = count - 1
            if len(self.commands) < COMMANDS_MAX:
                self.tell(command, json.loads(message_id) if isinstance(message_id, bytes) else message_id)
            elif not self.is_deaf:
                self.is_deaf = True
                what = f"{COMMANDS_MAX:,} acks and fails are waiting for a spout call to return, so more are dropped"
                self.mailbox.context.report_error(EmitRefused(what, "Emit a few rows in each call, and return"))

    def start_over(self) -> None:
        self.pending.clear()
        self.commands = deque([("activate", ())] if self.is_active else [])

    def send(self, values: Sequence[object], stream: str, tup_id: object, task: int | None) -> Sequence[int]:
        """Emit a tuple and return the receiving tasks."""
        values = fitted(values, self.widths.get(stream))
        message_id = json.dumps(tup_id).encode() if isinstance(tup_id, (list, dict)) else tup_id
        try:
            if task is not None:
                tasks = self.emit_direct(task, values, message_id=message_id, stream=stream)
            else:
                try:
                    tasks = self.emit(values, message_id=message_id, stream=stream)
                except ValueRefused:
                    tasks = self.emit(frozen(values), message_id=message_id, stream=stream)
        except (EmitRefused, ValueRefused) as error:
            self.mailbox.context.report_error(error)
            return ()
        self.has_emitted = True
        if message_id is not None:
            self.pending[message_id] += 1
        return tasks
