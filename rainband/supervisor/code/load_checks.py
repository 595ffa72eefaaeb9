"""Finds out whether new code loads on this host, before the version that it replaces is stopped.

Each check has a thread. It prepares a home as for workers, and starts a process there as a worker would be started.
The same process also loads state: to check it, or to warm up the slots of future workers.

During a stateful deploy, one process stays after its check of the code, so that the checks of the state import nothing.
"""

from __future__ import annotations

import contextlib
import logging
import secrets
import shutil
import threading
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import msgspec

from rainband.errors import RainbandError
from rainband.records.deploys import CheckLoad, LoadResult
from rainband.runtime.host.directories import LOAD_CHECK, LOAD_RESULT, write_file
from rainband.runtime.host.downloads import Call
from rainband.supervisor import processes
from rainband.supervisor.code import environments
from rainband.supervisor.code.localizer import prepare_home
from rainband.topology.plan import Plan

MODULE = "rainband.worker.process.load_check"
LOOK_S = 0.01
CLOSE_S = 1.0
OUTPUT = "output.log"
OUTPUT_SHOWN = 300

logger = logging.getLogger("rainband.supervisor")


@dataclass
class RunningCheck:
    request: CheckLoad
    cancelled: threading.Event = field(default_factory=threading.Event)
    ended: threading.Event = field(default_factory=threading.Event)
    result: LoadResult | None = None


@dataclass
class CheckProcess:
    """A process with the code of `plan`. `token` is that of the check that started it."""

    token: str
    plan: Plan
    home: Path
    process: processes.WatchedProcess

    def end(self) -> None:
        self.process.end()
        shutil.rmtree(self.home, ignore_errors=True)


@dataclass
class LoadChecker:
    """`wake` is called when there is a new result. The code, and each file of state, may take `timeout_s` to load."""

    supervisor: str
    topologies: Path
    environment: Mapping[str, str]
    timeout_s: float
    call: Call
    wake: Callable[[], None]
    keys_file: Path
    checks: dict[str, RunningCheck] = field(default_factory=dict)
    staying: Collection[str] = ()  # the tokens of the checks whose processes should stay
    waiting: dict[str, CheckProcess] = field(default_factory=dict)  # by token. The thread that pops one owns it

    def keep(self, tokens: Collection[str]) -> None:
        """Let the processes of these checks stay, and end the others that are waiting."""
        self.staying = tokens
        for token in self.waiting.copy().keys() - tokens:
            if (loader := self.waiting.pop(token, None)) is not None:
                loader.end()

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
        self.keep(())
        for check in self.checks.values():
            check.cancelled.set()
            check.ended.wait(CLOSE_S)

    def _run(self, check: RunningCheck) -> None:
        request = check.request
        loader = None
        try:
            plan = Plan.decode(request.plan)
            loader = self._resume(request, plan) or self._start(request, plan)
            result = self._await_result(loader, check)
        except RainbandError as error:
            result = LoadResult(error.message, error.fix)
        except OSError as error:
            result = LoadResult(f"{error.strerror or error} ({error.filename or self.topologies})")
        if loader is not None:
            is_last = request.savepoint is not None and not request.is_early
            if loader.token in self.staying and not is_last and not result.problem:
                self.waiting[loader.token] = loader
            else:
                loader.end()  # before the result lets workers start, which may need a port or GPU that it holds
        if result.problem and request.savepoint is None:
            problem = f"the new version failed to load on supervisor {self.supervisor}, so nothing was changed"
            result = LoadResult(f"{problem}: {result.problem}", result.fix, reason=result.reason)
        if result.problem and request.warm_ups and not check.cancelled.is_set():
            logger.warning("state could not be preloaded, so its workers take longer to start: %s", result.problem)
        check.result = result
        check.ended.set()
        self.wake()

    def _resume(self, request: CheckLoad, plan: Plan) -> CheckProcess | None:
        """Pass a check of state to the process that waits for it. Any other check of its topology ends that process."""
        if request.warm_ups:
            return None
        for token, loader in self.waiting.copy().items():
            if loader.plan.name == plan.name and self.waiting.pop(token, None) is not None:
                sample = processes.take_sample(loader.process.identity, 0)
                if loader.plan == plan and request.savepoint is not None and sample and not sample.stopped:
                    with contextlib.suppress(OSError):  # it has died
                        (loader.home / LOAD_RESULT).unlink()
                        (loader.home / LOAD_CHECK).write_bytes(msgspec.msgpack.encode(request))
                        loader.process.give_order()
                        return loader
                loader.end()
        return None

    def _start(self, request: CheckLoad, plan: Plan) -> CheckProcess:
        # With a dot, the cleanup leaves it alone, and the next supervisor removes it.
        home = self.topologies / f".check-{secrets.token_hex(8)}"
        try:
            prepare_home(home, request.plan, self.call)
            write_file(home / LOAD_CHECK, msgspec.msgpack.encode(request))
            command = processes.python_command(MODULE, str(home), str(self.keys_file))
            command, variables = environments.inside(home, command, self.environment)
            process = processes.start_waiting(command, cwd=home, log=home / OUTPUT, env=variables)
        except (RainbandError, OSError):
            shutil.rmtree(home, ignore_errors=True)
            raise
        return CheckProcess(request.token, plan, home, process)

    def _await_result(self, loader: CheckProcess, check: RunningCheck) -> LoadResult:
        savepoint = check.request.savepoint
        limit_s = self.timeout_s * (1 + len(savepoint.blobs if savepoint is not None else ()))
        result = loader.home / LOAD_RESULT
        for _ in range(round(limit_s / LOOK_S)):
            if check.cancelled.wait(LOOK_S):
                return LoadResult("the check was cancelled")
            has_ended = not loader.process.alive()
            if result.exists():
                return msgspec.msgpack.decode(result.read_bytes(), type=LoadResult)
            if has_ended:
                problem = f"the process that imported its code ended with {loader.process.reap().cause}"
                output = (loader.home / OUTPUT).read_bytes()[-OUTPUT_SHOWN:].decode(errors="replace").strip()
                return LoadResult(f"{problem}: {output}" if output else problem)
        fix = "Move slow work into open or prepare, or raise supervisor.worker.start.timeout.secs"
        return LoadResult(f"importing its code took more than {limit_s:g} s", fix)
