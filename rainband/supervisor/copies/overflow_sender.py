"""Sends this host's overflow files to the hosts that Nimbus names: see `nimbus/hosts/overflow_hosts.py`."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path

from rainband.core.storage.local_files import sync_directory
from rainband.errors import RainbandError
from rainband.messaging.keys import Keys
from rainband.messaging.rpc.copy_client import CopyClient
from rainband.records.copies import Addressee, OverflowMove, StoreOverflow
from rainband.runtime.host.overflow_folders import claim_files, overflow_path

PIECE_BYTES = 4 << 20

logger = logging.getLogger("rainband.supervisor")


def send_folder(state: Path, move: OverflowMove, cluster_id: str, call: Callable[[StoreOverflow], object]) -> None:
    """Send each file, and delete it once the other host has stored it. Raises RainbandError or OSError."""
    to = Addressee(cluster_id, move.heir.supervisor)
    for path in claim_files(overflow_path(state, *move.folder)):
        size = path.stat().st_size
        with path.open("rb") as file:
            for offset in range(0, size, PIECE_BYTES):
                call(StoreOverflow(to, move.folder, path.name, size, offset, file.read(PIECE_BYTES)))
        path.unlink()
        sync_directory(path.parent)


class OverflowSender:
    """Carries out the moves of the supervisor with this `state` directory, on a thread."""

    def __init__(self, state: Path, keys: Keys) -> None:
        self._state = state
        self._keys = keys
        self._thread: threading.Thread | None = None
        self._troubles: dict[OverflowMove, str] = {}  # each is logged once

    def begin(self, moves: Sequence[OverflowMove], cluster_id: str) -> None:
        """Begin the moves, unless earlier ones are under way. Nimbus repeats each until its files are gone."""
        if moves and (self._thread is None or not self._thread.is_alive()):
            self._thread = threading.Thread(target=self._send, args=(moves, cluster_id), name="overflow", daemon=True)
            self._thread.start()

    def _send(self, moves: Sequence[OverflowMove], cluster_id: str) -> None:
        for move in moves:
            what = f"the overflow files of {move.folder[0]} to {move.heir.supervisor}"
            try:
                with closing(CopyClient(move.heir, self._keys)) as client:
                    send_folder(self._state, move, cluster_id, client.call)
            except (RainbandError, OSError) as error:
                if self._troubles.get(move) != str(error):
                    logger.warning("cannot move %s: %s", what, error)
                self._troubles[move] = str(error)
            else:
                logger.info("moved %s", what)
                self._troubles.pop(move, None)
