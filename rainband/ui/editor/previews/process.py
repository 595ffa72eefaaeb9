"""Keeps the process of previews warm, and ends it when a flow takes too much time or memory."""

from __future__ import annotations

import json
import os
import select
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import msgspec
import psutil

from rainband.core.clock import SystemClock
from rainband.errors import RainbandError
from rainband.ui.editor.flow import Flow
from rainband.ui.editor.records import Preview, PreviewOrder, StepError, StepPreview

PYTHON = (sys.executable, "-P", "-B")  # neither modules of the folder in place of rainband's, nor caches in it
START_S = 120.0
TIME_S = 20.0
MEMORY_BYTES = 2 << 30
POLL_S = 0.05


class Stopped(RainbandError):
    """The process has ended, or must be ended."""


class PreviewProcess:
    """Runs one preview at a time, in `folder`. Thread-safe."""

    def __init__(self, folder: Path, secrets: str | None = None) -> None:
        self.command = [*PYTHON, "-m", "rainband.ui.editor", secrets or ""]
        self.folder = folder
        self.time_s, self.memory_bytes = TIME_S, MEMORY_BYTES
        self._lock = threading.Lock()
        self._is_closed = False
        self._start()

    def _start(self) -> None:
        pipe = subprocess.PIPE
        self._process = subprocess.Popen(self.command, cwd=self.folder, stdin=pipe, stdout=pipe, start_new_session=True)
        self._is_ready = False

    def _stop(self) -> None:
        if self._process.poll() is None:
            os.killpg(self._process.pid, signal.SIGKILL)
        with suppress(OSError), self._process:
            pass

    def close(self) -> None:
        self._is_closed = True
        self._stop()

    def preview(self, order: PreviewOrder) -> Preview:
        """If the process is stopped, the step that was running has the error, and those before it have their rows."""
        with self._lock:
            if self._process.poll() is not None or self._used_bytes() > self.memory_bytes / 2:
                self._stop()
                self._start()
            steps: dict[str, StepPreview] = {}
            errors, name = [], ""
            try:
                for line in self._answers(order):
                    name, found = msgspec.convert(json.loads(line), tuple[str, StepPreview | None])
                    if found is not None and name:
                        steps[name] = found
                    elif found is not None and found.error is not None:
                        errors.append(found.error)
            except Stopped as stopped:
                self._stop()
                if not self._is_closed:
                    self._start()
                flow = Flow(order.text)
                place = flow.place(flow.steps[name].first.start) if name in flow.steps else (1, 1)
                error = StepError(stopped.message, *place, stopped.fix, "preview_stopped")
                steps = {other: steps.get(other, StepPreview(waits_for=name)) for other in flow.steps}
                steps |= {name: StepPreview(error=error)} if name else {}
                errors += [error] * (not name)
            return Preview(steps, tuple(errors))

    def _answers(self, order: PreviewOrder) -> Iterator[bytes]:
        if not self._is_ready:
            list(self._lines(START_S))
            self._is_ready = True
        assert self._process.stdin is not None
        with suppress(BrokenPipeError):  # reading says why
            self._process.stdin.write(msgspec.json.encode(order) + b"\n")
            self._process.stdin.flush()
        yield from self._lines(self.time_s)

    def _lines(self, limit_s: float) -> Iterator[bytes]:
        """Up to an empty line. Each must come within the limit. Raises Stopped."""
        assert self._process.stdout is not None
        clock, pipe, rest = SystemClock(), self._process.stdout.fileno(), b""
        until = clock.now() + limit_s
        while True:
            if select.select([pipe], [], [], POLL_S)[0]:
                if not (part := os.read(pipe, 1 << 20)):
                    what = f"the preview process exited with code {self._process.wait()}"
                    raise Stopped(what, "See its output in the editor's terminal")
                *lines, rest = (rest + part).split(b"\n")
                for line in lines:
                    if not line:
                        return
                    until = clock.now() + limit_s
                    yield line
            elif clock.now() > until:
                fix = "Look for a function that does not return, or a join that pairs too many rows"
                raise Stopped(f"the preview of this step took more than {limit_s:g} s", fix)
            elif self._used_bytes() > self.memory_bytes:
                fix = "Look for a function that uses too much memory, or a join that pairs too many rows"
                raise Stopped(f"the preview of this step needed more than {self.memory_bytes >> 20:,} MB", fix)

    def _used_bytes(self) -> int:
        try:
            return int(psutil.Process(self._process.pid).memory_info().rss)
        except psutil.Error:
            return 0
