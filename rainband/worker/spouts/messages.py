"""Carries the broadcasts among the tasks of one spout (`Feed.tell`), also between workers.

Nothing is stored or confirmed. Broadcasts are repeated, so a task that restarts or moves soon has all of them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

import msgspec

from rainband.errors import WireError
from rainband.messaging.links.frames import CONTROL
from rainband.worker.spouts.local_spout import LocalSpout

BROADCAST = b"news"  # begins its messages among those of the kind CONTROL
SEND_S, REPEAT_S = 0.1, 1.0


class FeedBroadcasts:
    """`sent` has the last broadcast of each task here, and when it was sent."""

    def __init__(
        self,
        spouts: Mapping[int, LocalSpout],
        send: Callable[[str, int, bytes], None],
        save_positions: Callable[[Iterable[LocalSpout]], None],
    ) -> None:
        self.spouts = spouts
        self.send = send
        self.save_positions = save_positions
        self.sent: dict[int, tuple[Mapping[str, Any], float]] = {}

    def step(self, now: float, address_of: Mapping[int, str]) -> None:
        for task, spout in self.spouts.items():
            if spout.feed is None or not (values := spout.feed.broadcast):
                continue
            last, sent_at = self.sent.get(task, (None, -REPEAT_S))
            if now < sent_at + (REPEAT_S if values == last else SEND_S):
                continue
            # Without checkpoints, a task could otherwise restart from before the end that it has announced.
            self.save_positions([spout])
            self.sent[task] = values, now
            message = BROADCAST + msgspec.msgpack.encode((task, values))
            for address in sorted({address_of[other] for other in spout.context.tasks()} - {address_of[task]}):
                self.send(address, CONTROL, message)
            self.receive(message)

    def receive(self, message: bytes) -> None:
        try:
            task, values = msgspec.msgpack.decode(message[len(BROADCAST) :], type=tuple[int, dict[str, Any]])
        except msgspec.DecodeError as error:
            raise WireError(f"invalid broadcast from a spout: {error}") from None
        for spout in self.spouts.values():
            if spout.feed is not None and task in spout.context.tasks():
                spout.feed.receive_broadcast(task, values)
