"""What the components of a worker did in the last minute, which is too long for rates to show. Pure."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from rainband.metrics.summary import LAG
from rainband.records.heartbeats import WorkerHeartbeat

STEP_S = 5.0
STEPS = 12
LATELY_S = STEPS * STEP_S
STUCK_STEPS = 6
STUCK_S = STUCK_STEPS * STEP_S
FAILED_MIN = 3
ALWAYS = 0.9  # of the time


@dataclass(slots=True)
class Counts:
    """The sums of one component. `backlog` is the lag of a spout, or the queue of a bolt."""

    emitted: int = 0
    executed: int = 0
    acked: int = 0
    failed: int = 0
    timed_out: int = 0
    pending: int = 0
    dead_letters: int = 0
    late: int = 0
    gaps: int = 0
    backlog: float = 0.0
    tasks: int = 0
    blocked_s: float = 0.0


@dataclass(slots=True)
class Trend:
    """What a component did in the last minute."""

    emitted: int = 0
    executed: int = 0
    acked: int = 0
    failed: int = 0
    timed_out: int = 0
    dead_letters: int = 0
    late: int = 0
    gaps: int = 0
    backlog_grows: bool = False
    awaits_acks: bool = False  # for all of the minute
    is_held_back: bool = False  # likewise
    keeps_emitting: bool = False  # in both halves of the minute
    keeps_failing: bool = False  # likewise

    @property
    def only_fails(self) -> bool:
        return self.keeps_failing and self.failed >= FAILED_MIN and not self.acked


@dataclass(frozen=True, slots=True)
class Lately:
    """The recent past of a topology. `crashes` are recent restarts of workers, and `lost` the rows lost with them.

    `given_up_before` has the recent dead letters of the version that a deploy has just replaced, by component.
    """

    trends: Mapping[str, Trend] = field(default_factory=dict)
    crashes: int = 0
    lost: int = 0
    given_up_before: Mapping[str, int] = field(default_factory=dict)

    def of(self, component: str) -> Trend:
        return self.trends.get(component) or Trend()


class WorkerTrends:
    """For each step of STEP_S, the counts of one worker at its start, with the lowest backlog during it."""

    def __init__(self, beat: WorkerHeartbeat) -> None:
        self.newest = counts_of(beat)
        self.step_began_s = beat.uptime_s
        # All that a young worker has counted is recent.
        self.steps = deque([{} if beat.uptime_s < LATELY_S else counts_of(beat)], maxlen=STEPS + 1)

    def hear(self, beat: WorkerHeartbeat) -> None:
        self.newest = counts_of(beat)
        if beat.uptime_s >= self.step_began_s + STEP_S:
            self.step_began_s = beat.uptime_s
            self.steps.append(counts_of(beat))
        for name, counts in self.steps[-1].items():
            counts.backlog = min(counts.backlog, self.newest.get(name, counts).backlog)


def counts_of(beat: WorkerHeartbeat) -> dict[str, Counts]:
    """The sums over the tasks of each component."""
    found: dict[str, Counts] = {}
    for task in beat.tasks:
        counts = found.setdefault(task.component, Counts())
        counts.emitted += task.emitted
        counts.executed += task.executed
        counts.acked += task.acked
        counts.failed += task.failed
        counts.timed_out += task.timed_out
        counts.pending += task.pending
        counts.dead_letters += task.dead_letters
        counts.late += task.late
        counts.gaps += int(task.counters.get("gaps", 0))  # see `SourceContext.report_gap`
        counts.backlog += task.queued + task.gauges.get(LAG, 0.0)
        counts.tasks += 1
        counts.blocked_s += task.blocked_s
    return found


def trends_of(workers: Iterable[WorkerTrends]) -> dict[str, Trend]:
    """The trend of each component, over all its workers."""
    found: dict[str, Trend] = {}
    for worker in workers:
        for name, now in worker.newest.items():
            steps = [step.get(name, Counts()) for step in worker.steps]
            trend, first = found.setdefault(name, Trend()), steps[0]
            trend.emitted += max(0, now.emitted - first.emitted)
            trend.executed += max(0, now.executed - first.executed)
            trend.acked += max(0, now.acked - first.acked)
            trend.failed += max(0, now.failed - first.failed)
            trend.timed_out += max(0, now.timed_out - first.timed_out)
            trend.dead_letters += max(0, now.dead_letters - first.dead_letters)
            trend.late += max(0, now.late - first.late)
            trend.gaps += max(0, now.gaps - first.gaps)
            trend.backlog_grows |= grows([step.backlog for step in steps])
            trend.awaits_acks |= len(steps) > STEPS and first.pending > 0 and first.acked == now.acked
            blocked_s = now.blocked_s - first.blocked_s
            trend.is_held_back |= len(steps) > STEPS and blocked_s >= ALWAYS * LATELY_S * now.tasks
            middle = steps[max(0, len(steps) - STUCK_STEPS - 1)]
            trend.keeps_emitting |= first.emitted < middle.emitted < now.emitted
            trend.keeps_failing |= first.failed < middle.failed < now.failed
    return found


def grows(lows: Sequence[float]) -> bool:
    """Whether the lowest backlog has risen twice in a row. Rows that come in bursts show that only in longer spans."""
    for span in (1, 2, 4):
        if len(lows) >= 3 * span:
            last = lows[-3 * span :]
            first, second, third = (min(last[start : start + span]) for start in (0, span, 2 * span))
            if 0 < first < second < third:
                return True
    return False
