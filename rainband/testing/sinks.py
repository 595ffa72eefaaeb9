"""`check_sink` tries a sink with what the engine does to it after failures."""

from __future__ import annotations

import asyncio
import gc
import logging
import sys
import warnings
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future, wait
from contextlib import ExitStack, contextmanager
from itertools import count
from random import Random
from typing import Any
from uuid import uuid4

from rainband.core.clock import SystemClock
from rainband.core.durations import Seconds, in_seconds
from rainband.errors import describe_error
from rainband.testing.interrupts import Death, Interrupter
from rainband.testing.sink_copies import Copy, CopyOnThread, Hangs, Row, outcome
from rainband.topology.components import Sink

log = logging.getLogger(__name__)
REFUSED_IDS = [-2, -1]
TEXTS = ("tea", "Grüße 🍵", 'it\'s "100%s", a\\b; c')
# Whatever reads TEXTS back reads these too, so a change is the fault of the sink or of its destination.
PLAIN_IDS, PLAIN_TEXTS = (2**31, 2**53 + 1), ("007", "1e3", "e\u0301 \ufb01", "long" * 2000)
# These may also be changed by a `read` that was not written for them.
ODD_IDS, ODD_TEXTS = (2**64, -7), (" tea ", "NULL", "", None, "a\tb\r\nc", "a\0b", "\ud83d")
ATTEMPTS = 4
PATIENCE_MIN_S = 0.1


def check_sink(
    sink: Sink,
    read: Callable[[], Iterable[Sequence[object]]],
    *,
    exactly_once: bool = True,
    refused: object = None,
    secrets: Mapping[str, str] | None = None,
    values: Sequence[object] | None = None,
    faults_s: Seconds = 6.0,
    by_key: bool = False,
) -> list[str]:
    """Test `sink` by writing batches with simulated retries and crashes. Raises AssertionError on a wrong row.

    The destination must start empty. `secrets` supplies the sink's secrets. The tuples have the fields `id` (an int)
    and `text` (a str or None). `read` must return (id, text) for every row at the destination. Duplicates are allowed
    unless `exactly_once` is set. `refused` is a value for `text` that the sink can never write. Set `by_key` if a row
    replaces the earlier one with its `id`. The newest row must then stay, even if an older batch is written again.

    For about `faults_s` seconds, it interrupts `write` after each external call: once with a crash, and once with a
    second copy of the task that writes the same batch and the next one. It cannot interrupt a call inside a library or
    on another thread, and a simulated crash still runs `finally` and `cleanup`.

    Each of `values` is written as `text`, and must either arrive unchanged or be rejected. Without `values`, a built-in
    set of tricky values is used. Anything that could not be checked, and any discrepancy that may be due to `read`, is
    returned and logged as a warning.
    """
    check = _Check(sink, read, exactly_once, secrets, by_key)
    with asyncio.Runner() as loop:
        with ExitStack() as cleanups:  # only at the end, because a process that dies calls nothing
            check.retries(lambda: check.start(loop, cleanups), refused)
        if _Faults(check, sys._getframe(1).f_globals.get("__name__", "")).run(in_seconds(faults_s)):
            with ExitStack() as cleanups:
                check.values(lambda: check.start(loop, cleanups), values)
    for note in check.notes:
        log.warning("check_sink, %s: %s", type(sink).__name__, note)
    return check.notes


class _Check:
    """`expected` are the rows that the destination must have, and `notes` what is left open."""

    def __init__(
        self,
        sink: Sink,
        read: Callable[[], Iterable[Sequence[object]]],
        exactly_once: bool,
        secrets: Mapping[str, str] | None,
        by_key: bool,
    ) -> None:
        self.sink = sink
        self.read = read
        self.exactly_once = exactly_once
        self.secrets = secrets
        self.by_key = by_key
        self.writer = f"check-{uuid4().hex[:8]}-sink"
        self.ids, self.numbers = count(), count(10)
        self.expected: list[Row] = []
        self.notes: list[str] = []

    def start(self, loop: asyncio.Runner, cleanups: ExitStack) -> Copy:
        task = Copy(self.sink, loop, self.secrets)
        cleanups.callback(task.call, "cleanup")
        task.publish()
        return task

    def new_rows(self) -> list[Row]:
        rows: list[Row] = [(next(self.ids), text) for text in TEXTS]
        self.expected += rows
        if self.by_key:
            # Neither the first nor the greatest value of a batch may win.
            key, version = self.expected[0][0], rows[0][0]
            rows += [(key, f"replaced in {version}"), (key, f"kept from {version}")]
            self.expected[0] = rows[-1]
        return rows

    def new_batch(self) -> tuple[list[Row], str]:
        return self.new_rows(), f"{self.writer}-2-{next(self.numbers)}"

    def failure(self, problem: str) -> AssertionError:
        return AssertionError(f"{type(self.sink).__name__}, {problem}")

    def difference(self, unsure: Sequence[Row] = ()) -> str:
        """Between the destination and what is expected. Rows with an id or a text of the `unsure` ones do not count."""
        found, wanted = Counter(map(_comparable, self.read())), Counter(map(_comparable, self.expected))
        more = found - wanted if self.exactly_once else found.keys() - wanted.keys()
        extra = [row for row in more if not any(row[0] == one[0] or row[1:] == one[1:] for one in unsure)]
        missing = list(wanted - found)
        return f"missing {_shown(missing)}, too many {_shown(extra)}" if missing or extra else ""

    def compare(self, when: str, task: Copy | None = None) -> None:
        if task is not None:
            task.publish()
        if difference := self.difference():
            raise self.failure(f"{when}: {difference}")

    def retries(self, start: Callable[[], Copy], refused: object) -> None:
        task, first, writer = start(), self.new_rows(), self.writer
        task.write(first, f"{writer}-1-9")
        task.write(first, f"{writer}-1-9")
        self.compare("after the same batch twice", task)
        task.write(second := self.new_rows(), f"{writer}-1-10")
        task = start()
        self.compare("after its process died right after a write", task)
        task.write(first, f"{writer}-1-9")
        task.write(second, f"{writer}-1-10")
        self.compare("after a new process repeated the last two batches", task)
        task.write(self.new_rows(), f"{writer}-2-1")
        self.compare("after a batch from another writer, with a lower number", task)
        if self.by_key:
            late = start()
            for rows, name in (second, f"{writer}-1-10"), (first, f"{writer}-1-9"):
                late.write(rows, name)
                self.compare("after a late copy of its task repeated an older batch", late)
        if refused is not None:
            good = self.new_rows()
            ids = task.refused_of([good[0], (-2, refused), *good[1:], (-1, refused)], f"{writer}-2-5")
            if Counter(ids) != Counter(REFUSED_IDS):
                raise AssertionError(f"{type(self.sink).__name__} must raise FailTuple with just the rejected tuples")
            self.compare("after a batch was retried without its rejected rows", task)

    def values(self, start: Callable[[], Copy], given: Sequence[object] | None) -> None:
        """They come last, because `read` may fail for good once one of them is there."""
        groups = [(PLAIN_IDS, PLAIN_TEXTS), (ODD_IDS, ODD_TEXTS)] if given is None else [((), given)]
        task, unsure = start(), list[Row]()
        for ids, texts in groups:
            for row in [*[(next(self.ids), text) for text in texts], *[(number, f"id {number}") for number in ids]]:
                good = (number := next(self.ids), f"row {number}")
                try:
                    refused = task.refused_of([good, row], f"{self.writer}-2-{next(self.numbers)}")
                except Exception as error:
                    problem = f"the row {row!r:.60} would stop the topology: write raises {describe_error(error):.200}"
                    self._doubt(f"{problem}, instead of FailTuple", is_sure=given is not None)
                    unsure += [good, row]
                    task = start()
                    continue
                if good[0] in refused:
                    self._doubt(f"it rejects a good row along with {row!r:.60}", is_sure=given is not None)
                self.expected += [one for one in (good, row) if one[0] not in refused]
            try:
                task.publish()
                difference = self.difference(unsure)
            except Exception as error:
                problem = f"awkward values are not checked, because they cannot be read: {describe_error(error):.200}"
                return self._doubt(problem, is_sure=given is not None)
            if difference:
                self._doubt(f"values were changed, by it or by read: {difference}", is_sure=texts is not ODD_TEXTS)

    def _doubt(self, problem: str, *, is_sure: bool) -> None:
        if is_sure:
            raise self.failure(problem)
        self.notes.append(problem)


class _Faults:
    """`task` is the copy that runs now. Each fault ends it, and leaves its successor there."""

    def __init__(self, check: _Check, test_module: str) -> None:
        self.check = check
        self.clock = SystemClock()
        self.interrupter = Interrupter(check.sink, test_module)
        self.patience_s = PATIENCE_MIN_S

    def run(self, faults_s: float) -> bool:
        """Returns whether the rows at the destination are still known."""
        unchecked = "deaths inside write and racing copies are not checked"
        if faults_s <= 0:
            self.check.notes.append(f"{unchecked}, because faults_s is {faults_s}")
            return True
        with _quiet_deaths():
            self.task = self._new_task()
            try:
                if error := self._count_steps():
                    problem = f"it fails on a separate thread: {describe_error(error):.200}"
                    self.check.notes.append(f"{unchecked}, nor are values, because {problem}")
                    return False
                if not (steps := self.interrupter.steps):
                    self.check.notes.append(f"{unchecked}: write does not continue after an external call")
                self._try(steps, self.clock.now() + faults_s)
            except Hangs as error:
                self.check.notes.append(f"{unchecked}, nor are values: {error}. It may wait for a lock of this process")
                return False
            finally:
                self.task.end()
        return True

    def _new_task(self) -> CopyOnThread:
        return CopyOnThread(self.check.sink, self.check.secrets)

    def _count_steps(self) -> BaseException | None:
        """In its second write, because each victim has written before."""
        began = self.clock.now()
        error = self.task.error_of(_writing(self.check.new_batch()))
        if error is None:
            write = _writing(self.check.new_batch())
            error = self.task.error_of(lambda task: self.interrupter.run(lambda: write(task)))
        self.patience_s += 2 * (self.clock.now() - began)
        return error

    def _try(self, steps: int, until: float) -> None:
        faults = [(fault, step) for step in Random(0).sample(range(steps), steps) for fault in (self._die, self._race)]
        for done, (fault, step) in enumerate(faults):
            if done >= 2 and self.clock.now() > until:
                self.check.notes.append(f"only {done} of {len(faults)} deaths and races were tried; raise faults_s")
                return
            fault(step)

    def _die(self, step: int) -> None:
        write, places = _writing(self.check.new_batch()), list[str]()

        def die() -> None:
            places.append(self.interrupter.place)
            raise Death

        self.task.error_of(lambda task: self.interrupter.run(lambda: write(task), step, die))
        self._succeed(self._new_task(), write, f"after its process died inside write{''.join(places)}")

    def _race(self, step: int) -> None:
        """The old copy pauses until the new one has finished, or seems to wait for a lock of the old one."""
        first, second = self.check.new_batch(), self.check.new_batch()
        write, both, rival = _writing(first), _writing(first, second), self._new_task()
        racing, places = list[Future[None]](), list[str]()

        def pause() -> None:
            places.append(self.interrupter.place)
            racing.append(rival.begin(both))
            wait(racing, self.patience_s)

        try:
            self.task.error_of(
                lambda task: self.interrupter.run(lambda: write(task), step, pause)
            )  # the loser may fail
        except Hangs:
            rival.calls.put(None)
            raise
        self._succeed(rival, both, f"after a second copy of its task overtook it inside write{''.join(places)}", racing)

    def _succeed(
        self, successor: CopyOnThread, write: Callable[[Copy], None], when: str, racing: Sequence[Future[None]] = ()
    ) -> None:
        former, self.task = self.task, successor
        former.end()
        if type(self.check.sink).cleanup is Sink.cleanup:
            gc.collect()  # closes its connections
        for future in racing:
            if outcome(future) is None and self.check.by_key:  # another write would repair what the loser overwrote
                self.check.compare(when)
        for _ in range(ATTEMPTS):
            if (error := successor.error_of(write)) is None:
                return self.check.compare(when)
            reason = describe_error(error)
            gc.collect()
        raise self.check.failure(f"{when}: the batch keeps failing with {reason}")


def _writing(*batches: tuple[list[Row], str]) -> Callable[[Copy], None]:
    def write(task: Copy) -> None:
        for rows, name in batches:
            task.write(rows, name)
        task.publish()

    return write


@contextmanager
def _quiet_deaths() -> Iterator[None]:
    """A dead copy leaves files open, and it may die inside a finalizer. Test suites take both for errors."""
    usual = sys.unraisablehook
    sys.unraisablehook = lambda event: None if event.exc_type is Death else usual(event)
    try:
        with warnings.catch_warnings(action="ignore", category=ResourceWarning):
            try:
                yield
            finally:
                gc.collect()
    finally:
        sys.unraisablehook = usual


def _comparable(row: Iterable[Any]) -> Row:
    """Lists and dicts have no hash, and NaN does not equal itself."""
    return tuple([(repr(one),) if type(one).__hash__ is None or one != one else one for one in row])


def _shown(rows: Sequence[Row]) -> str:
    return f"[{', '.join([f'{row!r:.80}' for row in rows[:6]])}{', ...' * (len(rows) > 6)}]"
