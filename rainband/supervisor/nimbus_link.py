"""The connection to Nimbus, on its own thread, so that a slow or dead Nimbus never delays the slots.

The daemon passes one heartbeat at a time, and takes answers and pushes from a queue. If a leader is silent, it waits
only for a fraction of the lease, so that it can try another Nimbus before the lease is over.
"""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable
from dataclasses import dataclass

from rainband.errors import RainbandError, SupervisorReplaced
from rainband.messaging.rpc.calls import TIMEOUT_S, RpcClient
from rainband.messaging.zeromq.sockets import WakeUp
from rainband.records.checkpoints import PassPart
from rainband.records.heartbeats import HeartbeatReply, HeartbeatWanted, SupervisorHeartbeat
from rainband.records.states import PassStates

LISTEN_S = 5.0  # a push or the bell ends the wait
RETRY_S = 0.02
GOODBYE_S = 1.0
SHARE = 6.0


@dataclass(frozen=True, slots=True)
class HeartbeatAnswered:
    """Nimbus has answered the heartbeat."""

    reply: HeartbeatReply


@dataclass(frozen=True, slots=True)
class HeartbeatUnanswered:
    """No Nimbus accepted the heartbeat, for this `reason`. `replaced` says that another supervisor uses our id."""

    reason: str
    replaced: bool = False


@dataclass(frozen=True, slots=True)
class NimbusPush:
    """A request that Nimbus has pushed."""

    progress: HeartbeatWanted


NimbusEvent = HeartbeatAnswered | HeartbeatUnanswered | NimbusPush


def patience_s(lease_s: float) -> float:
    """How long to wait for the answer to a heartbeat, so that several seeds can be tried within the lease."""
    return min(TIMEOUT_S, lease_s / SHARE)


class NimbusLink:
    """`wake` is called on the link's thread when `take` has new events.

    `lease_s` is how long Nimbus considers a silent supervisor alive.
    """

    def __init__(self, client: RpcClient, wake: Callable[[], None], lease_s: float) -> None:
        self._client = client
        self._patience_s = patience_s(lease_s)
        self._wake = wake
        self._out: queue.SimpleQueue[SupervisorHeartbeat | PassStates | PassPart | None] = queue.SimpleQueue()
        self._bell = WakeUp()
        self._news: queue.SimpleQueue[NimbusEvent] = queue.SimpleQueue()
        self._thread = threading.Thread(target=self._run, name="uplink", daemon=True)
        self._thread.start()

    def report(self, heartbeat: SupervisorHeartbeat) -> None:
        """Send a heartbeat. Exactly one answer or failure follows. Send the next one only after taking it."""
        self._out.put(heartbeat)
        self._bell.ring()

    def pass_on(self, message: PassStates | PassPart) -> None:
        """Send an answer or a part of a worker. If it is lost, its client asks again, or a heartbeat repeats it."""
        self._out.put(message)
        self._bell.ring()

    def take(self) -> list[NimbusEvent]:
        """All events since the last call."""
        found: list[NimbusEvent] = []
        while not self._news.empty():
            found.append(self._news.get())
        return found

    def close(self, goodbye: SupervisorHeartbeat | None = None) -> None:
        """End the thread. If `goodbye` is given, first try for a short time to deliver it."""
        self._client.timeout_s = GOODBYE_S
        if goodbye is not None:
            self._out.put(goodbye)
        self._out.put(None)
        self._bell.ring()
        self._thread.join(2 * GOODBYE_S + self._client.timeout_s)
        self._client.close()
        if not self._thread.is_alive():
            self._bell.close()

    def _run(self) -> None:
        while True:
            try:
                message = self._out.get_nowait()
            except queue.Empty:
                self._listen()
                continue
            if message is None:
                return
            if isinstance(message, SupervisorHeartbeat):
                self._tell(self._call(message))
            else:
                self._client.tell(message)

    def _listen(self) -> None:
        try:
            for progress in self._client.events(LISTEN_S, self._bell):
                self._tell(NimbusPush(progress))
        except RainbandError:
            threading.Event().wait(RETRY_S)

    def _call(self, heartbeat: SupervisorHeartbeat) -> NimbusEvent:
        try:
            reply = self._client.call(heartbeat, min(self._patience_s, self._client.timeout_s))
        except RainbandError as error:
            return HeartbeatUnanswered(str(error), isinstance(error, SupervisorReplaced))
        if isinstance(reply, HeartbeatReply):
            return HeartbeatAnswered(reply)
        return HeartbeatUnanswered(f"Nimbus answered a heartbeat with {type(reply).__name__}")

    def _tell(self, news: NimbusEvent) -> None:
        self._news.put(news)
        self._wake()
