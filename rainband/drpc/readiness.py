"""Decides whether a load balancer should send calls to a server. Pure."""

from __future__ import annotations

READY_PATH = "/ready"
# A worker may look for a new pod at its old address for as long as DNS is cached, which is usually 30 s.
WORKERS_S = 40.0


class Readiness:
    """A server is ready once it can serve, and until it stops. It holds calls while workers restart, so it stays ready.

    It cannot know whether any job serves a function. So it is also ready if no worker has come within WORKERS_S.
    """

    def __init__(self, now: float) -> None:
        self._ready_at = now + WORKERS_S
        self.is_stopping = False

    def find_obstacle(self, can_serve: bool, now: float) -> str:
        """Return why it is not ready, or ''."""
        if self.is_stopping:
            return "stopping"
        if can_serve:
            self._ready_at = min(self._ready_at, now)
        return "waiting for workers" if now < self._ready_at else ""
