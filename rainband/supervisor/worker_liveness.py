"""Decides whether a silent worker is slow or dead, from its progress counter and the state of its process. Pure.

    the counter advances                       alive
    no progress for an hour, CPU in use        slow: it is computing, so do not touch it
    no progress, stopped by SIGSTOP            dead after `timeout_s`, because only a signal can wake it
    no progress, no CPU use                    dead after PATIENCE times `timeout_s`, because it waits in vain

A worker counts its passes in shared memory. So it needs no thread to prove that it is alive, and a busy C call cannot
make it look dead. A call that waits for the network gets more time than a stopped process, because user code may do
that on purpose. In both cases a standstill is reported once after `timeout_s`, so that users can find the cause.

Time without observations, because this supervisor was stopped or the machine slept, does not count.
"""

from __future__ import annotations

from dataclasses import dataclass

PATIENCE = 10.0
LOOKED_AWAY_S = 5.0
BUSY_SHARE = 0.01
WAIT_ADVICE = "If a call waits for a subprocess or a service, set blocking = True in its class"


@dataclass(frozen=True, slots=True)
class ProcessSample:
    """One observation of a worker: passes of its loop, CPU seconds of its process, and whether the process is stopped.
    """

    passes: int
    cpu_s: float
    stopped: bool


class WorkerLiveness:
    """Judges one worker process. `timeout_s` is supervisor.worker.timeout.secs."""

    def __init__(self, timeout_s: float, now: float) -> None:
        self.timeout_s = timeout_s
        self.looked_at = now
        self.passed_at = now
        self.busy_at = now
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
            self.is_reported = False
        elif sample.cpu_s - last.cpu_s > BUSY_SHARE * gap:
            self.busy_at = now
        if sample.stopped and now - self.passed_at >= self.timeout_s:
            return f"stopped by a signal for {now - self.passed_at:.0f} s"
        if now - max(self.passed_at, self.busy_at) >= self.timeout_s * PATIENCE:
            return f"neither progress nor CPU use for {now - self.passed_at:.0f} s. {WAIT_ADVICE}"
        return ""

    def standstill(self, now: float) -> str:
        """A report if the worker has been in one call for `timeout_s`, once for each such call, or ''."""
        silent_s = now - self.passed_at
        if self.is_reported or silent_s < self.timeout_s or self.last is None or self.last.stopped:
            return ""
        self.is_reported = True
        doing = "computing" if now - self.busy_at < silent_s / 2 else "waiting"
        text = f"in one call for {silent_s:.0f} s ({doing}), which blocks its whole worker"
        return f"{text}. {WAIT_ADVICE}" if doing == "waiting" else text
