"""Hosts with separate disks, whose supervisors copy their state files to each other. See `Options.copies`.

The disks are real folders, so the product's own code reads and writes them. Only the network and the threads are
simulated.
"""

import shutil
from concurrent.futures import Future
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from rainband.errors import ClusterUnavailable, RainbandError
from rainband.messaging.rpc.calls import error_of
from rainband.records.checkpoints import PassPart
from rainband.records.copies import Addressee, ReadFile
from rainband.records.heartbeats import DiskSpace
from rainband.records.requests import Failure
from rainband.runtime.checkpoints.copied_files import CopiedStateFiles
from rainband.runtime.checkpoints.pieces import DamagedFile
from rainband.runtime.checkpoints.storage import Listing
from rainband.runtime.host.copy_store import COPIES, CopyStore, find_copy, read_copy
from rainband.runtime.host.directories import STATE
from rainband.runtime.host.overflow_folders import OVERFLOW, list_filled_folders
from rainband.supervisor.copies.keeper import CopyKeeper
from rainband.supervisor.copies.overflow_sender import send_folder
from rainband.supervisor.copies.relay import PartRelay
from rainband.supervisor.copies.sending import OwnFiles
from simulation.stateful import SimStateFiles

COPY_PORT = 6698
UNANSWERED_S = 4.0
DISK_BYTES = 100 << 30


class HostDisk:
    """The state files of one host and the copies that it keeps, and the faults that concern them."""

    def __init__(self, host):
        self.host = host
        self.state = Path(host.world.directory, f"{host.name}-state")
        self.was_replaced = False
        self.is_gone = False  # and its host never returns
        self.slow_until = self.full_until = self.cut_until = 0.0

    def is_full(self):
        return self.host.world.time < self.full_until

    def own_folder(self, topology_id):
        return self.host.files.topologies / topology_id / STATE

    def list_copies(self):
        return sorted(path for path in (self.state / COPIES).rglob("*") if path.is_file())

    def list_overflowed(self):
        """Return the lines of its overflow files."""
        return [line for path in self.state.glob(f"{OVERFLOW}/*/*.jsonl") for line in path.read_text().splitlines()]

    def read(self, topology_id, name):
        """Return a file or its copy, as the supervisor does for a savepoint."""
        if (own := self.own_folder(topology_id) / name).exists():
            return own.read_bytes()
        if (copy := find_copy(self.state, topology_id, name)) is None:
            raise DamagedFile(f"{name} is gone")
        return read_copy(copy)

    def has_files(self, topology_id, part):
        """Whether they are all here, whole or not."""
        folder = self.own_folder(topology_id)
        if part.hosts[0] != self.host.name:
            folder = CopyStore(self.state, self.host.world.disk.cluster_id).root / topology_id / part.hosts[0]
        return all((folder / name).exists() for name in part.files)

    def can_restore(self, topology_id, part):
        written = self.host.world.submitted_topologies[topology_id].oracle.files
        try:
            return all(self.read(topology_id, name) == written.get(name) for name in part.files)
        except RainbandError:
            return False

    def wipe(self):
        """Delete the state files and the copies."""
        self.was_replaced = True
        shutil.rmtree(self.state, ignore_errors=True)
        for folder in self.host.files.topologies.glob(f"*/{STATE}"):
            shutil.rmtree(folder)


class SeparateStateFiles(SimStateFiles):
    """A worker reads only its own disk, and what it fetches. The oracle still gets all files, to judge them."""

    def __init__(self, process, oracle, assignment):
        world, host = process.world, process.host
        super().__init__(oracle.files, world.after, lambda: process.alive, process.incarnation)
        self.host = host
        self.topology_id = process.topology_id
        self.folder = host.disk.own_folder(process.topology_id)
        parts = () if assignment.checkpoint is None else assignment.checkpoint.parts
        fetched = self.folder.with_name(f"fetched-{process.port}")
        self.reader = CopiedStateFiles(self.folder, fetched, host.name, parts, self.fetch)

    def read(self, name):
        return self.reader.read(name)

    def fetch(self, supervisor, owner, name):
        world = self.host.world
        world.fetches += 1
        if supervisor == self.host.name:
            return CopyStore(self.host.disk.state, world.disk.cluster_id).read((self.topology_id, owner), name)
        request = ReadFile(Addressee(world.disk.cluster_id, supervisor), (self.topology_id, owner), name)
        return call_host(self.host, world.host(supervisor), request).data

    def adopt(self, name, read, path):
        self._put(name, read())
        return len(self.files[name])

    def _put(self, name, data):
        if self.alive():
            super()._put(name, data)
            self.folder.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_bytes(data)
            self.host.saved_homes.add(self.topology_id)

    def keep_only(self, prefix, names):
        super().keep_only(prefix, names)
        for path in self.folder.glob(f"{prefix}*"):
            if path.name not in names:
                path.unlink()

    def list_files(self):
        listing = Future()
        listing.set_result(Listing(frozenset(path.name for path in self.folder.glob("*"))))
        return listing


def can_reach(source, target):
    """Whether a request to the copy port of the host `target` gets an answer."""
    world = source.world
    if target.supervisor is None or target.supervisor.stopped or world.time < target.disk.cut_until:
        return False
    return world.wires.passes(source.address, target.address) and world.wires.passes(target.address, source.address)


def call_host(source, target, request):
    if not can_reach(source, target):
        raise ClusterUnavailable(f"{target.name} is not responding")
    response = target.supervisor.copies.keeper.answer(request)
    if isinstance(response, Failure):
        raise error_of(response)
    return response


class SimCopyService:
    """Stands for the `CopyService` of one supervisor process."""

    def __init__(self, supervisor):
        self.supervisor = supervisor
        self.host = host = supervisor.machine
        self.world = host.world
        self.files = OwnFiles(host.files.topologies, host.name)
        self.keeper = CopyKeeper(host.disk.state, host.files.topologies, host.memory, host.disk.is_full)
        self.relay = PartRelay(host.name, self.files, self.keeper, self.send_short)
        self.outcome = None  # of the last transfer: a method of the copier, and its arguments

    def send_short(self, passed):
        self.world.tell(self.host.name, PassPart(self.host.name, self.supervisor.incarnation, *passed))

    def complete(self, beat, now):
        space = DiskSpace(0 if self.host.disk.is_full() else DISK_BYTES, DISK_BYTES)
        beat = replace(self.relay.complete(beat, now), filled_overflow=list_filled_folders(self.host.disk.state))
        return replace(beat, copy_port=COPY_PORT, machine=self.host.name, disk=space)

    def follow(self, reply):
        for move in reply.overflow_moves:
            self.world.after(self.world.delay(), self.move_overflow, move)
        if (release := self.relay.follow(reply)) is not None:
            self.world.after(self.world.delay(), self.release, release)

    def move_overflow(self, move):
        def call(piece):
            call_host(self.host, self.world.host(move.heir.supervisor), piece)
            if self.world.loses():
                raise ClusterUnavailable("the answer is lost")

        if self.supervisor.running:
            with suppress(RainbandError):  # Nimbus repeats the move
                send_folder(self.host.disk.state, move, self.world.disk.cluster_id, call)

    def release(self, release):
        if self.supervisor.running:
            self.keeper.release(release)

    def advance(self, now):
        if self.outcome is not None:
            (record, *arguments), self.outcome = self.outcome, None
            record(*arguments, now)
        self.relay.pass_parts(now)
        if (transfer := self.relay.copier.begin_transfer(now)) is not None:
            self.world.after(self.world.delay(), self.send, transfer)

    def send(self, transfer):
        if not self.supervisor.running:
            return
        world, copier = self.world, self.relay.copier
        partner = world.host(transfer.partner.supervisor)
        takes_s = world.delay()
        if world.time < partner.disk.slow_until:
            takes_s += world.rpc.uniform(0.5, 3.0)
        try:
            held = self.files.send(transfer, world.disk.cluster_id, lambda sent: call_host(self.host, partner, sent))
            if world.loses():
                raise ClusterUnavailable("the answer is lost")
            outcome = copier.finish, transfer, held
        except RainbandError as error:
            outcome = copier.fail, transfer, error.message
            takes_s += UNANSWERED_S if isinstance(error, ClusterUnavailable) else 0.0
        world.after(takes_s, self.end_transfer, outcome)

    def end_transfer(self, outcome):
        self.outcome = outcome
        self.supervisor.wake()
