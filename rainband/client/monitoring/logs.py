"""Reads the logs of a topology's workers through Nimbus, for the web UI and for `rainband logs`."""

from __future__ import annotations

from rainband.client.blobs import Control, expect
from rainband.client.running import sleep
from rainband.core.clock import Clock
from rainband.records.logs import GetLogs, LogQuery, Logs

LOGS_S = 5.0
POLL_S = 0.05


def search_logs(control: Control, query: LogQuery, clock: Clock, fresh: bool = False) -> Logs:
    """The entries from all supervisors that respond within LOGS_S seconds. `fresh` bypasses Nimbus's cache."""
    until = clock.now() + LOGS_S
    logs = expect(control.call(GetLogs(query, fresh)), Logs)
    while logs.silent and clock.now() < until:
        sleep(POLL_S)
        logs = expect(control.call(GetLogs(query)), Logs)
    return logs
