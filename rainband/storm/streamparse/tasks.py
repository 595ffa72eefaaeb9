"""The spout and the bolt that carry a streamparse class. Their methods with `_` are jobs of a `RunningComponent`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, override

from rainband import TopologyContext, Tuple
from rainband.storm.foreign import TICK_ID, ForeignBolt, ForeignSpout, now
from rainband.storm.handshake import storm_context
from rainband.storm.streamparse import components, modules
from rainband.storm.streamparse.running import RETRY_S, RunningComponent
from rainband.storm.values import SCALARS, through_json

MAILBOX_SIZE = 4096
TICKS_MAX = 100  # that wait for a busy thread
ROUND_ROWS = 256
ROUND_S = 0.005
new = tuple.__new__


class StreamparseBolt(ForeignBolt):
    """Passes its input on in batches, because each change of thread costs as much as dozens of tuples."""

    max_in_flight = 512

    def __init__(self, class_name: str, outputs: Any, inline: bool) -> None:
        self.named, self.outputs, self.inline = modules.NamedClass(class_name), outputs, inline

    def prepare(self, context: TopologyContext) -> None:
        super().prepare(context)
        self.mailbox = context.mailbox(MAILBOX_SIZE)
        self.types = modules.value_types(storm_context(context))
        self.ticks_sent = self.ticks_done = 0
        self.running = RunningComponent(self, self.named.kind, self.inline)

    @override
    def _describe_real_time(self, settings: Mapping[str, object]) -> str:
        if issubclass(self.named.kind, components.TicklessBatchingBolt):
            return "a TicklessBatchingBolt times its batches by the real clock"
        return "" if self.inline else super()._describe_real_time(settings)

    def execute_batch(self, tups: Sequence[Tuple]) -> None:
        batch, types, hold, kind = [], self.types, self.hold, components.Tuple
        for tup in tups:
            values, component, stream = tup.values, tup.component, tup.stream
            for value in values:
                if type(value) not in SCALARS:
                    values = through_json(values)  # each receiver gets its own lists and dicts
                    break
            batch.append(new(kind, (hold(tup), component, stream, tup.task, new(types[component, stream], values))))
        self.mailbox.count_unread(len(batch))
        self.running.submit(self._process, batch)

    def tick(self) -> None:
        if self.ticks_sent - self.ticks_done < TICKS_MAX:
            self.ticks_sent += 1
            seconds = self.mailbox.context.config["topology.tick.tuple.freq.secs"]
            values = (int(seconds) if seconds.is_integer() else seconds,)
            self.running.submit(self._tick, components.Tuple(TICK_ID, "__system", "__tick", -1, values), self.last_id)

    def cleanup(self) -> None:
        self.running.close()

    def _process(self, batch: list[components.Tuple]) -> None:
        self._take(batch)
        self.running.link.call(self.mailbox.count_unread, -len(batch))

    def _tick(self, tup: components.Tuple, last_id: int) -> None:
        self._take([tup], last_id)
        self.ticks_done += 1

    def _take(self, batch: list[components.Tuple], last_id: int = 0) -> None:
        running = self.running
        for tup in batch:
            if running.component is not None or running.revive():
                try:
                    running.component._storm_take(tup)
                    continue
                except (Exception, SystemExit) as error:
                    if running.survives(error):
                        continue
            reason = f"{self.named.name} raised an error and is restarting"
            running.link.call(self.fail_held, last_id or int(tup.id), reason)


class StreamparseSpout(ForeignSpout):
    """Works in rounds, one at a time: the commands that wait, then `next_tuple` for as many rows as there is room."""

    def __init__(self, class_name: str, outputs: Any, inline: bool) -> None:
        self.named, self.outputs, self.inline = modules.NamedClass(class_name), outputs, inline
        kind = self.named.kind
        self.unheard = [name for name in ("ack", "fail") if getattr(kind, name) is getattr(components.Spout, name)]
        self.__ignores_fail__ = "fail" in self.unheard
        self._forwards_acks = kind.ack not in (components.Spout.ack, components.ReliableSpout.ack)
        self._forwards_fails = "fail" not in self.unheard

    def open(self, context: TopologyContext) -> None:
        super().open(context)
        self.mailbox = context.mailbox()
        self.is_in_round = False
        self.running = RunningComponent(self, self.named.kind, self.inline)

    def next_tuple(self) -> None:
        self.activate()  # a task that moves into a running worker is not told
        if not self.is_in_round:
            self.begin_round()

    def close(self) -> None:
        self.running.close()

    def tell(self, command: str, *tup_id: object) -> None:
        if command not in self.unheard:
            self.commands.append((command, tup_id))
            if not self.is_in_round:
                self.is_in_round = True
                self.mailbox.call(self.begin_round)

    def begin_round(self) -> None:
        self.is_in_round = True
        self.running.submit(self._round, min(self.mailbox.room(), ROUND_ROWS))

    def end_round(self, has_more: bool) -> None:
        self.is_in_round = False
        if self.running.component is None:
            self.start_over()
        elif not self.inline and (self.commands or (has_more and self.mailbox.room())):
            self.begin_round()

    def _round(self, room: int) -> None:
        running, has_more = self.running, False
        if running.component is not None or running.revive():
            try:
                has_more = self._call(running.component, room)
            except (Exception, SystemExit) as error:
                if not running.survives(error):
                    running.retry_at = now() + RETRY_S
        running.link.call(self.end_round, has_more)

    def _call(self, spout: components.Spout, room: int) -> bool:
        """Returns whether the spout may have more rows at once."""
        link, until = self.running.link, now() + ROUND_S
        for _ in range(len(self.commands)):
            command, arguments = self.commands.popleft()
            link.emits = 0
            getattr(spout, command)(*arguments)
            room -= link.emits
        while room > 0 and self.is_active:
            link.emits = 0
            spout.next_tuple()
            if not link.emits:
                return False
            room = room - link.emits if now() < until else 0
        return True
