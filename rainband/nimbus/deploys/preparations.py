"""Decides how long processes wait for a deploy or rebalance: its load check, and its spare workers. Pure.

Each reply to a heartbeat lists what the supervisor should keep, and it ends the rest. These processes only save time,
so nothing is stored. After a change of leader, workers may start without them.
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from dataclasses import dataclass, field

from msgspec.structs import replace

from rainband.nimbus.deploys.lifecycle import Phase
from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.placement import assignments
from rainband.nimbus.topologies import KnownTopologies
from rainband.records.deploys import CheckLoad, LoadResult
from rainband.records.heartbeats import ErrorRecord, HeartbeatReply, SupervisorHeartbeat
from rainband.records.placement import Assignment
from rainband.records.spares import SPARES, SpareOrder, StartSpares

ABANDONED_S = 10.0  # without a request of the client, outside the pause
UNANSWERED_S = 5.0  # a supervisor that has not answered by then is not awaited
SLOW_IMPORT_S = 3.0


@dataclass
class Preparation:
    """One deploy or rebalance that changes the topology `old_id` to `new`."""

    token: str
    old_id: str
    new: TopologyEntry
    asked_at: float
    is_rebalance: bool = False
    new_id: str = ""  # the topology that may take the spares, once it exists
    check_host: str = ""  # the supervisor whose load check stays
    import_s: float = 0.0
    memory_bytes: int = 0
    future: Assignment | None = None
    spare_hosts: set[str] = field(default_factory=set)
    ordered_at: float = 0.0
    is_loading: dict[str, bool] = field(default_factory=dict)  # by the supervisors that have the order
    is_ready: bool = False


class Preparations:
    """The newest deploy or rebalance of each topology. New workers have `launch_s` to take their spares."""

    def __init__(self, topologies: KnownTopologies, launch_s: float) -> None:
        self._topologies = topologies
        self._launch_s = launch_s
        self._by_name: dict[str, Preparation] = {}

    def begin_deploy(self, request: CheckLoad, new: TopologyEntry, hosts: Set[str], now: float) -> None:
        """Record the first load check of a deploy. If state will follow, the process on one of the `hosts` stays."""
        old = self._topologies.capacity.named(new.name)
        if old is None:
            return
        preparation = self._by_name.get(new.name)
        if preparation is None or preparation.token != request.token:
            if preparation and old.phase is not Phase.RUNNING:
                return  # a handover is under way, and needs its processes
            self.end(new.name)
            preparation = self._by_name[new.name] = Preparation(request.token, old.topology_id, new, now)
        preparation.asked_at = now
        if request.stays and old.plan.has_state:
            preparation.check_host = min(hosts, default="")

    def is_deploying(self, name: str) -> bool:
        """Whether a client is in the middle of a deploy of this topology."""
        return name in self._by_name and not self._by_name[name].is_rebalance

    def find_check_host(self, name: str) -> set[str]:
        """Return the supervisor whose process waits to check the state of this topology, if there is one."""
        if name not in self._by_name:
            return set()
        return {self._by_name[name].check_host} & self._topologies.registry.able_to_load()

    def renew(self, name: str, now: float) -> None:
        """Record that the client of a deploy is still there."""
        if name in self._by_name:
            self._by_name[name].asked_at = now

    def is_deploy_ready(self, request: StartSpares, now: float) -> bool:
        """Order the spares of a deploy. Returns whether each has loaded or failed."""
        self.advance(now)
        preparation = self._by_name.get(request.name)
        if preparation is None or preparation.token != request.token:
            return True  # its check has ended, and spares could take a port from the process that replaces it
        preparation.asked_at = now
        return self._is_ready(preparation, request.renamed, now)

    def is_rebalance_ready(self, old: TopologyEntry, new: TopologyEntry, now: float) -> bool:
        """Order the spares of a rebalance. Returns whether each has loaded or failed."""
        if not new.plan.wants_spares:
            return True
        if old.name not in self._by_name:
            token = f"rebalance:{self._topologies.epoch}:{old.name}:{now}"
            new_id = old.topology_id if new.topology_id == old.topology_id else ""
            self._by_name[old.name] = Preparation(token, old.topology_id, new, now, is_rebalance=True, new_id=new_id)
        preparation = self._by_name[old.name]
        return not preparation.is_rebalance or self._is_ready(preparation, {}, now)

    def _is_ready(self, preparation: Preparation, renamed: Mapping[str, str], now: float) -> bool:
        if preparation.future is None:
            self._order_spares(preparation, renamed, now)
        may_answer = now < preparation.ordered_at + UNANSWERED_S
        hosts = preparation.spare_hosts & self._topologies.registry.able_to_load()
        preparation.is_ready |= not any(preparation.is_loading.get(host, may_answer) for host in hosts)
        return preparation.is_ready

    def _order_spares(self, preparation: Preparation, renamed: Mapping[str, str], now: float) -> None:
        topologies = self._topologies
        new = preparation.new
        old = topologies.find(new.name)
        schedule = topologies.schedule_after(old.entry, new, renamed)
        drops = topologies.drops.count(new.name)
        placed = assignments.with_schedule(new, schedule, topologies.registry, {}, topologies.epoch, drops=drops)
        kept_slots = old.entry.slots if new.topology_id == old.entry.topology_id else set()
        preparation.future = placed.assignment
        preparation.spare_hosts = {slot.supervisor for slot in placed.slots - kept_slots}
        preparation.ordered_at = now
        if not preparation.memory_bytes:  # no load check has measured this code
            beats = filter(None, map(old.reports.beat, old.entry.slots))
            preparation.memory_bytes = max([beat.rss_bytes for beat in beats], default=0)
        topologies.to_notify |= preparation.spare_hosts

    def end(self, name: str) -> None:
        """End what waits for the deploy or rebalance of this topology."""
        if (preparation := self._by_name.pop(name, None)) is not None:
            self._topologies.to_notify |= preparation.spare_hosts

    def abandon(self, token: str) -> None:
        for name in [name for name, preparation in self._by_name.items() if preparation.token == token]:
            self.end(name)

    def advance(self, now: float) -> None:
        """Follow handovers, and forget what is finished or abandoned."""
        for name, preparation in list(self._by_name.items()):
            entry = self._topologies.capacity.named(name)
            if entry and not preparation.new_id and entry.topology_id != preparation.old_id:
                self._follow_handover(preparation, entry, now)
            if entry is None or self._is_over(preparation, entry, now):
                self.end(name)

    def _follow_handover(self, preparation: Preparation, entry: TopologyEntry, now: float) -> None:
        if entry.plan != preparation.new.plan:  # another deploy was faster
            return
        preparation.new_id = entry.topology_id
        preparation.asked_at = now
        preparation.check_host = ""
        if preparation.import_s > SLOW_IMPORT_S and not entry.plan.wants_spares:
            text = (
                f"the code of {entry.name} takes {preparation.import_s:.1f} s to import, which pauses its results in "
                f"each deploy. To import it while the old workers still run, set {SPARES}=planned"
            )
            advice = ErrorRecord("__system", 0, "", 0, entry.row.submitted_at, text, count=0)
            self._topologies.by_id[entry.topology_id].slow_import = advice

    def _is_over(self, preparation: Preparation, entry: TopologyEntry, now: float) -> bool:
        if entry.phase is Phase.KILLING or entry.topology_id != (preparation.new_id or preparation.old_id):
            return True
        if entry.phase is not Phase.RUNNING:  # behind a backlog, a pause can last for any time
            return False
        if preparation.new_id:
            reports = self._topologies.by_id[entry.topology_id].reports
            return all(map(reports.has_started, entry.slots)) or now >= preparation.asked_at + self._launch_s
        return preparation.is_rebalance or now >= preparation.asked_at + ABANDONED_S

    def hear(self, beat: SupervisorHeartbeat) -> None:
        """Record a supervisor's measurements, the progress of its spares, and its notices."""
        owners = {}
        for preparation in self._by_name.values():
            owners[preparation.token] = preparation.new_id
            result = (beat.load_results or {}).get(preparation.token, LoadResult())
            preparation.import_s = max(preparation.import_s, result.import_s)
            preparation.memory_bytes = max(preparation.memory_bytes, result.memory_bytes)
            if preparation.token in beat.spares:
                preparation.is_loading[beat.supervisor] = beat.spares[preparation.token].is_loading
            else:
                preparation.is_loading.pop(beat.supervisor, None)
        for key, report in beat.spares.items():
            if report.notice and (known := self._topologies.by_id.get(owners.get(key, key))):
                known.reports.error_log.add([report.notice])

    def add_orders(self, reply: HeartbeatReply, supervisor: str) -> HeartbeatReply:
        """Return the reply with the load checks and spares that this supervisor should keep."""
        for preparation in self._by_name.values():
            if supervisor == preparation.check_host:
                reply = replace(reply, staying_checks=(*reply.staying_checks, preparation.token))
            if supervisor in preparation.spare_hosts:
                order = SpareOrder(preparation.token, preparation.new_id, memory_bytes=preparation.memory_bytes)
                if not preparation.is_ready and supervisor not in preparation.is_loading:
                    order = replace(order, plan=preparation.new.plan.encode(), future=preparation.future)
                reply = replace(reply, spare_orders=(*reply.spare_orders, order))
        return reply
