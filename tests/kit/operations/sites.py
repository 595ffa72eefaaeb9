"""The cluster of a run in virtual time. `faults.operations.RealSite` has the same methods."""

from rainband import LocalCluster
from rainband.client import drains
from rainband.records.drains import Drain
from rainband.testing.calls import call_function

HOSTS = 3
SETTINGS = {"nimbus.supervisor.timeout.secs": 6}
SHARED_STATE = {"topology.state.url": "memory://state"}  # the hosts of a LocalCluster keep no copies for each other


class VirtualSite:
    """It has a spare host for each of `losses`, because a lost one cannot return."""

    patience_s = 40

    def __init__(self, seed, losses=0):
        self.seed = seed
        self.hosts = HOSTS + losses
        self.cluster = self.start_cluster()

    def start_cluster(self):
        # With all values checked, keyed steps would take no shortcuts.
        options = {"check_values": "sample", "burst": 50, "supervisors": self.hosts, "slots": 2, "config": SETTINGS}
        return LocalCluster(virtual_clock=True, seed=self.seed, **options)

    def close(self):
        self.cluster.close(quiet=True)

    def now(self):
        return self.cluster.now

    def pause(self, seconds):
        self.cluster.advance(seconds)

    def submit(self, topology, config, **options):
        return self.cluster.submit(topology, config=config | SHARED_STATE, **options)

    def call(self, function, request):
        """Call it as `drive_topology` does, which cannot run the job, because it replaces spouts and sinks."""

        def run_until(has_replied):
            return self.cluster.run(self.patience_s, lambda _: has_replied())

        return call_function(self.cluster.do(lambda engine: engine.running_workers()), function, request, run_until)

    def kill_worker(self, slot):
        self.cluster.kill_worker(port=slot.port)

    def drain(self, host):
        for request in Drain(host), Drain(host, "undo"):
            drains.drain(self.cluster, request, self.patience_s, self.now, self.pause)

    def lose_host(self, host, running):
        self.cluster.kill_host(host)

    def replace_cluster(self):
        now = self.now()
        self.close()
        self.seed += 1000
        self.cluster = self.start_cluster()
        self.cluster.clock.advance(now)
        self.cluster.do(lambda engine: engine.report())
