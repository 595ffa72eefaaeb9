"""Stops rows that crash their process. After its third crash, such a row fails without being executed.

After a crash, the next process on the slot records the rows that it is executing in a file. A row that was being
executed at two crashes is refused for REFUSING_S. Rows that were being executed at one crash run one after the other.
Otherwise those that run beside the deadly one, in async calls or on other threads, would be refused with it.

Another file exists while a component has begun rows but completed none, since then the host may be at fault.

Only crashes count. When a worker is killed from outside, the supervisor removes the file, and a worker that ends
normally removes it itself.
"""

from __future__ import annotations

import asyncio
import inspect
import mmap
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from math import inf
from pathlib import Path
from threading import Lock
from typing import Any, Final

import msgspec

from rainband.errors import FailTuple
from rainband.errors.broken_process import breaks_process, may_come_from_device
from rainband.runtime.host.directories import EXECUTING, SUSPECTS, UNPROVEN, write_file
from rainband.worker.process.row_digests import DIGEST_BYTES, digest_of

CAREFUL_S: Final = 60.0
REFUSING_S: Final = 600.0  # from a row's first refusal, because a spout may replay it much later
CRASHES: Final = 2
ALONE_S: Final = 1.0  # a call that is not async waits no longer for another, because it may hold up the worker's loop
SIZE: Final = DIGEST_BYTES
CALLS: Final = 65_536  # rows that can be recorded at once
ALONE: Final = 0  # the place in the file of the suspect whose turn it is


class ExecutingRows:
    """The rows that this process is executing, for `Surroundings.instruments`. `refused` has those of past crashes."""

    @staticmethod
    def after_crash(home: Path, port: int, now: Callable[[], float]) -> ExecutingRows | None:
        """For a process that has just started. None if the previous one did not crash."""
        path = home / f"{EXECUTING}-{port}"
        if path.exists():
            return ExecutingRows(home, port, now)
        path.touch(mode=0o600)
        return None

    def __init__(self, home: Path, port: int, now: Callable[[], float]) -> None:
        self.now = now
        self.until = inf  # counted from the first call, because loading a model may take longer than CAREFUL_S
        self.refuses_until = inf
        path = home / f"{EXECUTING}-{port}"
        crashed_in = rows_in(path)
        own = home / f"{SUSPECTS}-{port}"
        if len(crashed_in) > 1:
            # Another worker may have made them suspects meanwhile. Running beside the deadly row twice proves nothing.
            crashed_in -= known_suspects(home).keys() - {path.read_bytes()[ALONE : ALONE + SIZE]}
        if crashed_in:
            write_file(own, msgspec.msgpack.encode(dict(suspects_in(own) + Counter(crashed_in))))
        known = known_suspects(home)
        self.refused = frozenset(row for row, crashes in known.items() if crashes >= CRASHES)
        self.suspects = frozenset(known) - self.refused
        self.refusing: set[str] = set()  # the components that have refused a row
        self.ban_ends: dict[bytes, float] = {}
        self.alone = Lock()
        self.has_completed: dict[str, bool] = {}  # by component, once it has begun a row
        self.failed: dict[str, list[bytes]] = {}  # by component, those of the first device error since a success
        self.completing = Lock()
        self.unproven = home / f"{UNPROVEN}-{port}"
        self.unproven.unlink(missing_ok=True)
        path.write_bytes(bytes(SIZE * CALLS))
        with path.open("r+b") as file:
            self.memory = mmap.mmap(file.fileno(), 0)
        self.free = list(range(ALONE + SIZE, SIZE * CALLS, SIZE))

    def sees_plain_rows(self) -> bool:
        return False

    def wrap_emit(self, component: str, task: int, emit: Callable[..., Any]) -> Callable[..., Any]:
        return emit

    def settled(self, component: str, task: int, message_id: object, done: bool) -> None:
        """Ignored."""

    def added(self, local_task: Any) -> None:
        """Ignored."""

    def wrap_execute(self, component: str, task: int, execute: Callable[..., Any]) -> Callable[..., Any]:
        """Until `self.until`, record the rows of each call."""

        def recorded(given: Any) -> Any:
            if self.now() >= self.refuses_until:
                return execute(given)
            for argument, rows in self.calls_for(component, given):
                is_alone = not self.suspects.isdisjoint(rows) and self.alone.acquire(timeout=ALONE_S)
                places = [self.begin(row, is_alone) for row in rows]
                self.note_progress(component, has_completed=False)
                try:
                    result = execute(argument)
                    self.failed.pop(component, None)
                except Exception as error:
                    places = self.note_error(component, error, rows, places)
                    raise
                finally:
                    self.end(places)
                    self.note_progress(component, has_completed=True)
            return result

        async def recorded_awaited(given: Any) -> Any:
            if self.now() >= self.refuses_until:
                return await execute(given)
            for argument, rows in self.calls_for(component, given):
                is_alone = False
                while not self.suspects.isdisjoint(rows) and not is_alone and self.now() < self.until:
                    await asyncio.sleep(0.01)
                    is_alone = self.alone.acquire(blocking=False)
                places = [self.begin(row, is_alone) for row in rows]
                self.note_progress(component, has_completed=False)
                try:
                    result = await execute(argument)
                    self.failed.pop(component, None)
                except Exception as error:
                    places = self.note_error(component, error, rows, places)
                    raise
                finally:
                    self.end(places)
                    self.note_progress(component, has_completed=True)
            return result

        return recorded_awaited if inspect.iscoroutinefunction(execute) else recorded

    def calls_for(self, component: str, given: Any) -> list[tuple[Any, list[bytes]]]:
        """The argument of each call for a tuple or a batch, and the rows to record. Raises FailTuple if one is refused.

        A batch stays whole as long as no row is a suspect, because most crashes are not a row's fault.
        """
        now = self.now()
        if self.until == inf:
            self.until = self.refuses_until = now + CAREFUL_S
        if now >= self.until and component not in self.refusing:
            return [(given, [])]
        tups = given if isinstance(given, list) else [given]
        rows = [row_of(component, tup) for tup in tups]
        for row in self.refused.intersection(rows):
            ban_ends = self.ban_ends.setdefault(row, now + REFUSING_S)
            if now < ban_ends:
                self.refusing.add(component)
                self.refuses_until = max(self.refuses_until, ban_ends)
                raise FailTuple(f"{CRASHES} worker processes crashed while executing it")
        if now >= self.until:
            return [(given, [])]
        if len(tups) > 1 and (self.suspects or len(tups) > len(self.free)):
            return [([tup], [row]) for tup, row in zip(tups, rows, strict=True)]
        return [(given, rows)]

    def note_error(self, component: str, error: Exception, rows: list[bytes], places: list[int]) -> list[int]:
        """Return the places to clear. After an error that is about to end the process, its rows stay in the file.

        They are those of the first error that may have come from a device, since the component last succeeded. A
        library such as cuBLAS reports the cause in its own words, and only the next row gets CUDA's error.
        """
        if not breaks_process(error):
            if may_come_from_device(error):
                self.failed.setdefault(component, rows)
            return places
        first = self.failed.get(component, rows)
        if first is rows:
            return []
        for row in first:
            self.begin(row)
        return places

    def note_progress(self, component: str, has_completed: bool) -> None:
        """Record that a call begins, or has ended without a crash. Only the first calls of a component do any work."""
        if self.has_completed.get(component) in (True, has_completed):
            return
        with self.completing, suppress(OSError):  # a full disk must not fail the row
            self.has_completed[component] = has_completed or self.has_completed.get(component, False)
            if all(self.has_completed.values()):
                self.unproven.unlink(missing_ok=True)
            else:
                self.unproven.touch(mode=0o600)

    def begin(self, row: bytes, is_alone: bool = False) -> int:
        """Record a row, and return its place in the file, or -1 if that is full."""
        if not is_alone and not self.free:
            return -1
        place = ALONE if is_alone else self.free.pop()
        self.memory[place : place + SIZE] = row
        return place

    def end(self, places: list[int]) -> None:
        for place in places:
            if place < 0:
                continue
            self.memory[place : place + SIZE] = bytes(SIZE)
            if place == ALONE:
                self.alone.release()
            else:
                self.free.append(place)


def row_of(component: str, tup: Any) -> bytes:
    """A hash that stands for the row in the files."""
    return digest_of([component, *tup.values])


def rows_in(path: Path) -> set[bytes]:
    """The rows that a dead process has left in its file."""
    try:
        data = path.read_bytes()
    except OSError:
        return set()
    return {data[at : at + SIZE] for at in range(0, len(data), SIZE)} - {bytes(SIZE)}


def known_suspects(home: Path) -> Counter[bytes]:
    """The number of crashes for each row, in all workers of this host."""
    return sum([suspects_in(found) for found in home.glob(f"{SUSPECTS}-*")], Counter[bytes]())


def suspects_in(path: Path) -> Counter[bytes]:
    """The number of crashes for each row."""
    try:
        return Counter(msgspec.msgpack.decode(path.read_bytes(), type=dict[bytes, int]))
    except (OSError, msgspec.DecodeError):
        return Counter()
