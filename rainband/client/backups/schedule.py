"""Takes savepoints on a schedule. It runs on a thread of the leading Nimbus, as one more client of it.

It stores nothing of its own. The names of the files say when the last savepoint was taken, so any leader can continue.
"""

from __future__ import annotations

import contextlib
import logging
import secrets
import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from rainband.client.backups.archive import with_savepoint, write_scheduled
from rainband.client.blobs import Control, expect
from rainband.core.clock import Clock, SystemClock
from rainband.core.config.settings import Config
from rainband.core.config.sources import expand_home
from rainband.errors import RainbandError, Refused, SavepointOutdated, TopologyNotFound
from rainband.messaging.keys import cluster_keys
from rainband.messaging.rpc.calls import RpcClient, acting_for
from rainband.records.backups import SCHEDULED, ScheduleReport
from rainband.records.placement import TopologyStatus
from rainband.records.requests import GetTopology
from rainband.records.statistics import TopologySummary
from rainband.runtime.checkpoints.savepoint_folder import SavepointFolder
from rainband.topology.plan import Plan

log = logging.getLogger("rainband.nimbus")

LOOK_S = 1.0
RETRY_S = 300.0  # a savepoint that fails may have paused the spouts for a minute
CALL_S = 30.0
TICK_S = 0.001

Scheduled = Sequence[tuple[Plan, str]]  # each plan with the id of its lineage


@dataclass
class Progress:
    """The savepoints of one topology. Times are wall times, and `saved_at` is None until its folder has been read."""

    saved_at: float | None = None
    failed_at: float = 0.0
    problem: str = ""
    reported: ScheduleReport | None = None


class SavepointSchedule:
    """Each savepoint is first written to the local file `spare`."""

    def __init__(self, control: Control, spare: Path, clock: Clock) -> None:
        self._control = control
        self._spare = spare
        self._clock = clock
        self._progress: dict[tuple[str, str, str], Progress] = {}

    def look(self, plans: Scheduled) -> None:
        """Take the savepoints that are due, one after the other, and tell Nimbus the results."""
        before, self._progress = self._progress, {}
        for plan, lineage in plans:
            config = Config(plan.config)
            key = plan.name, lineage, config["topology.savepoint.url"]
            progress = self._progress[key] = before.get(key, Progress())
            retry_s = min(RETRY_S, config["topology.savepoint.interval.secs"])
            if not progress.problem or self._has_passed(retry_s, since=progress.failed_at):
                self._attempt(plan.name, lineage, config, progress)
            report = ScheduleReport(plan.name, progress.saved_at or 0.0, progress.problem)
            if report != progress.reported:
                with contextlib.suppress(RainbandError):  # it is sent again at the next look
                    self._control.call(report)
                    progress.reported = report

    def _has_passed(self, seconds: float, since: float) -> bool:
        """After the clock was set back, `since` may lie in the future. Then the wait is over, to be safe."""
        return not since <= self._clock.wall() < since + seconds

    def _attempt(self, name: str, lineage: str, config: Config, progress: Progress) -> None:
        try:
            if progress.saved_at is None:
                times = SavepointFolder(config["topology.savepoint.url"], name, lineage).times()
                progress.saved_at, progress.problem = min(max(times, default=0.0), self._clock.wall()), ""
            is_due = self._has_passed(config["topology.savepoint.interval.secs"], since=progress.saved_at)
            if (is_due or progress.problem) and self._can_be_saved(name):
                self._save(name, lineage, config, progress)
        except SavepointOutdated, TopologyNotFound:
            pass  # an order of a user has come first
        except Exception as error:  # whatever it is, the other topologies still need their savepoints
            progress.problem = error.message if isinstance(error, RainbandError) else repr(error)
            progress.failed_at = self._clock.wall()
            log.error("the scheduled savepoint of %s has failed: %s", name, progress.problem)

    def _can_be_saved(self, name: str) -> bool:
        summary = expect(self._control.call(GetTopology(name)), TopologySummary)
        is_settled = summary.status in (TopologyStatus.ACTIVE, TopologyStatus.INACTIVE)
        slots = {one.slot for one in summary.assignment.placements} if summary.assignment is not None else ()
        return is_settled and summary.workers_running >= len(slots) > 0

    def _save(self, name: str, lineage: str, config: Config, progress: Progress) -> None:
        folder = SavepointFolder(config["topology.savepoint.url"], name, lineage)
        folder.check_spelling()
        try:
            found = with_savepoint(self._control, name, SCHEDULED + secrets.token_hex(16))
        except Refused:
            if self._can_be_saved(name):
                raise
            return  # a user's order has begun meanwhile, or a worker has died
        if found.lineage is not None and found.lineage.id != lineage:
            return  # another topology has taken the name meanwhile
        self._spare.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        try:
            write_scheduled(self._spare, found, self._control)
            older = folder.times()
            # Restores go by the names, so the new file must sort last even after the clock was set back.
            folder.put(self._spare, max(found.at, max(older, default=0.0) + TICK_S))
        finally:
            self._spare.unlink(missing_ok=True)
        progress.saved_at, progress.problem = self._clock.wall(), ""
        log.info("%s: a scheduled savepoint is stored in %s", found.topology_id, folder.url)
        for at in older[::-1][config["topology.savepoint.kept"] - 1 :]:
            folder.delete(at)


@contextlib.contextmanager
def saving_on_schedule(plans: Callable[[], Scheduled], address: str, config: Config) -> Iterator[None]:
    """Inside this block, take savepoints of the `plans` through the Nimbus at `address`, whose `config` this is."""
    stopping = threading.Event()
    spare, keys = expand_home(config["state.dir"]) / "nimbus" / "scheduled.savepoint", cluster_keys(config["keys.dir"])

    def run() -> None:
        acting_for.set("schedule")
        while not stopping.wait(LOOK_S):
            if plans():  # most clusters never need the connection
                with contextlib.closing(RpcClient(address, CALL_S, keys=keys)) as control:
                    schedule = SavepointSchedule(control, spare, SystemClock())
                    while (wanted := plans()) and not stopping.is_set():
                        schedule.look(wanted)
                        stopping.wait(LOOK_S)

    # Nobody waits for the thread, because a bucket that does not answer must not hold up the end of Nimbus.
    threading.Thread(target=run, name="savepoints", daemon=True).start()
    try:
        yield
    finally:
        stopping.set()
