"""The faults and laws of hosts with separate disks.

H1 each host that a stored part names has all its files, unless its disk was lost
H2 no generation starts from an older checkpoint than the last complete one
H3 after the faults end, each part is on two hosts again, even in an idle topology, and no copy outlives its original
H4 killed topologies leave no copies

A disk is only taken away if the named hosts have the state without it. Otherwise its host just reboots.
"""

import shutil
from dataclasses import replace
from random import Random

import msgspec

from rainband.nimbus.checkpointing.checkpoint_records import read_checkpoint
from rainband.nimbus.entries import read_entries
from rainband.supervisor.disk import SupervisorMemory
from simulation.options import draw

OF_COPIES = ("lose_host", "wipe_host", "slow_partner", "full_partner", "cut_partner", "damage_copies")
BESIDES = (
    "kill_worker", "kill_host", "kill_supervisor", "stop_host", "isolate", "partition", "kill_nimbus", "pause", "drain",
    "rebalance", "rescale", "replace_topology", "kill_topology",
)  # fmt: skip
IN_FLIGHT_S = 2.5  # until the last messages of a host have arrived
COPIED_S = 30.0


def draw_lost_hosts(seed):
    """Return the options of a seed whose hosts have separate disks, and lose them."""
    rng = Random(f"lost hosts {seed}")
    return replace(
        draw(seed, roots=150),
        copies=True,
        stateful=True,
        id_bits=62,
        topologies=1,
        nimbuses=1,
        supervisors=rng.choice((2, 3, 3, 4)),
        slots=3,
        workers=rng.choice((1, 2, 3)),
        paced=rng.random() < 0.3,
        loss=rng.choice((0.0, 0.0, 0.02)),
        safety_s=20.0,
        rate=rng.choice((8.0, 30.0)),  # the faster source ends early, which leaves the topology idle
        per_fault_s=2.5,
        faults=tuple(sorted({"lose_host", "wipe_host", *rng.sample(OF_COPIES, 3), *rng.sample(BESIDES, 2)})),
    )


def list_stored_parts(world):
    """Return the parts that name hosts in the checkpoints from which a topology may start, each with its id."""
    values = world.disk.values
    parts = []
    for topology_id, entry in sorted(read_entries(values)[0].items()):
        last, start = read_checkpoint(values, topology_id), entry.row.start
        if last is not None and (start is None or start.number < last.number):
            parts += [(topology_id, part) for part in last.parts]
    return parts


def list_pending_parts(world):
    """Return the parts that may yet complete a checkpoint."""
    cores = [process.service._nimbus for process in world.living_nimbuses() if process.service.leads]
    return [
        (topology_id, part)
        for core in cores
        for topology_id, known in core._topologies.by_id.items()
        for part in known.checkpoints.parts.values()
        if part.number > known.checkpoints.number and part.generation == known.entry.assignment.generation
    ]


def can_spare(world, host, parts):
    """Whether other hosts can restore all that these parts have on `host`."""
    return all(
        any(world.host(name).disk.can_restore(topology_id, part) for name in part.hosts if name != host.name)
        for topology_id, part in parts
        if host.name in part.hosts
    )


class HostFaults:
    """The part of `Faults` that needs separate disks."""

    def _lose_host(self, fault):
        self._take_disk(fault, is_for_good=True)

    def _wipe_host(self, fault):
        """It returns under its old id, with an empty disk."""
        self._take_disk(fault, is_for_good=False)

    def _take_disk(self, fault, is_for_good):
        process = self._process(fault)
        host = process.host if process is not None and fault.size < 0.7 else self._host(fault.other)
        if host.powered:
            host.power_off()
            self.world.after(IN_FLIGHT_S, self._replace_disk, fault, host, is_for_good)

    def _replace_disk(self, fault, host, is_for_good):
        world = self.world
        if host.powered or host.disk.is_gone:
            return
        if can_spare(world, host, [*list_stored_parts(world), *list_pending_parts(world)]):
            world.note(f"host {host.name} loses its disk")
            world.lost_disks += 1
            host.disk.wipe()
            shutil.rmtree(host.files.topologies, ignore_errors=True)
            host.memory = SupervisorMemory(host.name, "token", host.ports)
            host.saved_memory = msgspec.json.encode(host.memory)
            host.homes, host.entered, host.sent = {}, {}, {}
            host.disk.is_gone = is_for_good and sum(not other.disk.is_gone for other in world.hosts) > 2
        self._later(fault, host.power_on)

    def _slow_partner(self, fault):
        self._host(fault.number).disk.slow_until = self.world.time + 2 * fault.lasts

    def _full_partner(self, fault):
        self._host(fault.number).disk.full_until = self.world.time + 2 * fault.lasts

    def _cut_partner(self, fault):
        """Only its copy port."""
        self._host(fault.number).disk.cut_until = self.world.time + 2 * fault.lasts

    def _damage_copies(self, fault):
        """A host goes down for longer than its lease, and meanwhile its copies are cut short."""
        world, process = self.world, self._process(fault)
        if process is None:
            return
        owner = process.host
        own_parts = [(topology_id, part) for topology_id, part in list_stored_parts(world) if owner.name in part.hosts]
        if not all(owner.disk.can_restore(*own) for own in own_parts):
            return
        owner.power_off()
        world.after(world.options.lease_s + 3.0 + fault.lasts, owner.power_on)
        for host in world.hosts:
            for path in host.disk.list_copies():
                if path.parent.name == owner.name:
                    path.write_bytes(path.read_bytes()[: int(fault.size * path.stat().st_size)])

    def heal_disks(self):
        for host in self.world.hosts:
            host.disk.slow_until = host.disk.full_until = host.disk.cut_until = 0.0


def check_named_hosts(world):
    """H1."""
    for topology_id, part in list_stored_parts(world):
        for host in map(world.host, part.hosts):
            if not host.disk.was_replaced and not host.disk.has_files(topology_id, part):
                world.wrong("H1", f"part {part.number} of {topology_id} names {host.name}, which lacks its files")


def check_start(world, old, new):
    """H2."""
    if old is None or old.assignment is None or old.assignment.generation == new.assignment.generation:
        return
    last, start = read_checkpoint(world.disk.values, new.topology_id), new.assignment.checkpoint
    if last is not None and (start is None or (start.parts and start.parts[0].number < last.number)):
        world.wrong("H2", f"generation {new.assignment.generation} starts from before checkpoint {last.number}")


def find_missing_copy(world):
    """Return what contradicts H3, or ''."""
    for topology_id, part in list_stored_parts(world):
        holders = [name for name in part.hosts if world.host(name).disk.has_files(topology_id, part)]
        if len(holders) < 2:
            return f"part {part.number} of {topology_id} names {part.hosts}, and is on {holders}"
    entries = read_entries(world.disk.values)[0]
    for host in world.hosts:
        for path in host.disk.list_copies():
            topology_id, owner = path.parts[-3:-1]
            is_running = topology_id in entries and owner in entries[topology_id].supervisors
            if is_running and not (world.host(owner).disk.own_folder(topology_id) / path.name).exists():
                return f"{host.name} still has a copy of {path.name}, which {owner} has deleted"
    return ""


def list_left_copies(world):
    """Return what contradicts H4."""
    return [f"{host.name}: {path.name}" for host in world.hosts for path in host.disk.list_copies()]
