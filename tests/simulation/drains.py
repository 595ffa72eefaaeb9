"""Somebody drains a host, and takes it away with its state files as soon as Nimbus says that it is empty."""

from functools import partial

from rainband.nimbus.checkpointing.checkpoint_records import read_checkpoint
from rainband.nimbus.entries import read_entries
from rainband.records.drains import Drain, DrainProgress
from rainband.records.requests import Failure
from simulation.client import ASK_S, REST_S
from simulation.lost_hosts import can_spare, list_stored_parts


def check_copy_may_go(world, host, topology_id=None):
    """A14: a host keeps the files that it has sent until the topology that starts from them has a checkpoint."""
    for entry in read_entries(world.disk.values)[0].values():
        start, last = entry.row.start, read_checkpoint(world.disk.values, entry.topology_id)
        is_restoring = start is not None and (last is None or last.number <= start.number)
        if is_restoring and host in start.sent_by and topology_id in (None, start.taken_from):
            world.wrong("A14", f"{host} gives up its copy of the state from which {entry.topology_id} starts")


class HostDrain:
    """Is in `client.draining` until the drain is undone, `lasts` seconds after the host has left."""

    def __init__(self, world, host, lasts):
        self.world, self.host, self.lasts = world, host, lasts
        world.client.draining.add(host.name)
        self.ask("begin")

    def ask(self, action):
        self.world.ask("client", Drain(self.host.name, action), partial(self.answered, action), ASK_S)

    def answered(self, action, reply):
        world = self.world
        is_refused = isinstance(reply, Failure) and reply.code == "refused"
        if not is_refused and (not isinstance(reply, DrainProgress) or reply.is_early):
            world.after(REST_S, self.ask, action)
        elif action == "undo":
            world.client.draining.remove(self.host.name)
        elif is_refused or reply.stuck:
            self.ask("undo")
        elif reply.left:
            world.after(REST_S, self.ask, "look")
        else:
            self.leave()

    def leave(self):
        world, host = self.world, self.host
        world.note(f"host {host.name} is drained")
        for entry in read_entries(world.disk.values)[0].values():
            if host.name in entry.supervisors:
                world.wrong("A13", f"{host.name} is said to be drained, but {entry.topology_id} is still there")
        check_copy_may_go(world, host.name)
        if world.options.copies:
            if not can_spare(world, host, list_stored_parts(world)):
                world.wrong("A13", f"{host.name} is said to be drained, but it has the last copy of some state")
            if host.disk.list_overflowed():
                world.wrong("A13", f"{host.name} is said to be drained, but it has overflowed dead letters")
            host.disk.wipe()
        host.sent.clear()
        host.power_off()
        while host.state_files:
            host.state_files.pop().lose()
        world.after(self.lasts, host.power_on)
        world.after(self.lasts, self.ask, "undo")
