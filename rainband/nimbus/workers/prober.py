"""Probes one topology regularly, by asking its workers as a client would. Pure."""

from __future__ import annotations

from rainband.core.config.settings import Config
from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.workers.questions import WorkerQuestions
from rainband.records.placement import TopologyStatus
from rainband.records.probes import Probe
from rainband.runtime.health.probes import ProbeRun

INTERVAL = "topology.probe.interval.secs"
ASK_S = 0.5
AT_END_S = 10.0


class Prober:
    """`result` is that of the last probe that has arrived or timed out."""

    def __init__(self) -> None:
        self.result: Probe | None = None
        self._run: ProbeRun | None = None
        self._began_at = float("-inf")
        self._next_at = 0.0

    def is_due(self, entry: TopologyEntry, now: float) -> bool:
        return entry.plan.config.get(INTERVAL) is not None and now >= self._next_at

    def look(self, entry: TopologyEntry, questions: WorkerQuestions, is_ending: bool, now: float) -> None:
        """Markers are frames, and delay the proof that all is processed. So they are rare if the input `is_ending`."""
        self._next_at = now + ASK_S
        config, assignment = Config(entry.plan.config), entry.assignment
        if self._run is not None and self._run.assignment != assignment:
            self._run = None
        if self._run is None:
            interval_s = max(config[INTERVAL], AT_END_S if is_ending else 0.0)
            is_steady = entry.row.status in (TopologyStatus.ACTIVE, TopologyStatus.INACTIVE)
            if assignment is None or not is_steady or now < self._began_at + interval_s:
                return
            self._run, self._began_at = ProbeRun(f"{entry.row.number}-{int(now * 1000)}", entry.plan, assignment), now
        answers = questions.ask(entry.topology_id, self._run.question, entry.supervisors, now, repeat=True)
        found = self._run.hear(answers, now)
        if found.ok or now >= self._began_at + config["topology.probe.timeout.secs"]:
            self.result, self._run = found, None
