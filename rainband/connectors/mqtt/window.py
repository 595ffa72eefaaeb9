"""Finds out how many unacknowledged messages an MQTT broker sends. Pure.

A broker may send fewer than its client allows, and MQTT has no way to say so. The answer only decides when a checkpoint
starts, so a wrong one costs an early checkpoint.
"""

from __future__ import annotations

from math import inf

REFILL_S = 0.25  # messages that come so soon after an acknowledgement have waited for it


class Window:
    """The broker's presumed `size`, which holds until the broker sends more than that.

    At first it is the Receive Maximum that the broker has announced. That limits the other direction, but EMQX uses it
    for both. Later it is the `peak`, if the broker returns to it right after an acknowledgement.
    """

    def __init__(self, announced: int | None) -> None:
        self.size = announced
        self.unacked = 0
        self.peak = 0
        self.refills_until = -inf
        self.was_wrong = False  # since the last acknowledgement

    @property
    def is_full(self) -> bool:
        return self.unacked == self.size

    def note_message(self, now: float) -> None:
        self.unacked += 1
        if self.unacked > self.peak:
            self.peak = self.unacked
            if self.size is not None and self.peak > self.size:
                self.size = None
                self.was_wrong = True
        elif self.unacked == self.peak and now <= self.refills_until:
            self.size = self.peak

    def note_acks(self, count: int, now: float) -> None:
        """Record that `count` messages were acknowledged.

        After a wrong size, the peak is that of an early checkpoint, which any steady flow soon reaches again.
        """
        self.unacked -= count
        self.refills_until = -inf if self.was_wrong else now + REFILL_S
        self.was_wrong = False
