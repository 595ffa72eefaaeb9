"""Finds out whether new code loads on this host, before the version that it replaces is stopped.

Each check has a thread. It prepares a home as for workers, and starts a process there as a worker would be started.
The same process also loads state: to check it, or to warm up the slots of future workers.
"""

from __future__ import annotations

import logging
import secrets
import select
import shutil
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import msgspec

from rainband.errors import RainbandError
from rainband.host.directories import LOAD_CHECK, LOAD_RESULT, write_file
from rainband.host.downloads import Call
from rainband.records.deploys import CheckLoad, LoadResult
from rainband.supervisor import environments, processes
from rainband.supervisor.localizer import prepare_home

MODULE = "rainband.worker.process.load_check"
LOOK_S = 0.2
OUTPUT_SHOWN = 300

logger = logging.getLogger("rainband.supervisor")


@dataclass
class RunningCheck:
    request: CheckLoad
    cancelled: threading.Event = field(default_factory=threading.Event)
    ended: threading.Event = field(default_factory=threading.Event)
    result: LoadResult | None = None


@dataclass
class LoadChecker:
    """`wake` is called when there is a new result. The code, and each file of state, may take `timeout_s` to load."""

    supervisor: str
    topologies: Path
    environment: Mapping[str, str]
    timeout_s: float
    call: Call
    wake: Callable[[], None]
    keys_file: Path | None = None
    checks: dict[str, RunningCheck] = field(default_factory=dict)

    def want(self, requests: Sequence[CheckLoad]) -> None:
        """Make these checks, and forget all others."""
        for token in self.checks.keys() - {request.token for request in requests}:
            self.checks.pop(token).cancelled.set()
        for request in requests:
            if request.token not in self.checks:
                check = self.checks[request.token] = RunningCheck(request)
                threading.Thread(target=self._run, args=(check,), name="load-check", daemon=True).start()

    def results(self) -> dict[str, LoadResult]:
        """By token."""
        return {token: check.result for token, check in self.checks.items() if check.result is not None}

    def close(self) -> None:
        for check in self.checks.values():
            check.cancelled.set()
            check.ended.wait(5 * LOOK_S)

    def _run(self, check: RunningCheck) -> None:
        # With a dot, the cleanup leaves it alone, and the next supervisor removes it.
        home = self.topologies / f".check-{secrets.token_hex(8)}"
        try:
            prepare_home(home, check.request.plan, self.call)
            write_file(home / LOAD_CHECK, msgspec.msgpack.encode(check.request))
            result = self._load(home, check)
        except RainbandError as error:
            result = LoadResult(error.message, error.fix)
        except OSError as error:
            result = LoadResult(f"{error.strerror or error} ({error.filename or home})")
        shutil.rmtree(home, ignore_errors=True)
        if result.problem and check.request.savepoint is None:
            problem = f"the new version failed to load on supervisor {self.supervisor}, so nothing was changed"
            result = LoadResult(f"{problem}: {result.problem}", result.fix, reason=result.reason)
        if result.problem and check.request.warm_ups and not check.cancelled.is_set():
            logger.warning("state could not be preloaded, so its workers take longer to start: %s", result.problem)
        check.result = result
        check.ended.set()
        self.wake()

    def _load(self, home: Path, check: RunningCheck) -> LoadResult:
        savepoint, output = check.request.savepoint, home / "output.log"
        limit_s = self.timeout_s * (1 + len(savepoint.blobs if savepoint is not None else ()))
        command = processes.python_command(MODULE, str(home), str(self.keys_file or ""))
        command, variables = environments.inside(home, command, self.environment)
        process = processes.start_process(command, cwd=home, log=output, env=variables)
        poller = select.poll()
        poller.register(process.fileno(), select.POLLIN)
        try:
            for _ in range(round(limit_s / LOOK_S)):
                if poller.poll(LOOK_S * 1000) or check.cancelled.is_set():
                    break
            else:
                fix = "Move slow work into open or prepare, or raise supervisor.worker.start.timeout.secs"
                return LoadResult(f"importing its code took more than {limit_s:g} s", fix)
        finally:
            process.kill()
            ended = process.reap()
            process.close()
        if (home / LOAD_RESULT).exists():
            return msgspec.msgpack.decode((home / LOAD_RESULT).read_bytes(), type=LoadResult)
        said = output.read_bytes()[-OUTPUT_SHOWN:].decode(errors="replace").strip()
        return LoadResult(f"the process that imported its code ended with {ended.cause}{f': {said}' * bool(said)}")
