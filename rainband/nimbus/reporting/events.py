"""Stores the events of all topologies as they happen, and answers the questions about them."""

from __future__ import annotations

import logging
from collections.abc import Callable

from msgspec.structs import replace

from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.reporting.timeline import Timeline
from rainband.nimbus.store.event_store import KEPT_S, EventStore
from rainband.records.events import Events, GetEvents
from rainband.records.statistics import Errors

log = logging.getLogger("rainband.nimbus")

EARLIER_ERRORS_MAX = 25


class EventRecorder:
    """Connects the timeline of the leader's core with the store, which outlasts the core."""

    def __init__(self, store: EventStore) -> None:
        self.store = store
        self._logged_trouble = ""

    def record(self, timeline: Timeline, wall: float) -> None:
        """Store the new events."""
        if events := timeline.take(wall):
            self.store.add(events, wall)
            if self.store.trouble and self.store.trouble != self._logged_trouble:
                log.warning("%s", self.store.trouble)
            self._logged_trouble = self.store.trouble

    def answer(self, request: GetEvents, find_entry: Callable[[str], TopologyEntry], wall: float) -> Events:
        """Return the requested events, even of a topology that has ended. `find_entry` raises for an unknown name."""
        seconds = KEPT_S if request.seconds is None else min(request.seconds, KEPT_S)
        events = self.store.read(request.name, wall - seconds, request.limit)
        if not events and not self.store.read(request.name, wall - KEPT_S, limit=1):
            find_entry(request.name)
        return Events(tuple(events))

    def add_earlier(self, errors: Errors, running: TopologyEntry, component: str | None, wall: float) -> Errors:
        """Add the newest errors that the versions before the `running` one have had in a component, or in any."""
        events = self.store.read_earlier_errors(running.name, running.row.submitted_at, wall - KEPT_S)
        wanted = [event for event in events if event.error is not None and component in (None, event.error.component)]
        return replace(errors, earlier=tuple(wanted[-EARLIER_ERRORS_MAX:]))
