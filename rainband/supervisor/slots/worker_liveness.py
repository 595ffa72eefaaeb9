"""Decides whether a silent worker is slow or dead, from its progress counter and the state of its process. Pure.

    the counter advances                       alive
    no progress for an hour, CPU in use        slow: it is computing, so do not touch it
    no progress, stopped by SIGSTOP            dead after `timeout_s`, because only a signal can wake it
    no progress, no CPU use                    dead after PATIENCE times `timeout_s`, because it waits in vain

A worker counts its passes in shared memory. So it needs no thread to prove that it is alive, and a busy C call cannot
make it look dead. A call that waits for the network gets more time than a stopped process, because user code may do
that on purpose. In both cases a standstill is reported once after `timeout_s`, so that users can find the cause.

Background threads wake up even if a call is stuck. So their work counts only if it adds up to BUSY_SHARE of the whole
wait, or if the call waits for the result of a thread. The call's own work counts in any second, because a call that
polls a service uses little.

Time without observations, because this supervisor was stopped or the machine slept, does not count.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

PATIENCE = 10.0
LOOKED_AWAY_S = 5.0
BUSY_SHARE = 0.01
WAIT_ADVICE = "If a call waits for a thread, a subprocess or a service, set blocking = True in its class or step"
RESTART_ADVICE = f"{WAIT_ADVICE}. To allow longer waits instead, raise supervisor.worker.timeout.secs"
WAIT_FOR_THREAD = re.compile(
    r'(concurrent/futures/_base|multiprocessing/pool|threading)\.py", line \d+ in (result|as_completed|get|next|join)$'
    r'|concurrent/futures/_base\.py", line \d+ in wait$',
    re.MULTILINE,
)


@dataclass(frozen=True, slots=True)
class ProcessSample:
    """One observation of a worker: passes of its loop, CPU seconds of its process, and whether the process is stopped.
    """

    passes: int
    cpu_s: float
    stopped: bool
    loop_ticks: int | None = None  # the CPU time of the loop's thread alone, where the system reports it


class WorkerLiveness:
    """Judges one worker process. `timeout_s` is supervisor.worker.timeout.secs."""

    def __init__(self, timeout_s: float, now: float) -> None:
        self.timeout_s = timeout_s
        self.looked_at = now
        self.passed_at = now
        self.busy_at = now
        self.cpu_at_pass_s = 0.0
        self.cpu_at_busy_s = 0.0
        self.waits_for_thread = False
        self.last: ProcessSample | None = None
        self.is_reported = False

    def check(self, sample: ProcessSample, now: float) -> str:
        """The reason why the worker is considered dead, or ''."""
        gap = now - self.looked_at
        if gap > LOOKED_AWAY_S:
            self.passed_at += gap
            self.busy_at += gap
        last, self.last, self.looked_at = self.last, sample, now
        if last is None or sample.passes != last.passes:
            self.passed_at = self.busy_at = now
            self.cpu_at_pass_s = self.cpu_at_busy_s = sample.cpu_s
            self.is_reported = self.waits_for_thread = False
        elif self._has_worked(last, sample, gap):
            self.busy_at = now
            self.cpu_at_busy_s = sample.cpu_s
        if sample.stopped and now - self.passed_at >= self.timeout_s:
            return f"stopped by a signal for {now - self.passed_at:.0f} s"
        if now - max(self.passed_at, self.busy_at) >= self.timeout_s * PATIENCE:
            return f"neither progress nor CPU use for {now - self.passed_at:.0f} s. {RESTART_ADVICE}"
        return ""

    def _has_worked(self, last: ProcessSample, sample: ProcessSample, gap_s: float) -> bool:
        if sample.loop_ticks is None or sample.loop_ticks != last.loop_ticks or self.waits_for_thread:
            return sample.cpu_s - last.cpu_s > BUSY_SHARE * gap_s
        return sample.cpu_s - self.cpu_at_busy_s > BUSY_SHARE * PATIENCE * self.timeout_s

    def note_stacks(self, dump: str) -> None:
        """Learn from faulthandler's dump of a standstill whether the call waits for a thread. The loop is last."""
        loop_stack = dump.strip().rpartition("\n\n")[2]
        self.waits_for_thread = self.is_reported and WAIT_FOR_THREAD.search(loop_stack) is not None

    def standstill(self, now: float) -> str:
        """A report if the worker has been in one call for `timeout_s`, once for each such call, or ''."""
        silent_s = now - self.passed_at
        if self.is_reported or silent_s < self.timeout_s or self.last is None or self.last.stopped:
            return ""
        self.is_reported = True
        is_busy_overall = self.last.cpu_s - self.cpu_at_pass_s > BUSY_SHARE * silent_s
        doing = "computing" if now - self.busy_at < silent_s / 2 or is_busy_overall else "waiting"
        text = f"in one call for {silent_s:.0f} s ({doing}), which blocks its whole worker"
        return f"{text}. {WAIT_ADVICE}" if doing == "waiting" else text
