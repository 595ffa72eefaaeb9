"""Reads the last checkpoints from the folder of daemons that have run for `rainband local -p`."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

from rainband.client.running import sleep
from rainband.core.clock import SystemClock
from rainband.errors import StateLocked
from rainband.nimbus.checkpointing.checkpoint_records import read_checkpoint
from rainband.nimbus.entries import read_entries
from rainband.nimbus.store.sqlite_store import FILE, SqliteStore
from rainband.records.checkpoints import Checkpoint
from rainband.supervisor import disk, processes
from rainband.topology.plan import Plan

END_S = 30.0  # for the daemons of a crashed run, which stop when they notice that
POLL_S = 0.1


def end_daemons(folder: Path) -> None:
    """Wait until no daemon uses `folder`, and kill the workers that outlive them. Raises StateLocked."""
    until = SystemClock.now() + END_S
    while True:
        try:
            _check_locks(folder)
            break
        except StateLocked:
            if SystemClock.now() >= until:
                raise
            sleep(POLL_S)
    for homes in folder.glob("supervisor-*/topologies"):
        for worker in processes.found_workers(homes):
            if (process := processes.adopt_process(worker.identity)) is not None:
                process.kill()
                process.close()


def _check_locks(folder: Path) -> None:
    for lock in folder.glob(f"supervisor-*/{disk.LOCK}"):
        os.close(disk.take_lock(lock, "Stop that process"))
    if (folder / "nimbus" / FILE).exists():
        SqliteStore(folder / "nimbus").close()


def read_last_checkpoints(folder: Path) -> Iterator[tuple[Plan, Checkpoint]]:
    """Yield each topology that has completed a checkpoint there. Raises ValueError if the store is damaged."""
    if not (folder / "nimbus" / FILE).exists():
        return
    with closing(SqliteStore(folder / "nimbus")) as store:
        values = store.read_all().values
    entries, damaged = read_entries(values)
    if damaged:
        raise ValueError("; ".join(damaged.values()))
    for topology_id, entry in entries.items():
        if (checkpoint := read_checkpoint(values, topology_id)) is not None:
            yield entry.plan, checkpoint
