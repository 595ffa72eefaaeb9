"""Calls the callbacks at the start and end of tasks and pauses: open, seek, prepare, activate, deactivate, close,
cleanup.

An error in `open` or `prepare` ends the worker. An error in any other callback is reported, and the worker continues.
This also loads and stores the positions of ReliableSpouts and, without checkpoints, their dead letters.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable
from typing import Any, Protocol

from rainband.errors import ValueRefused
from rainband.host.heartbeat_budget import PositionTurns
from rainband.messaging.values import decode_rows, encode_rows
from rainband.records.letters import letters_key
from rainband.state.files import LETTERS
from rainband.state.misspelling import Misspellings
from rainband.worker.offloop.calls import OffLoopCalls
from rainband.worker.offloop.spouts import OffLoopSpoutTask
from rainband.worker.savepoints import decode_position
from rainband.worker.tasks.local_task import LocalTask
from rainband.worker.tasks.stateful import StatefulTask
from rainband.worker.tasks.turns import OnError


class SpoutPositions(Protocol):
    """Stores the positions of ReliableSpouts: see rainband.cluster.positions."""

    def get(self, component: str, task_index: int) -> bytes | None: ...

    def put_many(self, positions: dict[tuple[str, int], bytes]) -> None: ...


class ComponentLifecycle:
    """Opens, pauses and closes tasks. `active` says whether the spouts run. `report` records errors of user code.

    While `may_open` is false, the topology is inactive, and may stay so. New spouts then wait in `unopened`.

    `placement_numbers` has the placement number of each task here, `handed_positions` the spout positions from the
    assignment, and `reached_positions` the current ones, which are sent in heartbeats.
    """

    def __init__(
        self, offloop: OffLoopCalls, positions: SpoutPositions | None, pickle_types: frozenset[str], report: OnError
    ) -> None:
        self.offloop = offloop
        self.positions = positions
        self.pickle_types = pickle_types
        self.report = report
        self.active = False
        self.may_open = True
        self.survivors: Container[int] = ()
        self.unopened: list[LocalTask] = []
        self.opened_tasks: list[LocalTask] = []
        self.saved: dict[tuple[str, int], bytes] = {}
        self.placement_numbers: dict[int, int] = {}
        self.handed_positions: dict[int, bytes] = {}
        self.reached_positions: dict[int, bytes] = {}
        self.turns: PositionTurns[int] = PositionTurns()

    def start(self, tasks: Iterable[LocalTask]) -> bool:
        """Prepare the bolts, then open the spouts. Returns False at the first error."""
        return all(
            self.open(local_task)
            for local_task in sorted(tasks, key=lambda local_task: (local_task.spout is not None, local_task.task))
        )

    def open(self, local_task: LocalTask) -> bool:
        """Call `open` or `prepare`. Returns False if it raises. A spout that may not be opened yet waits in `unopened`.
        """
        self.load_letters(local_task)
        is_open = local_task.task in self.survivors  # from the last generation
        if local_task.spout is not None and not self.may_open and not is_open:
            self.unopened.append(local_task)
            return True
        try:
            if is_open:
                pass
            elif local_task.spout is not None:
                self.offloop.call(local_task, local_task.instance.open, local_task.context)
                self.seek(local_task)
                self.learn_position(local_task)
                if local_task.saved is not None:
                    self.continue_from(local_task, *local_task.saved)
            else:
                self.offloop.call(local_task, local_task.instance.prepare, local_task.context)
        except BaseException as error:
            self.report(local_task.task, error, None)
            return False
        local_task.opened = True
        if isinstance(bolt := local_task.bolt, StatefulTask) and bolt.tables:
            bolt.on_cut = Misspellings(local_task.instance, bolt.tables, local_task.context.report_notice).check
        if self.positions is None and local_task.reliable is not None and local_task.reliable.position is not None:
            # The position is in the checkpoints. Nimbus only has to know that no row is lost with this worker.
            self.reached_positions[local_task.task] = b""
        self.opened_tasks.append(local_task)
        if local_task.tick_s is not None:
            local_task.tick_due = self.offloop.run_queue.now + local_task.tick_s
        if local_task.spout is not None and self.active:
            local_task.spout.active = True
        return True

    def take_unopened(self) -> list[LocalTask]:
        """The spouts that waited and may be opened now."""
        if not self.may_open:
            return []
        taken, self.unopened = self.unopened, []
        return taken

    def learn_position(self, local_task: LocalTask) -> None:
        """Ask a spout that runs off the loop for its position before it continues to read."""
        if local_task.reliable is None or not local_task.reliable.runs_off_loop:
            return
        try:
            self.offloop.call(local_task, local_task.reliable.ask_position)
        except BaseException as error:
            self.report(local_task.task, error, None)

    def seek(self, local_task: LocalTask) -> None:
        """Continue where this placement of the task stopped, or else at the position in the assignment."""
        if not local_task.can_seek or self.positions is None:
            return
        stored = self.positions.get(local_task.component, local_task.context.task_index)
        handed = self.handed_positions.get(local_task.task)
        if stored is not None:
            number, position = decode_rows(stored, self.pickle_types)[0]
            # If the task has run elsewhere since this was stored, the position in the assignment is newer.
            if number == self.placement_numbers.get(local_task.task) or handed is None:
                self.offloop.call(local_task, local_task.seek, position)
                return
        if handed is not None:
            self.offloop.call(local_task, local_task.seek, decode_position(handed, self.pickle_types))

    def load_letters(self, local_task: LocalTask) -> None:
        """Give a spout the letters that this placement of the task has stored, or else those in the assignment."""
        if self.positions is None or local_task.spout is None or local_task.letters.version:
            return
        pack: Any = self.handed_positions.get(letters_key(local_task.task))
        stored = self.positions.get(LETTERS, local_task.task)
        if stored is not None:
            number, own = decode_rows(stored)[0]
            if number == self.placement_numbers.get(local_task.task) or pack is None:
                pack = own
        if pack is not None:
            local_task.letters.unpack(pack)

    def continue_from(self, local_task: LocalTask, position: object, finished: bool) -> None:
        """Let a spout continue from its position in a checkpoint, as soon as it is open."""
        reliable = local_task.reliable
        if reliable is None or reliable.position is None:
            return
        if local_task in self.unopened:
            local_task.saved = position, finished
            return
        local_task.saved = None
        self.offloop.call(local_task, local_task.seek, position)
        self.learn_position(local_task)
        if finished:
            reliable.finish()

    def set_active(self, active: bool) -> None:
        """Start or pause the spouts, and call their `activate` or `deactivate`."""
        for local_task in self.opened_tasks:
            if local_task.spout is not None and local_task.opened and local_task.spout.active is not active:
                local_task.spout.active = active
                local_task.spout.idle_until = 0.0
                if active is not self.active:
                    self.notify(local_task, local_task.instance.activate if active else local_task.instance.deactivate)
        self.active = active

    def notify(self, local_task: LocalTask, function: Callable[[], object]) -> None:
        """Call a function without waiting for it, because a call of next_tuple may be waiting for its source."""
        self.offloop.notify(local_task, function, lambda error: self.report(local_task.task, error, None))

    def close(self, local_task: LocalTask) -> None:
        """Call the last callback of a task, and wait for it."""
        if self.deactivate(local_task):
            try:
                self.offloop.call(local_task, closing_callback(local_task))
            except BaseException as error:
                self.report(local_task.task, error, None)

    def close_moved(self, local_task: LocalTask) -> None:
        """Close a task that has moved away, without waiting for it, because the other tasks here continue."""
        if self.deactivate(local_task):
            if isinstance(local_task.spout, OffLoopSpoutTask):
                local_task.spout.move_away()
            self.notify(local_task, closing_callback(local_task))

    def deactivate(self, local_task: LocalTask) -> bool:
        """Mark the task as closed. Returns whether it was open."""
        opened, local_task.opened = local_task.opened, False
        self.offloop.mailboxes.close(local_task.task)
        if local_task in self.unopened:
            self.unopened.remove(local_task)
        if opened:
            self.opened_tasks.remove(local_task)
            self.reached_positions.pop(local_task.task, None)
            self.reached_positions.pop(letters_key(local_task.task), None)
            if local_task.spout is not None:
                local_task.spout.active = False
        return opened

    def save_positions(self, tasks: list[LocalTask]) -> None:
        """Store the lowest unfinished position of each ReliableSpout that has one, if it has changed."""
        if self.positions is None:
            return
        changed: dict[tuple[str, int], bytes] = {}
        for local_task in tasks:
            # In the same write, because the position has passed the rows of these letters.
            task, letters = local_task.task, local_task.letters
            if local_task.opened and letters.version != letters.saved_version:
                pack = self.reached_positions[letters_key(task)] = letters.pack()
                changed[LETTERS, task] = encode_rows([(self.placement_numbers.get(task, 0), pack)])
            reliable = local_task.reliable
            if reliable is None or reliable.position is None or not local_task.opened:
                continue
            if reliable.runs_off_loop and not reliable.position_known:
                continue
            try:
                unfinished, position = reliable.unfinished.lowest_position()
                if not unfinished:
                    position = reliable.current_position()
                data = encode_rows([(self.placement_numbers.get(local_task.task, 0), position)], self.pickle_types)
                self.reached_positions[local_task.task] = encode_rows([(position,)], self.pickle_types)
            except BaseException as error:
                self.report(local_task.task, position_error(local_task.component, error), None)
                continue
            key = (local_task.component, local_task.context.task_index)
            if self.saved.get(key) != data:
                changed[key] = data
        if changed:
            self.positions.put_many(changed)
            self.saved.update(changed)


def closing_callback(local_task: LocalTask) -> Callable[[], object]:
    last: Callable[[], object] = (
        local_task.instance.close if local_task.spout is not None else local_task.instance.cleanup
    )
    return last


def position_error(component: str, error: BaseException) -> BaseException:
    """The error. If a value cannot be sent, it names the callback that returned it."""
    if isinstance(error, ValueRefused):
        return ValueRefused(f"position() of '{component}': {error.reason}", error.fix)
    return error
