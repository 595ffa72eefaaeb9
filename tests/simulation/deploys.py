"""Deploys of topologies with state: the real client, and the real load checks and warm-ups on real directories."""

import contextlib
import shutil
import threading
from pathlib import Path

from rainband.client.deploys.submission import deliver
from rainband.client.savepoints import UNCHANGED
from rainband.errors import ClusterUnavailable, RainbandError
from rainband.messaging.rpc.calls import error_of
from rainband.records.deploys import LoadResult
from rainband.records.requests import Failure, Piece
from rainband.runtime.checkpoints.key_group_assignments import needed_files, selected
from rainband.runtime.host.directories import database_path
from rainband.topology.plan import Plan
from rainband.worker.checkpointing.restore.savepoints import check_savepoint
from rainband.worker.process.savepoint_files import SavepointFiles
from rainband.worker.process.warm_up import take_over, warm_up
from simulation.client import ASK_S

LOAD_S = (0.1, 0.5, 4.0)  # the last is so long that another round follows


class Killed(BaseException):
    pass


class DeployingClient:
    """Runs on a thread, but only while the world waits for it. From `dies_at` on it sends nothing more."""

    def __init__(self, world, request, dies_at):
        self.world, self.dies_at = world, dies_at
        self.own_turn, self.worlds_turn = threading.Semaphore(0), threading.Semaphore(0)
        self.reply = self.error = None
        self.is_over = False
        world.client.deploying.append(self)
        threading.Thread(target=self.run, args=(request,), daemon=True).start()
        self.resume()

    def run(self, request):
        self.own_turn.acquire()
        load = self.world.loads[request.name]
        try:
            deliver(self, request, load.plan.bundle, load.bundle, None, UNCHANGED, self.pause)
            self.world.note("deployed")
        except (Killed, RainbandError) as error:
            self.world.note(f"not deployed: {type(error).__name__}")
            if "cannot continue from this savepoint" in str(error):
                self.error = error
        except Exception as error:
            self.error = error
        self.is_over = True
        self.world.client.deploying.remove(self)
        self.worlds_turn.release()

    def resume(self, reply=None):
        if not self.is_over:
            self.reply = reply
            self.own_turn.release()
            self.worlds_turn.acquire()
            if self.error is not None:
                raise self.error

    def wait(self, begin):
        if self.world.time >= self.dies_at:
            raise Killed
        begin()
        self.worlds_turn.release()
        self.own_turn.acquire()
        return self.reply

    def pause(self, seconds):
        self.wait(lambda: self.world.after(seconds, self.resume))

    def call(self, request):
        reply = self.wait(lambda: self.world.ask("client", request, self.resume, ASK_S))
        if reply is None:
            raise ClusterUnavailable("no answer")
        if isinstance(reply, Failure):
            raise error_of(reply)
        return reply

    def kill(self):
        self.dies_at = 0.0
        self.resume()


class HostFiles:
    """The directory of one host. Downloads from Nimbus take no time, and never fail."""

    def __init__(self, world, name):
        self.world = world
        self.topologies = Path(world.directory, name)

    def home(self, topology_id):
        (home := self.topologies / topology_id).mkdir(parents=True, exist_ok=True)
        return home

    def remove_home(self, topology_id):
        shutil.rmtree(self.topologies / topology_id, ignore_errors=True)

    def lose_databases(self):
        """They are not synced, so they are not trusted after a boot."""
        for path in self.topologies.glob("*/rows-*"):
            path.unlink()

    def download(self, request):
        data = self.world.uploaded[request.digest]
        data = data if request.selection is None else selected(data, request.selection)
        return Piece(data[request.offset : request.offset + request.length], len(data))

    def savepoint_files(self, assignment, plan, slot):
        """As a worker process that begins a generation."""
        start, home = assignment.checkpoint, self.home(assignment.topology_id)
        if start is None or not start.plan:
            return self.world.uploaded.__getitem__
        take_over(home, slot.port, start.taken_from, home / f"fetched-{slot.port}")
        self.world.inherited += database_path(home, slot.port).exists()
        tasks = [task for task, placement in assignment.placements_by_task().items() if placement.slot == slot]
        shares = needed_files(start, plan, tasks)
        return SavepointFiles(start, shares, self.topologies, home / f"fetched-{slot.port}", self.download).read

    def load(self, request):
        """As the process of a load check."""
        plan, savepoint = Plan.decode(request.plan), request.savepoint
        self.topologies.mkdir(exist_ok=True)
        for future in request.warm_ups:
            self.world.note(f"warm-up of port {future.port} with checkpoint {savepoint.number}")
            with contextlib.suppress(RainbandError, OSError):
                warm_up(self.topologies, savepoint, plan, future, self.download)
        if savepoint is None or request.warm_ups:
            return LoadResult()
        try:
            read, checked = self.world.uploaded.__getitem__, set(request.checked)
            unloadable = check_savepoint(savepoint, read, plan, checked=checked, is_early=request.is_early)
        except RainbandError as error:
            return LoadResult(error.message, error.fix)
        return LoadResult(is_whole=not unloadable, unloadable=unloadable)
