"""Decides how long a worker can do without its routine timers.

Those timers check everything that changes with time while tuples flow: timeouts, pending limits, loads, retries.
None of it changes in a worker that has had no tuple for a while and holds none. Such a worker makes a pass only when it
is woken, when something known is due, and twice a second.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rainband.worker.worker import Worker

QUIET_AFTER_S = 0.6  # longer than positions wait to be saved, and than watermarks wait for sources that are waking
QUIET_S = 0.5  # a supervisor takes a worker for blocked after a second without a pass


def quiet_until(worker: Worker, now: float) -> float:
    """Until when the routine timers have nothing to do, unless work arrives. 0 if they are needed."""
    if now < worker.loop.worked_at + QUIET_AFTER_S or _has_unfinished_work(worker):
        return 0.0
    watermarks, checkpoints = worker.keeper.watermarks, worker.keeper.checkpoints
    if watermarks is not None and watermarks.changes_within(now, QUIET_S):
        return 0.0
    if checkpoints is not None and not checkpoints.is_idle:
        return 0.0
    feeds = [spout.feed for spout in worker.wiring.local_spouts.values() if spout.feed is not None]
    if any(feed.broadcast or feed.is_draining for feed in feeds):
        return 0.0
    return min([now + QUIET_S, *[feed.maintain_at for feed in feeds if feed.maintain_at > now]])


def _has_unfinished_work(worker: Worker) -> bool:
    if worker.tracker.pending_count or worker.run_queue.overflowing or worker.probes.is_busy:
        return True
    if any(len(ledger) for ledger in worker.tracker.ledgers.values()) or worker.unsettled_spouts():
        return True
    # The watchdog of the asyncio loop needs regular checks.
    if "async" in worker.offloop.runners:
        return True
    return any(not bolt.idle or bolt.queued or bolt.paused_until > 0.0 for bolt in worker.wiring.bolts())
