"""A client that several threads share."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Any


class SharedClient:
    """Calls `connect` when a client is needed, and `disconnect` when that one is discarded."""

    def __init__(self, connect: Callable[[], Any], disconnect: Callable[[Any], object]) -> None:
        self.connect = connect
        self.disconnect = disconnect
        self.lock = threading.Lock()
        self.client: Any = None

    def get(self) -> Any:
        with self.lock:
            if self.client is None:
                self.client = self.connect()
            return self.client

    def discard(self, client: Any) -> None:
        """Drop a client that has failed, so that the next one reads its secret again. A newer client stays."""
        with self.lock:
            if client is None or client is not self.client:
                return
            self.client = None
        self.disconnect(client)

    def close(self) -> None:
        self.discard(self.client)
