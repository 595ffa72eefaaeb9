"""Limits how many trees of one spout task may be pending. Pure: the caller passes counts and times.

    64 -> 128 -> 256     one round each, because small limits double without a trial
    256 -> 512           a trial: 10 % more trees complete per second, so the limit stays
    512 -> 1024          a trial: only 1 % more, so back to 512. Then a longer trial with 1024, and then one with 256
The limit keeps queues short, so that their tuples stay in the processor's caches. It therefore keeps a larger size only
if that completes clearly more trees per second, and a smaller size if that completes as many. A round ends when as many
trees have completed as the limit allows.

Four cases need other rules:

- There are other workers. Their spouts have trials too, which disturb ours. So the limit doubles without a trial until
  it allows good frames to all of them, as long as its trees complete within a tenth of a second.
- The spout ran out of rows during the round. Then the input determines the rate and not the limit, so the round proves
  nothing. The limit doubles, so that rows that have piled up can enter at once.
- Back-pressure stops the spout before the limit does. Then the limit falls to the number that was pending, and half of
  that is tried next.
- Bolts hold tuples themselves, for a batch, a join or an answer. Then half of the trees or more stay pending although
  all queued tuples have been executed (see `Backlog` in backlog.py), and the limit grows at once.

Long queues delay a deploy, and are replayed after a crash. So the limit never grows beyond what completes in a
third of the message timeout, and falls back to that if queued tuples are not executed within half of it.
`topology.max.spout.pending` is the ceiling.
"""

from __future__ import annotations

import math

START = 64
SMALL = 256  # smaller limits leave too little work for one pass of the loop
PER_PEER = 1024  # with fewer trees for each other worker, the frames to them are small
PEERS_S = 0.1  # but no more for that reason than complete in this time
ROUND_S = 0.05
GAIN = 0.04  # keep twice the size if it brings at least this much more
LOSS = -0.03  # keep half the size if it loses no more than this
CLEAR = 0.2  # a difference this large needs no further rounds
NEW = 0.1  # weight of the newest round in the average rate of the kept size
TRIAL_ROUNDS = 8
SETTLE_S = 1.0
PAUSE_ROUNDS = 20.0  # pause after half the size was not enough, in lengths of that trial
GROWTH = 1.25  # when bolts hold tuples: grow in small steps, since tuples they do not take wait in queues


class PendingLimit:
    """`size` is the number of trees that may be pending, at least 1. A tuple passes through at most `hops` queues."""

    def __init__(self, ceiling: int, timeout_s: float, now: float, hops: int = 1, burst: int = 1) -> None:
        assert ceiling >= 1
        self.ceiling = ceiling
        self.timeout_s = timeout_s
        self.hops = hops
        # The limit grows only while time passes, so it must have room for a burst in virtual time from the start.
        self.size = min(max(START, burst), ceiling)
        self.least = SMALL  # up to here the limit grows without a trial
        self.round_at = now
        self.round_settled = 0
        self.kept_size = self.size
        self.kept_rate = 0.0
        self.rounds = 0
        self.try_at = now
        self.trial_at = now
        self.trial_settled = 0
        self.trial_rounds = 1  # rounds of a trial: 1 until the first trial without a gain, to grow fast
        self.smaller = False  # the next trial is with half the size
        self.was_starved = False  # in this round the spout had nothing to emit while half of the limit was free
        self.free_at = now  # when something other than back-pressure last held the spout back
        self.most = 0  # the highest number of pending trees since then
        self.full = False  # the limit has held the spout back since the last call of `cut_to_rate`
        self.slow_at = now  # half of the limit or more has been pending since then
        self.slow_settled = 0
        self.slow_timed_out = 0
        self.emptied = 0  # how many times since then all queued tuples were executed

    def source_was_empty(self, now: float, pending: int) -> None:
        """Record that the spout had nothing to emit while `pending` trees were pending."""
        self.was_starved = self.was_starved or 2 * pending <= self.size
        self.gate_was_open(now)

    def gate_was_shut(self, now: float, pending: int) -> None:
        """Record that back-pressure held the spout back while `pending` trees were pending."""
        self.most = max(self.most, pending)
        if now - self.free_at >= SETTLE_S and self.most < self.size:
            self.keep(max(min(SMALL, self.size), self.most), 0.0)
            self.smaller = True
            self.gate_was_open(now)

    def gate_was_open(self, now: float) -> None:
        """Record that the limit or the source held the spout back, and not back-pressure."""
        self.free_at = now
        self.most = 0

    def limit_reached(self, now: float, settled: int, peers: int = 0) -> None:
        """Record that the spout had more to emit than the limit allows.

        So far, `settled` trees were acked or failed. `peers` is the number of other workers.
        """
        self.gate_was_open(now)
        self.full = True
        elapsed = now - self.round_at
        done = settled - self.round_settled
        if done < self.size or elapsed < ROUND_S:
            return
        self.round_at = now
        self.round_settled = settled
        self.rounds += 1
        rate = done / elapsed
        self.least = max(SMALL, min(PER_PEER * peers, int(rate * PEERS_S)))
        was_starved, self.was_starved = self.was_starved, False
        if was_starved:
            # The rate of the kept size is unknown now, because it was determined by the source and not by the limit.
            self.keep(self.bounded(2 * max(self.size, self.kept_size), rate), 0.0)
            self.smaller = True
        elif self.size < SMALL or 2 * self.size <= self.least:
            self.keep(self.bounded(2 * self.size, rate), rate)
        elif self.size == self.kept_size:
            self.kept_rate = rate if self.kept_rate == 0.0 else self.kept_rate + NEW * (rate - self.kept_rate)
            if now >= self.try_at and self.rounds > 1:
                self.try_size(now)
        elif self.rounds == 1:  # the queues were still filling up or draining, so start measuring here
            self.trial_at = now
            self.trial_settled = settled
        else:
            self.evaluate_trial(now, (settled - self.trial_settled) / (now - self.trial_at))

    def keep(self, size: int, rate: float) -> None:
        """Stay at `size`, which completes `rate` trees per second (0: unknown)."""
        self.size = self.kept_size = size
        self.kept_rate = rate
        self.rounds = 0

    def try_size(self, now: float) -> None:
        """Start a trial with the next size, if there is one in this direction."""
        self.trial_at = now
        size = self.bounded(max(SMALL, self.size // 2 if self.smaller else 2 * self.size), self.kept_rate)
        if size == self.size or (self.smaller and 2 * size <= self.least):
            self.schedule_next_trial(now)
        else:
            self.size = size
            self.rounds = 0

    def evaluate_trial(self, now: float, rate: float) -> None:
        """End a trial that completed `rate` trees per second: keep its size, or return to the previous one."""
        change = rate / self.kept_rate - 1.0 if self.kept_rate > 0.0 else CLEAR
        if self.rounds <= self.trial_rounds and abs(change) < CLEAR:
            return
        if change >= (LOSS if self.smaller else GAIN):
            self.keep(self.size, rate)
            self.try_size(now)
        else:
            self.keep(self.kept_size, self.kept_rate)
            self.schedule_next_trial(now)

    def schedule_next_trial(self, now: float) -> None:
        """Pause, then try the other direction, or the same one again if its trial was a short one."""
        self.try_at = now + max(SETTLE_S, PAUSE_ROUNDS * (now - self.trial_at) if self.smaller else 0.0)
        self.smaller = not self.smaller and self.trial_rounds == TRIAL_ROUNDS
        self.trial_rounds = TRIAL_ROUNDS

    def cut_to_rate(self, now: float, pending: int, settled: int, timed_out: int = 0) -> bool:
        """Lower the limit to what completes in a third of the message timeout, if queued trees would take longer.

        Return True while less than half of a full limit has completed: then they wait in queues, or bolts hold them.
        So far, `settled` trees were acked or failed in time, and `timed_out` trees were not.
        """
        if now - self.slow_at < ROUND_S:  # trees that visit other workers take that long anyway
            return False
        done = settled - self.slow_settled
        late = timed_out - self.slow_timed_out
        queued_s = now - self.slow_at if self.emptied == 0 else 0.0
        full = self.full or pending + late >= self.size
        self.full = False
        renewed = 2 * (done + late) >= self.size or (done + late > 0 and queued_s >= self.timeout_s / 2)
        if full and not renewed:
            return True
        if full and queued_s > 0.0 and self.size > self.share(done / queued_s):
            self.cut(self.share(done / queued_s), now)
        self.measure_again(now, settled, timed_out)
        return False

    def measure_again(self, now: float, settled: int, timed_out: int) -> None:
        """Start measuring again, because no tree has been pending for long."""
        self.slow_at = now
        self.slow_settled = settled
        self.slow_timed_out = timed_out
        self.emptied = 0

    def queues_drained(self, now: float) -> None:
        """Record that all tuples were executed that waited in queues at the previous call, or when the limit filled up.

        After as many such rounds as a tuple passes queues, bolts must hold all trees that are still pending.
        """
        self.emptied += 1
        if self.emptied % self.hops:
            return
        if self.size < self.kept_size:
            self.keep(self.kept_size, self.kept_rate)
            self.schedule_next_trial(now)
        else:
            self.keep(min(math.ceil(GROWTH * self.size), self.ceiling), 0.0)

    def cut(self, size: int, now: float) -> None:
        """Lower the limit to `size`, but not below one. It may grow again at once."""
        self.keep(max(1, min(self.size, size)), 0.0)
        self.smaller = False
        self.trial_rounds = 1
        self.try_at = now

    def share(self, rate: float) -> int:
        """How many trees complete in a third of the message timeout."""
        return int(rate * self.timeout_s / 3)

    def bounded(self, size: int, rate: float) -> int:
        """`size`, limited to the ceiling and, if it grows, to what completes in a third of the timeout."""
        if rate > 0.0 and size > self.size:
            size = max(self.size, min(size, self.share(rate)))
        return min(size, self.ceiling)
