"""Runs a StatefulBolt whose timers also follow other watermarks: real time, checkpoints, or the watermark of a side
input.

Such a timer is fired, retried and given up like one in event time. But its time says nothing about events. So its call
gets the time that the task reports downstream, and its tree keeps the bolts below at that time.
"""

from __future__ import annotations

from math import isfinite, nextafter
from typing import Any, NamedTuple

from rainband.checkpoints.snapshot import Snapshot
from rainband.errors import Refused
from rainband.state.timers import OtherTimers
from rainband.watermarks.progress import BEGINNING, END
from rainband.worker.letters.letter import Letter
from rainband.worker.tasks.stateful import Fired, StatefulTask

ROUNDING_S = 1e-6  # so that a timer is due when the worker wakes for it


class GivenUp(NamedTuple):
    """Stands for the name of such a timer in its dead letter. `part` says which kind of timer it is."""

    part: str
    at: float
    name: object


class OtherTimersTask(StatefulTask):
    """Real timers and callbacks after checkpoints pause with the spouts, so that a savepoint finds no work."""

    def __init__(self, *parts: Any) -> None:
        StatefulTask.__init__(self, *parts)
        self.parts.update({timers.part: timers for timers in self.waits.timers})
        self.confirmed = 0
        self.others_first = False
        self.before_end = BEGINNING  # the last watermark that was not END

    @property
    def has_other_timers(self) -> bool:
        return any(timers.rows.size for timers in self.waits.timers)

    @property
    def is_complete(self) -> bool:
        return super().is_complete and not self.has_other_timers

    def look(self, now: float, is_active: bool) -> float:
        """Move the other watermarks. Returns when it has to look again, in the time of `now`."""
        waits = self.waits
        wall = waits.wall()
        waits.real.clock = nextafter(wall, END) if is_active else BEGINNING
        waits.checkpoints.clock = float(self.confirmed) if is_active else BEGINNING
        self.other_due = self.has_other_due()
        if self.other_due:
            self.wake()
            return END
        return now + waits.real.next_at() - wall + ROUNDING_S if is_active else END

    def wake(self) -> None:
        self.run_queue.mark_ready(self)

    def has_other_due(self) -> bool:
        return any(timers.next_at() < timers.clock for timers in self.waits.timers)

    def advance(self, watermark: float) -> None:
        if watermark != END:
            self.before_end = watermark
        super().advance(watermark)

    def output_watermark(self) -> float:
        """After the end of input, the bolts below wait for the timers that are left: at the lowest hold, if any."""
        if self.reached == END and (self.has_other_timers or not self.idle):
            return self.holds.next_at() if self.holds.rows.size else max(self.before_end, self.last_input)
        return super().output_watermark()

    def execute_some(self, limit: int) -> int:
        # They take turns, because a slow timer that sets itself again would otherwise use up every turn.
        self.others_first = not self.others_first
        done = self.run_other_timers(limit) if self.others_first else 0
        if done < limit:
            done += super().execute_some(limit - done)
        if not self.others_first:
            done += self.run_other_timers(limit - done)
        self.other_due = self.has_other_due()
        self.due_at = self.retries.next_at()
        return done

    def run_other_timers(self, limit: int) -> int:
        done = 0
        kinds = self.waits.timers
        for timers in kinds:
            while done < limit and self.gate.blocked == 0 and (due := timers.take_due(timers.clock)) is not None:
                assert self.due_trees is not None
                done += 1
                at, number, key, name = due
                watermark = self.output_watermark()
                tree = self.due_trees.begin(watermark, self.run_queue.now)
                fired = Fired(timers, at, number, key, name, tree)
                # Before the first watermark, the time of the last call is the best that there is.
                fired.time = watermark if isfinite(watermark) else self.call.time
                self.transaction.active = True
                self.run_or_wait(fired, key)
                self.transaction.active = False
        # The next turn begins with another kind, so that one which is always due does not keep the others waiting.
        if done == limit > 0:
            kinds.append(kinds.pop(0))
        return done

    def call_timer(self, timer: Fired) -> object:
        timers = timer.timers
        if not isinstance(timers, OtherTimers):
            return super().call_timer(timer)
        self.scope.callback = timers.callback
        callback = self.waits.callbacks[timers.callback]
        if timers is self.waits.checkpoints:
            assert isinstance(timer.name, tuple)
            return callback(timer.name[0])
        return callback(timer.at, timer.name)

    def letter_of_timer(self, timer: Fired, key: tuple[object, ...], reason: str, retries: int) -> Letter:
        timers = timer.timers
        if not isinstance(timers, OtherTimers):
            return super().letter_of_timer(timer, key, reason, retries)
        # The numbers of checkpoints start again after a deploy.
        name = GivenUp(timers.part, BEGINNING if timers is self.waits.checkpoints else timer.at, timer.name)
        return Letter(self.emitter.component, "", (), key, reason, retries, timer.time, timer=(timer.key, name))

    def replay_timer(self, letter: Letter) -> None:
        """Another kind of timer is set again, and so fires at once. Its state has stayed with its key."""
        assert letter.timer is not None
        key, given_up = letter.timer
        if not isinstance(given_up, GivenUp):
            super().replay_timer(letter)
            return
        timers = self.parts.get(given_up.part)
        if not isinstance(timers, OtherTimers):
            raise Refused("it does not have that kind of timer any more")
        timers.put((key, given_up.name), given_up.at)

    # Checkpoints

    @property
    def wants_checkpoint(self) -> bool:
        """After the end of input, nothing else would come in the rest of the interval."""
        return self.input_watermark == END and self.waits.checkpoints.has_new

    def take_snapshot(self, snapshot: Snapshot) -> None:
        self.waits.checkpoints.take_snapshot(snapshot.number)
        super().take_snapshot(snapshot)

    def confirm(self, number: int) -> None:
        self.confirmed = number
        super().confirm(number)
