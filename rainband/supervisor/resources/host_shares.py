"""Gives each worker its share of the host's cores and GPUs, through the variables that numeric libraries read."""

from __future__ import annotations

import contextlib
import logging
import math
from collections.abc import Mapping

from rainband.core.config.resources import CPU, GPU
from rainband.errors import RainbandError
from rainband.records.placement import Assignment, Slot
from rainband.runtime.host.directories import read_plan
from rainband.supervisor.assignment_changes import wanted_by_port
from rainband.supervisor.disk import SupervisorDisk
from rainband.supervisor.resources.devices import allocate, devices_in, overcommitted
from rainband.topology.plan import Plan

THREADS, DEVICES = "OMP_NUM_THREADS", "CUDA_VISIBLE_DEVICES"

logger = logging.getLogger("rainband.supervisor")


def threads_of(plan: Plan, assignment: Assignment, slot: Slot, cores: float, shares_cores: bool) -> int:
    """The threads for the worker on `slot`, whose host offers `cores`."""
    executors = [placement.executor for placement in assignment.on(slot)]
    bolts = [one.component for one in executors if plan.components[one.component].kind == "bolt"]
    reserved = plan.resources_of(executors).get(CPU)
    # A bolt that reserves nothing may be the one that needs the cores.
    if reserved and all(CPU in plan.resources.get(bolt, {}) for bolt in bolts):
        return math.ceil(reserved)
    supervisors = {slot.supervisor}
    if shares_cores:
        address = assignment.hosts.get(slot.supervisor)
        supervisors |= {name for name, host in assignment.hosts.items() if host == address}
    workers_here = {slot, *[other for other in assignment.slots() if other.supervisor in supervisors]}
    return max(1, int(cores / len(workers_here)))


class HostShares:
    """`inherited` are the supervisor's variables for its workers. `allocation` has the GPUs of each port.

    With `shares_cores`, other supervisors at the same address offer the same cores, as in a local cluster.
    """

    def __init__(self, disk: SupervisorDisk, inherited: Mapping[str, str], cores: float, shares_cores: bool) -> None:
        self._disk = disk
        self._cores = cores
        self._shares_cores = shares_cores
        self._sets_threads = not inherited.get(THREADS)
        self._devices = devices_in(inherited.get(DEVICES, ""))
        self._plans: dict[str, Plan] = {}
        self._reserved: dict[int, float] = {}
        self.whole_host = {**inherited, THREADS: inherited.get(THREADS) or str(max(1, int(cores)))}
        held = {port: worker.devices for port, worker in disk.memory.workers.items() if worker.devices}
        self.allocation = held if self._devices else {}

    def environment(self, topology_id: str, port: int) -> dict[str, str]:
        """The variables of a worker that starts now."""
        variables, memory = dict(self.whole_host), self._disk.memory
        plan, assignment = self.plan(topology_id), memory.assignments.get(topology_id)
        if plan is not None and assignment is not None:
            variables[THREADS] = self.threads(plan, assignment, Slot(memory.supervisor, port))
        if port in self.allocation:
            variables[DEVICES] = ",".join(self.allocation[port])
        return variables

    def threads(self, plan: Plan, assignment: Assignment, slot: Slot) -> str:
        if not self._sets_threads:
            return self.whole_host[THREADS]
        return str(threads_of(plan, assignment, slot, self._cores, self._shares_cores))

    def update(self) -> None:
        """Adapt to the current assignments."""
        memory = self._disk.memory
        self._plans = {name: plan for name, plan in self._plans.items() if name in memory.assignments}
        if not self._devices:
            return
        reserved = {}
        for port, topology_id in wanted_by_port(memory.assignments, memory.supervisor).items():
            if (plan := self.plan(topology_id)) is not None:  # or else its code has not arrived yet
                placements = memory.assignments[topology_id].on(Slot(memory.supervisor, port))
                reserved[port] = plan.resources_of([one.executor for one in placements]).get(GPU, 0.0)
        if reserved != self._reserved:
            self._reserved, self.allocation = reserved, allocate(self._devices, reserved, self.allocation)
            for device, excess in overcommitted(self.allocation, reserved).items():
                fix = f"Reserve fractions that add up to 1, and offer no more GPUs than {DEVICES} lists"
                logger.warning("GPU %s is overcommitted: its workers reserve gpu=%g. %s", device, 1 + excess, fix)

    def plan(self, topology_id: str) -> Plan | None:
        if topology_id not in self._plans:
            with contextlib.suppress(RainbandError):  # the worker reports a damaged plan
                if (plan := read_plan(self._disk.home(topology_id))) is not None:
                    self._plans[topology_id] = plan
        return self._plans.get(topology_id)
