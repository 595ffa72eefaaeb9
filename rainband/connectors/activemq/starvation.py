"""Notices that an exclusive queue of ActiveMQ Classic withholds the messages without a group.

Such a queue serves only its first subscription, and nothing tells a client so. A browser still sees those messages.
"""

from __future__ import annotations

from math import inf

FIRST_LOOK_S = 2.0
CONFIRM_S = 2.0
BACKOFF = 8  # steep, because each look leaves an idle browser at the broker


class StarvationWatch:
    """Decides when to browse for a message without a group, and whether one is stuck. Pure.

    A message is stuck if two looks in a row find it first, while this task has never received such a message.
    """

    def __init__(self, now: float) -> None:
        self.look_at = now + FIRST_LOOK_S
        self.pause_s = FIRST_LOOK_S
        self.first_id = ""

    def stop(self) -> None:
        self.look_at = inf

    def note_look(self, message_id: str, now: float) -> bool:
        """Record the first message that a look has found, or "". Returns whether it is stuck."""
        if message_id and message_id == self.first_id:
            self.stop()
            return True
        if message_id and not self.first_id:
            self.first_id = message_id
            self.look_at = now + CONFIRM_S
        else:
            self.first_id = ""
            self.pause_s *= BACKOFF
            self.look_at = now + self.pause_s
        return False
