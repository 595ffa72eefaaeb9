"""The connections that Nimbus makes to worker ports. Only a host that is on and reachable can refuse one."""

from rainband.nimbus.hosts.port_checker import CONNECT_S


class SimPortChecker:
    """Takes the place of the threads of one Nimbus process, and keeps its `refused_since` for the laws."""

    def __init__(self, process):
        self.process = process
        self.finished = []

    def begin(self, check):
        world, here = self.process.world, self.process.address
        host = world.host(check.supervisor)
        is_reached = world.wires.passes(here, check.host) and world.wires.passes(check.host, here)
        answers = host.powered and is_reached
        all_refused = answers and not any(f"{check.host}:{port}" in world.wires.boxes for port in check.ports)
        if all_refused:
            self.process.refused_since.setdefault(host.name, world.time)
        else:
            self.process.refused_since.pop(host.name, None)
        world.after(2 * world.options.delay_s if answers else CONNECT_S, self._end, check, all_refused)

    def _end(self, check, all_refused):
        self.finished.append((check, all_refused))
        if self.process.alive:
            self.process.wake()

    def take_finished(self):
        finished, self.finished = self.finished, []
        return finished

    def close(self):
        """Nothing runs."""
