"""Saves the positions and dead letters of spouts without checkpoints: on their host, and for heartbeats to Nimbus."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from typing import Protocol

from rainband.errors import StoreError, ValueRefused
from rainband.messaging.codec.positions import TOO_LARGE_CURE, with_placement
from rainband.messaging.codec.values import encode_rows
from rainband.records.letters import letters_key
from rainband.runtime.checkpoints.files import LETTERS
from rainband.runtime.host.heartbeat_budget import POSITIONS_BYTES_MAX
from rainband.topology.position_log import PositionSnapshot, resolve_position
from rainband.worker.spouts.local_spout import LARGE_BYTES, LocalSpout, pause_after_save
from rainband.worker.tasks.turns import OnError

log = logging.getLogger("rainband.worker")


class SpoutPositions(Protocol):
    """Stores the positions of ReliableSpouts: see rainband.runtime.host.positions."""

    def get(self, component: str, task_index: int) -> bytes | None: ...

    def put_many(self, positions: dict[tuple[str, int], bytes]) -> None: ...


class PositionSaver:
    """Writes what has changed to `store`, and retries if that fails. `current` has the same for heartbeats, by task."""

    def __init__(
        self, store: SpoutPositions | None, placements: Mapping[int, int], pickle_types: frozenset[str], report: OnError
    ) -> None:
        self.store = store
        self.placements = placements
        self.pickle_types = pickle_types
        self.report = report
        self.current: dict[int, bytes] = {}
        self.snapshots: dict[int, PositionSnapshot] = {}  # from which `current` was encoded
        self.saved: dict[tuple[str, int], bytes] = {}
        self.unsaved: dict[tuple[str, int], bytes] = {}
        self.write_error: StoreError | None = None
        self.unencodable: set[int] = set()
        self.large_due_at = 0.0

    def save(self, spouts: Iterable[LocalSpout], may_defer: bool = False) -> None:
        """Store each spout's lowest unfinished position. With `may_defer`, large ones wait until they are due."""
        spouts = [spout for spout in spouts if spout.opened or not spout.letters.has_saved_discards]
        if self.store is None or not spouts:
            return
        clock = spouts[0].runner.clock
        began_at = clock()
        is_early = may_defer and began_at < self.large_due_at
        for spout in spouts:
            # In the same write, because the position has passed the rows of these letters.
            if spout.letters.version != spout.letters.saved_version:
                spout.move_excess_letters()
                pack = self.current[letters_key(spout.task)] = spout.letters.pack()
                self.unsaved[LETTERS, spout.task] = encode_rows([(self.placements.get(spout.task, 0), pack)])
            # A deploy continues from the position that a paused or finished spout reports.
            if spout.opened and not (is_early and self._is_large(spout) and spout.runner.active and not spout.drained):
                self._encode(spout)
        if self.unsaved and not (is_early and self.write_error):
            self._write(self.store)
        if not is_early and any(map(self._is_large, spouts)):
            self.large_due_at = clock() + pause_after_save(clock() - began_at)

    def forget(self, task: int) -> None:
        """Stop reporting a task that was closed."""
        self.current.pop(task, None)
        self.current.pop(letters_key(task), None)
        self.snapshots.pop(task, None)

    def find_problems(self, spouts: Iterable[LocalSpout]) -> dict[str, tuple[str, str]]:
        """Return the `position_problems` of a heartbeat."""
        problems = {}
        for spout in spouts:
            name = spout.component
            if spout.task in self.unencodable:
                problems[name] = "position() fails", "Correct it. `rainband errors` shows the error"
            elif self.write_error and (name, spout.context.task_index) in self.unsaved:
                problems[name] = self.write_error.message, self.write_error.fix or "Free up space or repair the disk"
            elif (size := len(self.current.get(spout.task, b""))) > POSITIONS_BYTES_MAX:
                reason = f"it has {size / 2**20:,.1f} MiB, and Nimbus accepts {POSITIONS_BYTES_MAX >> 20} MiB"
                problems[name] = f"{reason}, so only this host has it", TOO_LARGE_CURE
        return problems

    def _is_large(self, spout: LocalSpout) -> bool:
        return len(self.current.get(spout.task, b"")) > LARGE_BYTES

    def _encode(self, spout: LocalSpout) -> None:
        task, reliable = spout.task, spout.reliable
        if reliable is None or reliable.position is None or (reliable.runs_off_loop and not reliable.position_known):
            return
        last = self.snapshots.pop(task, None)
        try:
            is_unfinished, position = reliable.unfinished.lowest_position()
            if not is_unfinished:
                position = reliable.current_position()
            if not (last and isinstance(position, PositionSnapshot) and position.is_same(last)):
                self.current[task] = encode_rows([(resolve_position(position),)], self.pickle_types)
        except BaseException as error:
            self.unencodable.add(task)
            self.report(task, position_error(spout.component, error), None)
            return
        self.unencodable.discard(task)
        if isinstance(position, PositionSnapshot):
            self.snapshots[task] = position
        key = spout.component, spout.context.task_index
        data = with_placement(self.placements.get(task, 0), self.current[task])
        if key in self.unsaved or self.saved.get(key) != data:
            self.unsaved[key] = data

    def _write(self, store: SpoutPositions) -> None:
        try:
            store.put_many(self.unsaved)
        except StoreError as error:
            if self.write_error is None:
                log.warning("cannot store spout positions: %s", error)
            self.write_error = error
        else:
            self.saved.update(self.unsaved)
            self.unsaved = {}
            self.write_error = None


def position_error(component: str, error: BaseException) -> BaseException:
    """The error. If a value cannot be sent, it names the callback that returned it."""
    if isinstance(error, ValueRefused):
        return ValueRefused(f"position() of '{component}': {error.reason}", error.fix)
    return error
