"""Knows up to which time Nimbus has read its requests, so that its own backlog never counts as a host's silence."""

from __future__ import annotations

REQUESTS_PER_PEER = 64  # that can wait ahead of a heartbeat: about one part for each worker
CLIENTS = 64


class RequestBacklog:
    """Every heartbeat that arrived before `read_until` has been read."""

    def __init__(self, now: float) -> None:
        self.read_until = now
        self._round_began = now
        self._read = 0

    def add_batch(self, requests: int, has_more: bool, supervisors: int, now: float) -> None:
        self._read += requests
        if not has_more:
            self.read_until, self._round_began, self._read = now, now, 0
        # An overloaded Nimbus never empties its queue, but must still find dead hosts. Its socket serves all peers in
        # turn, so after enough requests it has reached whatever was waiting when the round began.
        elif self._read >= REQUESTS_PER_PEER * (supervisors + CLIENTS):
            self.read_until, self._round_began, self._read = self._round_began, now, 0
