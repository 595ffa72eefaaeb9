"""The threads and sockets for copies: one thread sends this host's files, and one serves the copy port."""

from __future__ import annotations

import logging
import queue
import threading
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

import msgspec

from rainband.errors import RainbandError, Refused
from rainband.messaging.keys import Keys
from rainband.messaging.rpc.calls import RpcServer
from rainband.messaging.rpc.copy_client import CopyClient
from rainband.messaging.zeromq.own_address import OwnName
from rainband.records.copies import CopyRequest
from rainband.records.heartbeats import HeartbeatReply, SupervisorHeartbeat
from rainband.runtime.host.disk_space import is_nearly_full
from rainband.runtime.host.machine import read_machine_id
from rainband.runtime.host.overflow_folders import list_filled_folders
from rainband.supervisor.copies.copier import Passed, Transfer
from rainband.supervisor.copies.keeper import CopyKeeper, Release
from rainband.supervisor.copies.overflow_sender import OverflowSender
from rainband.supervisor.copies.relay import PartRelay
from rainband.supervisor.copies.sending import OwnFiles
from rainband.supervisor.disk import SupervisorDisk

POLL_S = 60.0
CLOSE_S = 5.0
TROUBLE_CHARACTERS_MAX = 200

logger = logging.getLogger("rainband.supervisor")
_requests = msgspec.msgpack.Decoder(CopyRequest)


class TransferResult(NamedTuple):
    """The files that the partner has after a transfer, or the `trouble` with which it has failed."""

    transfer: Transfer
    held: tuple[str, ...] = ()
    trouble: str = ""


class CopyService:
    """All that a supervisor does for copies. Only its main thread calls this. `wake` causes a pass of that thread.

    It listens on `port`, or on any free port if that is 0 or in use.
    """

    def __init__(
        self,
        disk: SupervisorDisk,
        port: int,
        keys: Keys,
        send_short: Callable[[Passed], None],
        wake: Callable[[], None],
    ) -> None:
        self.files = OwnFiles(disk.topologies, disk.memory.supervisor)
        self._keeper = CopyKeeper(disk.state, disk.topologies, disk.memory, partial(is_nearly_full, disk.state))
        self.relay = PartRelay(disk.memory.supervisor, self.files, self._keeper, send_short)
        self._memory = disk.memory
        self._state = disk.state
        self._overflow_sender = OverflowSender(disk.state, keys)
        self._port = port
        self._keys = keys
        self._sender = Sender(self.files, keys, wake)
        self._listener: Listener | None = None
        self._listen_trouble = ""

    def listen(self, host: str) -> None:
        """Open the port, or follow a new address. A failure is logged once, and the next call tries again."""
        if self._listener is not None:
            if self._listener.is_at(host):
                return
            self._listener.close()
            self._listener = None
        try:
            self._listener = Listener(host, self._bind(host), self._keeper)
            self._listen_trouble = ""
        except RainbandError as error:
            if error.message != self._listen_trouble:
                logger.warning("cannot take copies of state files: %s", error.message)
            self._listen_trouble = error.message

    @property
    def has_peers(self) -> bool:
        """Whether it has a partner or keeps copies, so that other hosts may need its address."""
        return self.relay.copier.partner is not None or bool(self._keeper.list_folders())

    def _bind(self, host: str) -> RpcServer:
        try:
            return RpcServer(host, self._port, self._keys, _requests)
        except Refused:  # usually another supervisor of this machine has that port
            return RpcServer(host, 0, self._keys, _requests)

    def advance(self, now: float) -> None:
        """Take the result of the last transfer, pass parts on, and begin the next transfer."""
        copier = self.relay.copier
        if (result := self._sender.take_result()) is not None:
            if not result.trouble:
                copier.finish(result.transfer, result.held, now)
            else:
                if not copier.trouble and result.transfer.partner == copier.partner:
                    logger.warning("cannot copy state files: %s", result.trouble)
                copier.fail(result.transfer, result.trouble, now)
        self.relay.pass_parts(now)
        if (transfer := copier.begin_transfer(now)) is not None:
            self._sender.begin(transfer, self._memory.cluster_id)

    def complete(self, beat: SupervisorHeartbeat, now: float) -> SupervisorHeartbeat:
        """Return the heartbeat as `PartRelay.complete` does, with this host's copy port, machine and overflow."""
        port = 0 if self._listener is None else self._listener.port
        return msgspec.structs.replace(
            self.relay.complete(beat, now),
            copy_port=port,
            machine=read_machine_id(),
            filled_overflow=list_filled_folders(self._state),
        )

    def follow(self, reply: HeartbeatReply) -> None:
        """Process Nimbus's answer to a heartbeat. Each answer repeats which copies may go."""
        self._overflow_sender.begin(reply.overflow_moves, self._memory.cluster_id)
        release = self.relay.follow(reply)
        if release is not None and self._listener is not None:
            self._listener.release(release)

    def close(self) -> None:
        self._sender.close()
        if self._listener is not None:
            self._listener.close()


class Sender:
    """Carries out transfers on a thread, which starts with the first one."""

    def __init__(self, files: OwnFiles, keys: Keys, wake: Callable[[], None]) -> None:
        self._files = files
        self._keys = keys
        self._wake = wake
        self._orders: queue.SimpleQueue[tuple[Transfer, str] | None] = queue.SimpleQueue()
        self._results: queue.SimpleQueue[TransferResult] = queue.SimpleQueue()
        self._thread = threading.Thread(target=self._run, name="copy-sender", daemon=True)
        self._client: CopyClient | None = None
        self._is_closed = False

    def begin(self, transfer: Transfer, cluster_id: str) -> None:
        self._orders.put((transfer, cluster_id))
        if self._thread.ident is None:
            self._thread.start()

    def take_result(self) -> TransferResult | None:
        return None if self._results.empty() else self._results.get()

    def close(self) -> None:
        """End the thread after its transfer. That is not awaited, because the partner may hang."""
        self._is_closed = True
        self._orders.put(None)

    def _run(self) -> None:
        while (order := self._orders.get()) is not None:
            self._results.put(self._send(*order))
            if not self._is_closed:
                self._wake()
        self._disconnect()

    def _send(self, transfer: Transfer, cluster_id: str) -> TransferResult:
        if self._client is not None and self._client.partner != transfer.partner:
            self._disconnect()
        try:
            if self._client is None:
                self._client = CopyClient(transfer.partner, self._keys)
            return TransferResult(transfer, self._files.send(transfer, cluster_id, self._client.call))
        except RainbandError as error:
            trouble = error.message
        except OSError as error:
            trouble = f"cannot read {error.filename}: {error.strerror or error}"
        return TransferResult(transfer, trouble=trouble[:TROUBLE_CHARACTERS_MAX])

    def _disconnect(self) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None


class Listener:
    """Serves the copy port of `host` on a thread, which also deletes the released folders."""

    def __init__(self, host: str, server: RpcServer, keeper: CopyKeeper) -> None:
        self.port = server.port
        self._host = host
        self._name = OwnName(host, server.ip)
        self._server = server
        self._keeper = keeper
        self._releases: queue.SimpleQueue[Release] = queue.SimpleQueue()
        self._is_closing = False
        self._thread = threading.Thread(target=self._serve, name="copy-server", daemon=True)
        self._thread.start()

    def is_at(self, host: str) -> bool:
        """Whether it listens on the address that `host` has now."""
        return host == self._host and not self._name.find_new_address()

    def release(self, release: Release) -> None:
        self._releases.put(release)
        self._server.wake()

    def close(self) -> None:
        self._is_closing = True
        self._server.wake()
        self._thread.join(CLOSE_S)

    def _serve(self) -> None:
        while not self._is_closing:
            for peer, number, request in self._server.poll(POLL_S):
                assert isinstance(request, CopyRequest)
                self._server.reply(peer, number, self._keeper.answer(request))
            while not self._releases.empty():
                self._keeper.release(self._releases.get())
        self._server.close()
