"""A user's component inside a worker: on a thread of its own, or inline on the worker's loop."""

from __future__ import annotations

import contextlib
import os
import queue
import threading
from collections.abc import Callable, Sequence
from pathlib import Path
from threading import get_ident
from typing import Any, ClassVar

from rainband import EmitRefused, Mailbox, UsageError
from rainband.storm.foreign import count_metric, now
from rainband.storm.handshake import storm_conf, storm_context
from rainband.storm.streamparse import modules

START_S = 1.0  # how long the worker waits for `initialize`, which may never return
RETRY_S = 1.0
EMITS_OF_A_CALL = 100  # a spout that emits more may never return, so its further rows wait for room


class TaskLink:
    """The `Link` of one instance. In the thread `direct` it calls the task at once, elsewhere through the mailbox."""

    def __init__(self, task: Any) -> None:
        self.task = task
        self.mailbox: Mailbox = task.mailbox
        self.direct = 0
        self.emits = 0  # in the current call of a spout
        self.is_replaced = False

    def emit(self, values: Sequence[object], stream: str, subject: Any, task: int | None, asks: bool) -> Any:
        self.emits += 1
        if self.direct == get_ident():
            tasks = self.task.send(values, stream, subject, task)
            return list(tasks) if asks else None
        if self.is_replaced or self.mailbox.closed:
            raise SystemExit  # as its process would have ended, and no `except Exception` keeps the thread going
        if asks:
            return list(self.mailbox.ask(self.task.send, values, stream, subject, task) or ())
        self.mailbox.call(self.task.send, values, stream, subject, task, needs_room=self.emits > EMITS_OF_A_CALL)
        return None

    def ack(self, tup_id: str) -> None:
        if self.direct == get_ident():
            self.task.ack_id(tup_id)
        else:
            self.mailbox.call(self.task.ack_id, tup_id)

    def fail(self, tup_id: str) -> None:
        self.call(self.task.fail_id, tup_id)

    def error(self, error: BaseException) -> None:
        self.call(lambda: self.mailbox.context.report_error(error))

    def metric(self, name: str, value: object) -> None:
        self.call(count_metric, self.mailbox.context, name, value)

    def call(self, function: Callable[..., object], *arguments: object) -> None:
        if self.direct == get_ident():
            function(*arguments)
        else:
            self.mailbox.call(function, *arguments)


class WorkingDirectory:
    """A worker runs in the project anyway. In a LocalCluster, the process changes there while its tasks run."""

    earlier: ClassVar[list[str]] = []

    @classmethod
    def enter(cls, project: Path | None) -> None:
        cls.earlier.append(os.getcwd())
        os.chdir(project or ".")

    @classmethod
    def leave(cls) -> None:
        with contextlib.suppress(OSError):
            os.chdir(cls.earlier.pop())


class RunningComponent:
    """Runs jobs in order, where the component lives. `component` is None after it has ended as its process would."""

    def __init__(self, task: Any, kind: type, inline: bool) -> None:
        self.task = task
        self.mailbox: Mailbox = task.mailbox
        self.link = TaskLink(task)
        self.component: Any = None
        self.retry_at = 0.0
        self.kind = kind
        self.inline = inline
        self.jobs: queue.SimpleQueue[tuple[Callable[..., None], tuple[Any, ...]] | None] = queue.SimpleQueue()
        WorkingDirectory.enter(task.__project__)
        try:
            self._create() if inline else self._start_thread()
        except BaseException:
            self.close()
            raise

    def submit(self, job: Callable[..., None], *arguments: object) -> None:
        """Call it in a callback that may emit."""
        if not self.inline:
            self.jobs.put((job, arguments))
            return
        self.link.direct = get_ident()
        try:
            job(*arguments)
        finally:
            self.link.direct = 0

    def close(self) -> None:
        self.jobs.put(None)
        WorkingDirectory.leave()

    def revive(self) -> bool:
        """For jobs: create the component again, unless that has just failed. Returns whether there is one."""
        if not self.inline:
            threading.Event().wait(self.retry_at - now())
        elif now() < self.retry_at:
            return False
        try:
            self._create()
        except (Exception, SystemExit) as error:
            self.link.error(error)
        return self.component is not None

    def survives(self, error: BaseException) -> bool:
        """For jobs: handle an error of the component. Returns whether it goes on."""
        try:
            self.component._handle_run_exception(error)
        except Exception as another:
            self.link.error(another)
        if self.component.exit_on_exception or isinstance(error, SystemExit):
            self.component = None
        return self.component is not None

    def _create(self) -> None:
        old, self.link = self.link, TaskLink(self.task)
        self.link.direct, old.direct, old.is_replaced = old.direct, 0, True
        self.retry_at, context = now() + RETRY_S, self.mailbox.context
        self.component = modules.create(self.kind, self.link, storm_conf(context), storm_context(context))
        self.retry_at = 0.0

    def _start_thread(self) -> None:
        outcome: queue.SimpleQueue[BaseException | None] = queue.SimpleQueue()
        name = f"rainband-{self.mailbox.context.component}-{self.mailbox.context.task_id}"
        threading.Thread(target=self._run, args=[outcome], name=name, daemon=True).start()
        with contextlib.suppress(queue.Empty):  # a later error is reported by `revive`
            if (error := outcome.get(timeout=START_S)) is not None:
                if "main thread" in str(error):
                    raise UsageError(str(error), "Give it a process: -c streamparse.mode=process") from error
                raise error

    def _run(self, outcome: queue.SimpleQueue[BaseException | None]) -> None:
        try:
            self._create()
            outcome.put(None)
        except BaseException as error:
            outcome.put(error)
        while not self.mailbox.closed:
            with contextlib.suppress(queue.Empty, EmitRefused):
                if (entry := self.jobs.get(timeout=RETRY_S)) is None:
                    return
                entry[0](*entry[1])
