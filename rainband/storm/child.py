"""The child process of one task, and the thread that talks to it and starts it again.

The thread reads one piece of output, and waits until the task has handled it. So a child that floods waits for its
pipe, and time in which the task is held back does not count as the child's silence.
"""

from __future__ import annotations

import contextlib
import logging
import os
import select
import socket
import subprocess
import tempfile
import threading
from collections import deque
from pathlib import Path
from typing import IO, Protocol

import psutil

from rainband import EmitRefused, Mailbox, UsageError
from rainband.core.durations import double_delay
from rainband.core.logs.lines import Origin
from rainband.storm.command import Command
from rainband.storm.foreign import LOG_LEVELS, count_metric, now
from rainband.storm.handshake import storm_conf, storm_context
from rainband.storm.protocol import ChildFailed, Frames, Message
from rainband.storm.values import frame

PIECE_BYTES = 1 << 16
LOOK_S = 0.25
EXIT_S = 0.5
STOP_S = 10.0  # for the thread to end the child, which would otherwise outlive its task
RESTART_S = 0.05
RESTART_MAX_S = 5.0
STDERR_LINES_S = 2000
TIMEOUT = "topology.subprocess.timeout.secs"


class Parent(Protocol):
    """The component. The thread calls `awaited` and `due_at` itself, and the others through the mailbox."""

    command: Command
    mailbox: Mailbox

    def awaited(self) -> str:
        """What the child still has to answer, if anything."""

    def due_at(self) -> float:
        """When `proceed` must be called even if the child says nothing."""

    def handle(self, message: Message) -> None: ...

    def proceed(self) -> None:
        """Send what can be sent."""

    def child_ended(self, reason: str) -> None: ...


class Child:
    """`is_ready` once it has answered the handshake. `works` is set by the parent when it has done something useful."""

    def __init__(self, parent: Parent, project: Path | None) -> None:
        context = parent.mailbox.context
        self.parent = parent
        self.project = project or Path.cwd()
        origin = {"origin": Origin(component=context.component, task=context.task_id)}
        self.log = logging.LoggerAdapter(logging.getLogger(f"multilang.{context.component}.{context.task_id}"), origin)
        self.timeout_s: float = context.config[TIMEOUT]
        self.bytes_max: int = context.config["topology.max.value.bytes"]
        self.config = context.config
        self.is_ready = self.works = self.is_awake = self.follows_error = False
        self.queue: deque[bytes] = deque()
        self.writing = bytearray()
        self.last_lines: deque[str] = deque(maxlen=20)
        self.stopping = threading.Event()
        process = parent.command.start(self.project, self.config)
        self.bell, self.ear = socket.socketpair()
        self.thread = threading.Thread(target=self._run, args=[process], name="rainband-child", daemon=True)

    # On the worker's loop

    def send(self, message: object) -> None:
        self.queue.append(frame(message))
        self._ring()

    def answer(self, emit: Message, tasks: object) -> None:
        """Send the task ids of an emit ahead of all that is queued, because the child may do nothing until then."""
        if not emit.task and emit.need_task_ids is not False:
            self.writing += frame(tasks)

    def stop(self) -> None:
        self.stopping.set()
        self._ring()
        self.thread.join(STOP_S)

    def _ring(self) -> None:
        if not self.is_awake:
            self.is_awake = True
            with contextlib.suppress(OSError):  # the thread has ended
                self.bell.send(b"!")

    def _handle(self, messages: list[Message]) -> None:
        context = self.parent.mailbox.context
        for message in messages:
            if message.command is None:
                self.is_ready = True
            elif message.command == "log":
                level = LOG_LEVELS.get(message.level) if isinstance(message.level, int) else None
                self.log.log(level or logging.INFO, "%s", message.msg)
            elif message.command == "error":
                context.report_error(message.error())
            elif message.command == "metrics":
                self.parent.mailbox.call(count_metric, context, message.name, message.params)
            else:
                self.parent.handle(message)
            self.follows_error = message.command == "error"
        self.parent.proceed()

    def _ended(self, what: str) -> None:
        lines = list(self.last_lines)
        telling = [line for line in lines if "Error" in line] or lines
        reason = f"{self.parent.command} {what}" + (f". On stderr: {telling[-1].strip():.300}" if telling else "")
        error = ChildFailed(reason)
        error.add_note("\n".join(lines))
        self.parent.mailbox.context.report_error(error)
        self.parent.child_ended(reason)
        self.is_ready = False
        self.queue.clear()
        self.last_lines.clear()

    # On the thread

    def _run(self, first: subprocess.Popen[bytes] | None) -> None:
        delay_s = RESTART_S
        with self.bell, self.ear, contextlib.suppress(EmitRefused):  # the mailbox is closed
            while first is not None or not (self.stopping.wait(delay_s) or self.parent.mailbox.closed):
                try:
                    what = self._live(first or self.parent.command.start(self.project, self.config))
                except (UsageError, OSError) as error:
                    what = f"failed: {error}"
                delay_s = RESTART_S if self.works else double_delay(delay_s, RESTART_MAX_S)
                first, self.works = None, False
                self.parent.mailbox.ask(self._ended, what)

    def _live(self, process: subprocess.Popen[bytes]) -> str:
        """Talk to one process, and end it. Returns what went wrong."""
        stdin, stdout, context = process.stdin, process.stdout, self.parent.mailbox.context
        assert stdin is not None
        assert stdout is not None
        drain = threading.Thread(target=self._drain, args=[process.stderr], name="rainband-stderr", daemon=True)
        drain.start()
        with stdout, tempfile.TemporaryDirectory(prefix="rainband-pids-", ignore_cleanup_errors=True) as pids:
            try:
                self.writing[:] = frame(
                    {"conf": storm_conf(context), "context": storm_context(context), "pidDir": pids}
                )
                os.set_blocking(stdin.fileno(), False)
                what = self._talk(process, stdin.fileno(), stdout.fileno())
            finally:
                code = _end(process, stdin)
                drain.join(EXIT_S)
        return what or (f"exited with code {code}" if code >= 0 else f"was killed by signal {-code}")

    def _talk(self, process: subprocess.Popen[bytes], stdin: int, stdout: int) -> str:
        frames, silent_s, mailbox = Frames(self.bytes_max), 0.0, self.parent.mailbox
        while not (mailbox.closed or frames.problem):
            began, awaited = now(), self.parent.awaited() if self.is_ready else "the handshake"
            data = os.read(stdout, PIECE_BYTES) if self._write_and_wait(stdin, stdout) else None
            if data == b"" or (data is None and process.poll() is not None):
                break
            messages = frames.feed(data) if data else []
            silent_s = 0.0 if messages or not awaited else silent_s + min(now() - began, 2 * LOOK_S)
            if silent_s >= self.timeout_s:
                return f"did not answer {awaited} within the timeout of {self.timeout_s:g} s ({TIMEOUT})"
            if messages or now() >= self.parent.due_at():
                mailbox.ask(self._handle, messages)
                if len(self.writing) > 2 * self.bytes_max + PIECE_BYTES and messages:
                    return "is not reading its input. Read the task ids of each emit, or send need_task_ids: false"
        return frames.problem

    def _write_and_wait(self, stdin: int, stdout: int) -> bool:
        """Whether there is output to read."""
        self.is_awake = False
        while self.queue and len(self.writing) < PIECE_BYTES:
            self.writing += self.queue.popleft()
        try:
            if self.writing:
                del self.writing[: os.write(stdin, self.writing)]
        except BlockingIOError:
            pass
        except BrokenPipeError:  # its last output may say why
            self.writing.clear()
        poll = select.poll()
        poll.register(stdout, select.POLLIN)
        poll.register(self.ear, select.POLLIN)
        if self.writing or self.queue:
            poll.register(stdin, select.POLLOUT)
        ready = dict(poll.poll(1000 * max(0.0, min(LOOK_S, self.parent.due_at() - now()))))
        self.is_awake = True
        if self.ear.fileno() in ready:
            self.ear.recv(PIECE_BYTES)
        return stdout in ready

    def _drain(self, stderr: IO[bytes]) -> None:
        second, count = 0, 0
        with stderr:
            while data := stderr.readline(4096):
                second, count = int(now()), count + 1 if second == int(now()) else 1
                if line := data.decode(errors="replace").rstrip():
                    self.last_lines.append(line)
                if count < STDERR_LINES_S:
                    self.log.warning("%s", line)
                elif count == STDERR_LINES_S:
                    self.log.warning("too much output on stderr: dropping it for the rest of this second")


def _end(process: subprocess.Popen[bytes], stdin: IO[bytes]) -> int:
    """Let it exit at the end of its input, or else kill it, with all that it has started. Returns its exit code."""
    descendants = []
    if process.poll() is None:
        with contextlib.suppress(psutil.Error):
            descendants = psutil.Process(process.pid).children(recursive=True)
    stdin.close()
    with contextlib.suppress(subprocess.TimeoutExpired):
        process.wait(EXIT_S)
    process.kill()
    for descendant in descendants:
        with contextlib.suppress(psutil.Error):
            descendant.kill()
    return process.wait()
