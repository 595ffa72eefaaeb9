"""Keeps *spares*: processes that have imported a topology's code, and become workers when a slot needs one.

They only save time: a slot that finds no suitable spare starts a new process. Nimbus orders the *planned* spares of a
deploy or rebalance. The supervisor itself keeps the *standing* ones, for crashes. `spare_rules.py` decides.

A successor has no home yet, so its spares start in a *staged* one. That is renamed later, and leaves a link for the
paths of the imported modules.
"""

from __future__ import annotations

import contextlib
import logging
import secrets
import shutil
import threading
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from math import inf
from pathlib import Path

import msgspec

from rainband.core.clock import SystemClock
from rainband.core.config.settings import Config
from rainband.core.logs.lines import Origin, as_text
from rainband.errors import RainbandError
from rainband.records.heartbeats import ErrorRecord, SpareReport
from rainband.records.placement import Assignment
from rainband.records.spares import NO_SPARE, SPARES, SpareOrder
from rainband.runtime.host.directories import STAGED, SpareFiles
from rainband.runtime.host.downloads import Call
from rainband.supervisor import processes
from rainband.supervisor.code import environments
from rainband.supervisor.code.localizer import localized, prepare_home
from rainband.supervisor.disk import SupervisorDisk
from rainband.supervisor.resources.host_shares import THREADS, HostShares
from rainband.supervisor.resources.memory_left import memory_left
from rainband.supervisor.resources.memory_limit import describe_excess, own_bytes
from rainband.supervisor.slots import spare_rules
from rainband.supervisor.slots.spare_rules import SpareHealth, SpareNeed
from rainband.topology.plan import Plan

LOADING_LOOK_S = 0.1
OUTPUT_SHOWN = 300

logger = logging.getLogger("rainband.supervisor")


@dataclass
class SpareGroup:
    """The planned spares of one order, or the standing spares of one topology."""

    plan: Plan
    home: Path
    topology_id: str
    is_standing: bool = False
    expected_bytes: int = 0  # for each spare
    unstarted: list[SpareNeed] = field(default_factory=list)
    staging_error: str = ""
    notice: ErrorRecord | None = None
    failures: int = 0
    retry_at: float = 0.0


@dataclass(eq=False)
class SpareProcess:
    group: SpareGroup
    need: SpareNeed
    files: SpareFiles
    process: processes.WatchedProcess
    health: SpareHealth


class Spares:
    """The spares of one supervisor. Only its main thread calls this."""

    def __init__(self, config: Config, disk: SupervisorDisk, shares: HostShares, host: str, call: Call) -> None:
        self._config = config
        self._disk = disk
        self._shares = shares
        self._host = host
        self._call = call
        self._clock = SystemClock()
        self._spares: list[SpareProcess] = []
        self._taken: dict[int, SpareFiles] = {}  # by port
        self._sizes: dict[str, int] = {}  # measured bytes of a spare, by bundle. A worker's include its state
        self._ending: list[processes.WatchedProcess] = []
        self._stagings: dict[Path, threading.Thread] = {}
        self.look_at = inf  # while spares load, a look every second is not enough
        self.groups: dict[str, SpareGroup] = {}  # by the token of the order, or by topology id if they are standing

    def follow(self, orders: Sequence[SpareOrder]) -> None:
        """Keep the planned spares of these orders, and the standing ones of assigned topologies. End all others."""
        for key in self.groups.keys() - {order.token for order in orders} - self._disk.memory.assignments.keys():
            for spare in self._list_spares(self.groups.pop(key)):
                self._end(spare)
        for order in orders:
            if order.token in self.groups:
                self.groups[order.token].topology_id = order.topology_id
            elif order.future is not None:
                with contextlib.suppress(RainbandError):  # the workers report a plan that this release cannot read
                    self.groups[order.token] = self._plan_group(order, order.future)
                    self.look_at = 0.0

    def _plan_group(self, order: SpareOrder, future: Assignment) -> SpareGroup:
        home = self._disk.topologies / f"{STAGED}{secrets.token_hex(8)}"
        group = SpareGroup(Plan.decode(order.plan), home, order.topology_id)
        group.expected_bytes = self._sizes.get(group.plan.bundle, order.memory_bytes)
        workers = self._disk.memory.workers
        kept_ports = {port for port, worker in workers.items() if worker.topology == order.topology_id}
        group.unstarted = [need for need in self._list_needs(group.plan, future) if need.port not in kept_ports]

        def stage() -> None:
            try:
                prepare_home(home, order.plan, self._call)
            except (RainbandError, OSError) as error:
                group.staging_error = f"its code could not be fetched: {error}"

        if order.topology_id and localized(self._disk.topologies, order.topology_id):
            group.home = self._disk.home(order.topology_id)
        else:
            self._stagings[home] = threading.Thread(target=stage, name="stage-spares", daemon=True)
            self._stagings[home].start()
        return group

    def _list_spares(self, group: SpareGroup) -> list[SpareProcess]:
        return [spare for spare in self._spares if spare.group is group]

    def _list_needs(self, plan: Plan, assignment: Assignment) -> list[SpareNeed]:
        least_mb = self._config["supervisor.worker.memory.mb"]
        return [
            spare_rules.describe_need(plan, assignment, slot, self._shares.threads(plan, assignment, slot), least_mb)
            for slot in sorted(assignment.slots())
            if slot.supervisor == self._disk.memory.supervisor
        ]

    def keep_standing(self, settled: Iterable[str], now: float) -> None:
        """Keep spares for crashes. They start only for the `settled` topologies, whose workers here all run."""
        for topology_id in settled:
            plan = self._shares.plan(topology_id)
            if plan is None or plan.config.get(SPARES) != "always":
                continue
            home = self._disk.home(topology_id)
            group = self.groups.setdefault(topology_id, SpareGroup(plan, home, topology_id, is_standing=True))
            needs = spare_rules.merge_needs(self._list_needs(plan, self._disk.memory.assignments[topology_id]))
            for spare in self._list_spares(group):
                if spare.need in needs:
                    needs.remove(spare.need)
                else:
                    self._end(spare)
            if needs and now >= group.retry_at:
                workers = [worker for worker in self._disk.memory.workers.values() if worker.topology == topology_id]
                sizes = (own_bytes(worker.identity.pid) for worker in workers)
                group.expected_bytes = self._sizes.get(plan.bundle) or max(sizes, default=0)
                group.unstarted = needs

    def look(self, now: float) -> None:
        """Start the spares whose code has arrived, give up those that have failed, and remove unused staged homes."""
        self._reap()
        self._stagings = {home: thread for home, thread in self._stagings.items() if thread.is_alive()}
        for spare in list(self._spares):
            self._check(spare, now)
        for group in self.groups.values():
            while group.unstarted and group.home not in self._stagings:
                need = group.unstarted.pop(0)
                if reason := group.staging_error or self._start(group, need, now):
                    self._give_notice(group, need, reason, now)
        is_loading = any(report.is_loading for report in self.report().values())
        self.look_at = now + LOADING_LOOK_S if is_loading else inf
        self._remove_staged()

    def _remove_staged(self) -> None:
        in_use = {*self._stagings, *[group.home for group in self.groups.values()]}
        with contextlib.suppress(OSError):
            for path in set(self._disk.topologies.glob(f"{STAGED}*")) - in_use:
                if not path.is_symlink():
                    shutil.rmtree(path, ignore_errors=True)
                elif not path.exists():
                    path.unlink()

    def _start(self, group: SpareGroup, need: SpareNeed, now: float) -> str:
        """Start a spare. Returns why it could not start, or ''."""
        if (left_bytes := memory_left()) is not None:
            loading = [spare for spare in self._spares if not spare.health.pulse]
            left_bytes -= sum(max(0, spare.group.expected_bytes - own_bytes(spare.process.pid)) for spare in loading)
        if obstacle := spare_rules.find_obstacle(need, group.expected_bytes, left_bytes):
            return obstacle
        stem = group.home / f"spare-{secrets.token_hex(4)}"
        files = SpareFiles(stem)
        components = [name for name in group.plan.components if name in need.components]
        arguments = ["--spare", str(stem), self._config["log.format"], *components]
        command = processes.python_command(processes.WORKER_MODULE, *arguments)
        try:
            command, env = environments.inside(group.home, command, {**self._shares.whole_host, THREADS: need.threads})
            process = processes.start_waiting(command, cwd=group.home, log=files.log, env=env)
        except OSError as error:
            return f"it could not be started: {error}"
        health = SpareHealth(self._config["supervisor.worker.start.timeout.secs"], now)
        self._spares.append(SpareProcess(group, need, files, process, health))
        return ""

    def _check(self, spare: SpareProcess, now: float) -> None:
        pulse = 0
        with contextlib.suppress(OSError):
            pulse = spare.files.pulse.stat().st_mtime_ns
        if spare.process.alive():
            if pulse and not spare.health.pulse:
                bundle = spare.group.plan.bundle
                self._sizes[bundle] = max(self._sizes.get(bundle, 0), own_bytes(spare.process.pid))
            sample = processes.take_sample(spare.process.identity, 0)
            reason = spare.health.check(pulse, sample is not None and sample.stopped, memory_left(), now)
            if not reason and spare.need.limit_mb is not None:
                reason = describe_excess(spare.process.pid, spare.need.limit_mb)
        else:
            reason = f"it ended with {spare.process.reap().cause}"
            with contextlib.suppress(OSError):
                if lines := spare.files.log.read_text(errors="replace").strip().splitlines():
                    reason += f". Its last output: {as_text(lines[-1])[:OUTPUT_SHOWN]}"
        if reason:
            self._give_up(spare, reason, now)

    def _give_up(self, spare: SpareProcess, reason: str, now: float) -> None:
        self._give_notice(spare.group, spare.need, reason, now)
        self._end(spare)
        self._reap()  # so that its memory, ports and locks are free for the next process

    def _give_notice(self, group: SpareGroup, need: SpareNeed, reason: str, now: float) -> None:
        where = f"of {group.plan.name} on supervisor {self._disk.memory.supervisor}"
        text = f"a spare {where} is not available, so a worker may take longer to start: {reason}"
        logger.warning("%s", text, extra={"origin": Origin(group.plan.name)})
        group.notice = ErrorRecord(
            "__system", 0, self._host, need.port, self._clock.wall(), text, count=0, code=NO_SPARE
        )
        group.failures += 1
        group.retry_at = now + spare_rules.retry_delay_s(group.failures)

    def move_in(self, topology_id: str) -> None:
        """Make the staged home of this topology's spares its real one."""
        for group in self.groups.values():
            if group.topology_id == topology_id and self._list_spares(group) and group.home.name.startswith(STAGED):
                with contextlib.suppress(OSError):  # then the code is fetched as usual
                    home = group.home.rename(self._disk.home(topology_id))
                    group.home.symlink_to(home.name)
                    group.home = home

    def take(self, topology_id: str, port: int, command: list[str]) -> processes.WatchedProcess | None:
        """Make a spare the worker that `command` would start. Returns None if there is no suitable one."""
        spares = [spare for spare in self._spares if spare.group.home.name == topology_id]
        if not spares or (assignment := self._disk.memory.assignments.get(topology_id)) is None:
            return None
        now = self._clock.now()
        needs = {need.port: need for need in self._list_needs(spares[0].group.plan, assignment)}
        suitable = [spare for spare in spares if port in needs and spare.need.suits(needs[port])]
        suitable.sort(key=lambda spare: (spare.group.is_standing, len(spare.need.components ^ needs[port].components)))
        for spare in suitable:
            self._check(spare, now)
            if spare in self._spares and spare.health.pulse:
                with contextlib.suppress(OSError):
                    return self._promote(spare, port, command)
        # These could take a port or a lock from the process that starts instead.
        for spare in set(spares).intersection(self._spares):
            if not spare.health.pulse:
                self._give_up(spare, "it was still importing", now)
            elif not any(map(spare.need.suits, needs.values())):
                self._give_up(spare, "the placement has changed", now)
        return None

    def _promote(self, spare: SpareProcess, port: int, command: list[str]) -> processes.WatchedProcess:
        if port in self._taken:
            self._taken.pop(port).remove()
        spare.files.command.write_bytes(msgspec.json.encode(command))
        spare.process.give_order(sets_free=True)
        self._spares.remove(spare)
        self._taken[port] = spare.files
        spare.group.failures = 0
        return spare.process

    def list_homes(self) -> list[str]:
        return [group.home.name for group in self.groups.values()]

    def report(self) -> dict[str, SpareReport]:
        reports = {}
        for key, group in self.groups.items():
            loaded = [bool(spare.health.pulse) for spare in self._list_spares(group)]
            reports[key] = SpareReport(sum(loaded), bool(group.unstarted) or not all(loaded), group.notice)
        return reports

    def close(self) -> None:
        for spare in list(self._spares):
            self._end(spare)
        self._reap()

    def _reap(self) -> None:
        while self._ending:
            self._ending.pop().end()

    def _end(self, spare: SpareProcess) -> None:
        self._spares.remove(spare)
        spare.process.kill()
        self._ending.append(spare.process)  # freeing a large model takes a while, which a pause must not wait for
        spare.files.remove()
