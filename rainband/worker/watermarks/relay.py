"""Passes advances of watermarks through one worker, the *hub*, so that their messages grow linearly with the workers.

    worker -> hub    its advances, and its *thresholds*: the times that its tasks are waiting for
    hub -> all       all advances: promptly if a source has reached a threshold, and otherwise every ROUTINE_S

An advance may be late without harm. All other news still goes to every worker directly: a source that wakes up must not
be overtaken by its rows. The two routes overtake each other, so each report has a version, and the highest one counts.
Thresholds only decide when the hub sends. If the hub dies, all workers restore a checkpoint, as after any other death.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

import msgspec

from rainband.worker.watermarks.progress import BEGINNING, END, Reading, SourceReadings

WORKERS_MIN: Final = 4  # with fewer, a hub saves no messages
REPORT_S: Final = 0.005
PROMPT_S: Final = 0.02
ROUTINE_S: Final = 0.25
RELAYED: Final = b"\xc1"  # begins these messages. MessagePack never uses this byte

Threshold = tuple[str, float]
"""A source of time, and a watermark of it that a task is waiting for."""


class Report(msgspec.Struct, array_like=True):
    """How far the tasks of one source have come in one worker."""

    source: str
    worker: str
    version: int
    reading: Reading


class Bulletin(msgspec.Struct, array_like=True):
    """A message between the workers of a topology with a hub. Only those to the hub have `thresholds`."""

    reports: list[Report]
    wants: dict[str, float] = {}
    thresholds: list[Threshold] | None = None

    def encode(self) -> bytes:
        return RELAYED + msgspec.msgpack.encode(self)


decode_bulletin: Final = msgspec.msgpack.Decoder(Bulletin).decode


def only_advances(old: Reading | None, new: Reading) -> bool:
    """Whether a source that is neither idle nor finished has come further, and nothing else has changed."""
    return old is not None and not old.is_idle and old.watermark < new.watermark < END and old[1:] == new[1:]


class Relay:
    """One worker's part in the relay. `urgent` are the sources that some bolt may wait for."""

    def __init__(self, here: str, hub: str, sources: Mapping[str, SourceReadings], urgent: Collection[str]) -> None:
        self.here = here
        self.hub = hub
        self.sources = sources
        self.urgent = urgent
        self.versions: dict[tuple[str, str], int] = {}  # the highest, by source and worker
        self.unsent: dict[tuple[str, str], Report] = {}
        self.unsent_wants: dict[str, float] = {}
        self.thresholds: dict[str, list[Threshold]] = {here: []}
        self.announced: dict[str, float] = {}  # by the hub: the watermark of each source in its last message
        self.sent_at = BEGINNING
        self.due_at = END

    def make_report(self, source: str) -> Report:
        """Return the current reading of a source in this worker, with a new version."""
        version = self.versions.get((source, self.here), 0) + 1
        self.versions[source, self.here] = version
        return Report(source, self.here, version, self.sources[source].heard[self.here])

    def queue(self, report: Report) -> None:
        self.unsent[report.source, report.worker] = report
        is_urgent = self.here != self.hub and report.source in self.urgent
        self._send_within(REPORT_S if is_urgent else ROUTINE_S)

    def queue_want(self, bolt: str, watermark: float) -> None:
        self.unsent_wants[bolt] = watermark
        self._send_within(PROMPT_S if self.here == self.hub else REPORT_S)

    def hear(self, worker: str, bulletin: Bulletin) -> None:
        """Store the readings that are newer than the known ones. The hub also queues them for the other workers."""
        newer: dict[str, dict[str, Reading]] = {}
        for report in bulletin.reports:
            if report.version > self.versions.get((report.source, report.worker), 0):
                self.versions[report.source, report.worker] = report.version
                newer.setdefault(report.source, {})[report.worker] = report.reading
                if bulletin.thresholds is not None:
                    self.queue(report)
        for source, readings in newer.items():
            self.sources[source].hear_all(readings)
        if bulletin.thresholds is not None:
            self.thresholds[worker] = bulletin.thresholds

    def step(self, thresholds: list[Threshold], now: float) -> bytes:
        """Store this worker's thresholds. Returns the message to or from the hub, or b'' if none is due."""
        is_hub = self.here == self.hub
        if thresholds != self.thresholds[self.here]:
            self.thresholds[self.here] = thresholds
            if thresholds and not is_hub:
                self._send_within(REPORT_S)
        if is_hub and self.unsent and self.due_at > self.sent_at + PROMPT_S and self._has_reached_threshold():
            self._send_within(PROMPT_S)
        if now < self.due_at:
            return b""
        bulletin = Bulletin(list(self.unsent.values()), self.unsent_wants, None if is_hub else thresholds)
        self.unsent = {}
        self.unsent_wants = {}
        self.announced = {name: self.sources[name].combined.watermark for name in self.urgent}
        self.sent_at = now
        self.due_at = END
        return bulletin.encode()

    def _send_within(self, interval_s: float) -> None:
        self.due_at = min(self.due_at, self.sent_at + interval_s)

    def _has_reached_threshold(self) -> bool:
        for thresholds in self.thresholds.values():
            for source, time in thresholds:
                watermark = self.sources[source].combined.watermark
                # A source goes back when one of its tasks wakes up, and all workers hear of that directly.
                announced = min(self.announced.get(source, BEGINNING), watermark)
                self.announced[source] = announced
                if announced <= time <= watermark and announced < watermark:
                    return True
        return False
