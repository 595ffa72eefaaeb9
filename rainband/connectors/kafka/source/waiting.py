"""Waits for the next message on a thread, because confluent_kafka offers no file descriptor to wait for."""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable
from typing import Any

POLL_S = 0.2  # a poll cannot be interrupted, so `stop` may take this long


class Waiter:
    """From `begin` until a message arrives or `stop` returns, only its thread uses the consumer.

    That keeps the messages in order, and the library lets only one thread in anyway. `arrived` has the message that
    ended the wait, or the error that a callback raised.
    """

    def __init__(self, consumer: Any, wake: Callable[[], None]) -> None:
        self.consumer = consumer
        self.wake = wake
        self.arrived: Any = None
        self.is_waiting = False
        self._errand: Callable[[], None] | None = None
        self._is_polling = threading.Lock()
        self._orders: queue.SimpleQueue[bool] = queue.SimpleQueue()
        self._thread: threading.Thread | None = None

    def begin(self) -> None:
        """Have `wake` called when there is something to `take`."""
        if self.is_waiting:  # first, because the thread sets `arrived` before it clears this
            return
        if self.arrived is not None:
            self.wake()
            return
        if self._thread is None:
            self._thread = threading.Thread(target=self._run, name="rainband-kafka-wait", daemon=True)
            self._thread.start()
        self.is_waiting = True
        self._orders.put(True)

    def take(self, limit: int) -> list[Any]:
        """The messages that have arrived, without waiting."""
        if self.is_waiting:
            return []
        if isinstance(first := self.arrived, Exception):
            self.arrived = None
            raise first
        messages: list[Any] = self.consumer.consume(limit, 0)
        self.arrived = None
        return messages if first is None else [first, *messages]

    def call_soon(self, function: Callable[[], None]) -> None:
        """Call a function that uses the consumer: at once, or between two polls unless the wait ends before."""
        if self.is_waiting:
            self._errand = function
        else:
            function()

    def stop(self) -> None:
        """Give the consumer back to the caller's thread."""
        self.is_waiting = False
        with self._is_polling:
            pass

    def forget(self, topic: str, number: int) -> None:
        """Stop, and drop a message of a partition that is no longer fetched."""
        self.stop()
        message = self.arrived
        if hasattr(message, "topic") and (message.topic(), message.partition()) == (topic, number):
            self.arrived = None

    def close(self) -> None:
        self.stop()
        self._orders.put(False)

    def _run(self) -> None:
        while self._orders.get():
            while self._poll():
                pass

    def _poll(self) -> bool:
        """Returns whether to poll again."""
        with self._is_polling:
            if not self.is_waiting:
                return False
            try:
                if (errand := self._errand) is not None:
                    self._errand = None
                    errand()
                arrived = self.consumer.poll(POLL_S)
            except Exception as error:
                arrived = error
            if arrived is None:
                return True
            self.arrived, self.is_waiting = arrived, False
        self.wake()
        return False
