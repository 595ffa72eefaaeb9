"""What the components of a worker did in the last minute, which is too long for rates to show. Pure."""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from rainband.core.metrics.summary import LAG, to_row_count
from rainband.records.heartbeats import ErrorRecord, WorkerHeartbeat
from rainband.runtime.health.new_errors import Deploy

STEP_S = 5.0
STEPS = 12
LATELY_S = STEPS * STEP_S
STUCK_STEPS = 6
STUCK_S = STUCK_STEPS * STEP_S
FAILED_MIN = 3
ALWAYS = 0.9  # of the time
MOSTLY = 0.5
MANY_ROWS = 10  # fewer rows may all be bad by chance
BACKLOG_S = 3.0  # a backlog that takes less time to process is not worth a word
RISE_S = 0.5  # and a smaller rise is noise
BEHIND_S = LATELY_S + 3 * STEP_S  # by then a full queue has held its spout back for a minute
PEAK_STEPS = 5 * STEPS
SMALL_STEPS = 4  # backpressure lets a queue run empty for a moment


@dataclass(slots=True)
class Counts:
    """The sums of one component. `backlog` is the lag of a spout, or the queue of a bolt."""

    emitted: int = 0
    executed: int = 0
    acked: int = 0
    failed: int = 0
    timed_out: int = 0
    replayed: int = 0
    pending: int = 0
    dead_letters: int = 0
    late: int = 0
    letters_replayed: int = 0
    gaps: int = 0
    backlog: float = 0.0
    worked_off: int = 0  # rows of the backlog. What a spout has executed are only its calls
    tasks: int = 0
    blocked_s: float = 0.0
    served_calls: dict[tuple[str, str], int] = field(default_factory=dict)  # by function and outcome


@dataclass(slots=True)
class Trend:
    """What a component did in the last minute."""

    emitted: int = 0
    executed: int = 0
    acked: int = 0
    failed: int = 0
    timed_out: int = 0
    replayed: int = 0
    dead_letters: int = 0
    late: int = 0
    gaps: int = 0
    backlog_grows: bool = False  # see Backlog
    awaits_acks: bool = False  # for all of the minute
    is_held_back: bool = False  # likewise
    keeps_emitting: bool = False  # in both halves of the minute
    keeps_failing: bool = False  # likewise
    has_replays: bool = False
    served_calls: Counter[tuple[str, str]] = field(default_factory=Counter)  # by function and outcome

    @property
    def rows(self) -> int:
        """The rows that it has finished in any way. Those that a stateful topology retries count once."""
        return max(self.acked + self.failed - self.replayed, self.dead_letters + self.late)

    @property
    def rows_read(self) -> int:
        """The rows that a spout has read, including unreadable ones, and without its retries."""
        given_up = max(0, self.failed - self.replayed)  # dead letters that were emitted as rows first
        unreadable = max(0, self.dead_letters - given_up)
        return max(self.emitted - self.replayed + unreadable, self.acked + self.dead_letters)

    @property
    def only_fails(self) -> bool:
        return self.keeps_failing and self.failed >= FAILED_MIN and not self.acked


@dataclass(frozen=True, slots=True)
class Lately:
    """The recent past of a topology. `crashes` are recent restarts of workers, and `lost` the rows lost with them.

    `given_up_before` has the recent dead letters of the version that a deploy has just replaced, by component.
    `errors` say whether they began with that `deploy`. Their times compare with `wall`.
    """

    trends: Mapping[str, Trend] = field(default_factory=dict)
    crashes: int = 0
    lost: int = 0
    given_up_before: Mapping[str, int] = field(default_factory=dict)
    deploy: Deploy | None = None
    errors: Sequence[ErrorRecord] = ()
    wall: float = 0.0
    rows_before: Mapping[str, int] = field(default_factory=dict)  # all rows among which those were given up
    awaits_first_run: bool = False  # see `TopologySummary`
    is_rescaling: bool = False  # a rebalance has replaced its workers less than STUCK_S ago

    def of(self, component: str) -> Trend:
        return self.trends.get(component) or Trend()


class Backlog:
    """Whether the backlog of a component `grows`. Single reports would say yes and no in turn, so it has a memory.

    It begins to grow when it rises clearly above its recent peak. That ends when it is small again, or has had no new
    peak for BEHIND_S. So a queue that swings around the limit that backpressure sets is reported at most once.
    """

    def __init__(self) -> None:
        self.grows = False
        self.lows: deque[float] = deque(maxlen=PEAK_STEPS)
        self.peak = 0.0  # of the lows while it last grew
        self.peak_at_s = 0.0

    def hear(self, lows: Sequence[float], rows_per_s: float, now_s: float, is_new_step: bool) -> None:
        """`lows` are those of the last minute. The last is of the step that has not ended."""
        notable = max(MANY_ROWS, BACKLOG_S * rows_per_s)
        if is_new_step:
            self.lows.append(lows[-2])
            self.peak = min(self.peak, max(self.lows))
            if self.grows and lows[-2] > self.peak:
                self.peak, self.peak_at_s = lows[-2], now_s
        if max(lows[-SMALL_STEPS:]) <= notable / 2:
            self.grows, self.peak = False, 0.0
        elif self.grows:
            self.grows = now_s < self.peak_at_s + BEHIND_S
        elif lows[-1] > self.peak + notable and grows(lows, RISE_S * rows_per_s):
            self.grows, self.peak_at_s = True, now_s


class WorkerTrends:
    """For each step of STEP_S, the counts of one worker at its start, with the lowest backlog during it."""

    def __init__(self, beat: WorkerHeartbeat) -> None:
        self.newest = counts_of(beat)
        self.step_began_s = beat.uptime_s
        # All that a young worker has counted is recent.
        self.steps = deque([{} if beat.uptime_s < LATELY_S else counts_of(beat)], maxlen=STEPS + 1)
        self.began_s = deque([0.0 if beat.uptime_s < LATELY_S else beat.uptime_s], maxlen=STEPS + 1)
        self.backlogs: defaultdict[str, Backlog] = defaultdict(Backlog)
        self.held_back: set[str] = set()

    def hear(self, beat: WorkerHeartbeat) -> None:
        self.newest = counts_of(beat)
        if is_new_step := beat.uptime_s >= self.step_began_s + STEP_S:
            self.step_began_s = beat.uptime_s
            self.began_s.append(beat.uptime_s)
            self.steps.append(counts_of(beat))
        for name, counts in self.steps[-1].items():
            counts.backlog = min(counts.backlog, self.newest.get(name, counts).backlog)
        seconds = max(STEP_S, beat.uptime_s - self.began_s[0])
        for name, now in self.newest.items():
            steps = [step.get(name) or Counts() for step in self.steps]
            rows = now.worked_off - steps[0].worked_off
            self.backlogs[name].hear([step.backlog for step in steps], rows / seconds, beat.uptime_s, is_new_step)
            # It takes more to begin than to stay, or a share near the limit would say yes and no in turn.
            least_s = (MOSTLY if name in self.held_back else ALWAYS) * LATELY_S * now.tasks
            is_held_back = len(steps) > STEPS and now.blocked_s - steps[0].blocked_s >= least_s
            (self.held_back.add if is_held_back else self.held_back.discard)(name)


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
        counts.replayed += task.replayed
        counts.pending += task.pending
        counts.dead_letters += task.dead_letters
        counts.late += task.late
        counts.letters_replayed += task.letters_replayed
        counts.gaps += to_row_count(task.counters.get("gaps", 0))  # see `SourceContext.report_gap`
        counts.backlog += task.queued + to_row_count(task.gauges.get(LAG, 0.0))
        counts.worked_off += task.emitted + task.dead_letters if LAG in task.gauges else task.executed
        counts.tasks += 1
        counts.blocked_s += task.blocked_s
        for function, outcomes in task.served_calls.items():
            for outcome, calls in outcomes.items():
                counts.served_calls[function, outcome] = counts.served_calls.get((function, outcome), 0) + calls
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
            trend.replayed += max(0, now.replayed - first.replayed)
            trend.dead_letters += max(0, now.dead_letters - first.dead_letters)
            trend.late += max(0, now.late - first.late)
            trend.gaps += max(0, now.gaps - first.gaps)
            for kind, calls in now.served_calls.items():
                trend.served_calls[kind] += max(0, calls - first.served_calls.get(kind, 0))
            trend.has_replays |= now.letters_replayed > first.letters_replayed
            trend.backlog_grows |= worker.backlogs[name].grows
            trend.awaits_acks |= len(steps) > STEPS and first.pending > 0 and first.acked == now.acked
            trend.is_held_back |= name in worker.held_back
            middle = steps[max(0, len(steps) - STUCK_STEPS - 1)]
            trend.keeps_emitting |= first.emitted < middle.emitted < now.emitted
            trend.keeps_failing |= first.failed < middle.failed < now.failed
    return found


def grows(lows: Sequence[float], least: float) -> bool:
    """Whether the lowest backlog has risen twice in a row, by `least` in all. Bursts show that only in longer spans."""
    for span in (1, 2, 4):
        if len(lows) >= 3 * span:
            last = lows[-3 * span :]
            first, second, third = (min(last[start : start + span]) for start in (0, span, 2 * span))
            if 0 < first < second < third and third - first >= least:
                return True
    return False
