"""`RainbandResult`, the handle of a job."""

from __future__ import annotations

import math
import threading
from contextlib import ExitStack, suppress
from typing import Any

from apache_beam.metrics.metric import MetricsFilter
from apache_beam.runners.runner import PipelineResult, PipelineState

from rainband import NotReached, Refused, Running, TopologyFailed, TopologyNotFound
from rainband.beam.metrics import LATE, Totals
from rainband.beam.operators.bundles import log
from rainband.beam.operators.failures import Failures
from rainband.beam.stages import METRICS


class RainbandResult(PipelineResult):  # type: ignore[misc]
    """The result of `pipeline.run()`. `running` is the job's topology, or None if the pipeline is empty.

    Once this object sees that the job has ended, it removes the job from the cluster. A failed streaming job is kept,
    so that `--update` can resume from its last checkpoint.
    """

    def __init__(
        self, running: Running | None, resources: ExitStack, failures: Failures | None, is_endless: bool
    ) -> None:
        super().__init__(PipelineState.RUNNING if running else PipelineState.DONE)
        self.running = running
        self._resources, self._failures, self._is_endless = resources, failures, is_endless
        self._version = running.versions()[-1] if running and failures is None else None
        self._totals: dict[str, bytes] = {}
        self._error: BaseException | None = None
        self._errors, self._topology_id = 0, ""
        self._shown: set[str] = set()

    @property
    def state(self) -> Any:
        """The job's state, as a Beam PipelineState."""
        self._follow(0.0)
        return self._state

    def wait_until_finish(self, duration: float | None = None) -> Any:
        """Wait until the job ends, or for at most `duration` milliseconds, and return its state.

        If a job that runs in this process fails, the step's error is raised. On a cluster, TopologyFailed is raised
        instead, with the step and the traceback. TopologyFailed is also raised if someone else kills the job, or
        updates a bounded job.
        """
        pause_s, is_batch_here = 0.01, self._failures is not None and not self._is_endless
        try:
            while is_batch_here and not duration and self.state == PipelineState.RUNNING:
                # Each poll costs the job milliseconds, so the polls get rarer as it goes on.
                threading.Event().wait(pause_s := min(1.0, 1.05 * pause_s))
            self._follow(duration / 1000 if duration else math.inf)
            while not duration and self._state == PipelineState.RUNNING:  # a worker died before it gave the metrics
                self._follow(math.inf)
        except KeyboardInterrupt:
            if self._failures is not None:
                self._end(PipelineState.CANCELLED)
            elif self.running is not None:
                log.warning("the job is still running; to stop it: rainband kill %s", self.running.name)
            raise
        if self._error is not None:
            raise self._error
        return self._state

    def cancel(self) -> Any:
        """Stop the job immediately, without closing its windows, and return its state."""
        if self.state == PipelineState.RUNNING:
            with suppress(NotReached, TopologyFailed):
                self.metrics()
            self._end(PipelineState.CANCELLED, remove=True)
        return self._state

    def drain(self) -> None:
        """Raise Refused, because draining is not supported."""
        raise Refused("rainband cannot drain a Beam job", "Use --update to change it, or cancel() to stop it")

    def metrics(self) -> Totals:
        """Return the job's Beam metrics: the current values, or the final ones once it has ended."""
        if self.running is not None and self._state == PipelineState.RUNNING:
            self._totals = self.running.state(METRICS).get("totals", {})
        return Totals(self._totals)

    def _follow(self, timeout_s: float) -> None:
        running = self.running
        if running is None or self._state != PipelineState.RUNNING:
            return
        try:
            found = running.wait_until(self._has_ended, timeout_s)
            if self._was_updated():
                if not self._is_endless:
                    self._error = unfinished(running.name, "was replaced by another job")
                self._end(PipelineState.UPDATED)
            elif found.drained:
                self._warn_of_late_elements()
                self._show_errors()
                self._end(PipelineState.DONE, remove=True)
            else:
                errors = [error.traceback or error.error for error in running.errors()]
                raise TopologyFailed(f"{running.name} cannot start: {''.join(errors[-1:])}")
        except NotReached:
            return
        except TopologyNotFound:
            self._error = unfinished(running.name, "was killed")
            self._end(PipelineState.CANCELLED)
        except TopologyFailed as failure:
            stays = self._is_endless and self._failures is None
            again = f"with --update --job_name={running.name}" if stays else "again"
            failure.fix = f"Fix the cause, then run the pipeline {again}"
            self._error = self._failures[0] if self._failures else failure
            self._end(PipelineState.FAILED, remove=not self._is_endless)

    def _has_ended(self, statistics: Any) -> bool:
        assert self.running is not None
        if not self._failures and statistics.errors + statistics.restarts > self._errors:
            self._errors = statistics.errors + statistics.restarts
            self._show_errors()
        if statistics.topology_id != self._topology_id:  # by an update, or only by a rebalance
            if self._was_updated():
                return True
            self._topology_id = statistics.topology_id
        # In this process, a worker restarts only if a spout or a sink cannot be opened.
        cannot_start = self._failures is not None and statistics.restarts > 0
        return bool(statistics.drained or cannot_start)

    def _show_errors(self) -> None:
        """Log the errors and notices that are new."""
        assert self.running is not None
        for text in {f"{error.component}: {error.error}" for error in self.running.errors()} - self._shown:
            self._shown.add(text)
            log.warning("%s", text)

    def _was_updated(self) -> bool:
        assert self.running is not None
        if self._version is None:
            return False
        now = self.running.versions()[-1]
        if now.number <= self._version.number and now.code != self._version.code:
            raise TopologyNotFound(f"another job has the name {self.running.name} now")
        return now.number != self._version.number

    def _warn_of_late_elements(self) -> None:
        for found in self.metrics().query(MetricsFilter().with_namespace("rainband").with_name(LATE))["counters"]:
            log.warning("'%s' has dropped %d late element(s)", found.key.step, found.committed)

    def _end(self, state: str, remove: bool = False) -> None:
        self._state = state
        with self._resources, suppress(TopologyNotFound):
            if remove and self.running is not None and self._failures is None:
                self.running.kill(wait_s=0)


def unfinished(name: str, why: str) -> TopologyFailed:
    return TopologyFailed(f"{name} {why} before it finished", "Do not rely on its output")
