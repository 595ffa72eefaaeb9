"""Deploys a flow by running `rainband submit`, so that its modules are imported in a process of their own."""

from __future__ import annotations

import json
import subprocess
import threading
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from msgspec.structs import replace

from rainband.core.clock import SystemClock
from rainband.errors import ClusterUnavailable, NotAllowed, NotReached, RainbandError, Refused, UsageError
from rainband.ui.app import problem_of
from rainband.ui.editor.folder import Folder, version_of
from rainband.ui.editor.previews.process import PYTHON
from rainband.ui.editor.records import DeployOrder, LastDeploy
from rainband.ui.editor.topology_names import ReadScript, TopologyNames

SUBMIT_S = 600.0
DRY_RUN_S = 60.0
ERRORS = {kind.exit_code: kind for kind in (UsageError, Refused, ClusterUnavailable, NotAllowed, NotReached)}


class Deployer:
    """`arguments` tell `rainband submit` where the cluster is. It deploys one flow at a time.

    A deploy goes on when its browser has left. So the next page asks for the `last` one.
    """

    def __init__(self, folder: Folder, arguments: Sequence[str]) -> None:
        self.folder = folder
        self.arguments = arguments
        self.names = TopologyNames(folder)
        self._lock = threading.Lock()
        self._last: dict[str, LastDeploy] = {}

    def last(self, name: str) -> LastDeploy | None:
        file, last = self.folder.file(name), self._last.get(name)
        if last and last.file_version and not (file.exists() and version_of(file.read_bytes()) == last.file_version):
            return replace(last, file_version="")
        return last

    def deploy(self, order: DeployOrder, read_script: ReadScript) -> dict[str, Any]:
        """What `submit --json` prints, and the `version` of the file. That is saved if the cluster accepts the flow."""
        begun = LastDeploy(order.text)
        if not order.dry_run:
            self._last[order.name] = begun
        problem, version = None, ""
        try:
            document, failure = self._deploy(order, read_script)
            version = document.get("version", "")  # the file is also saved if the accepted flow then fails
            if failure is not None:
                raise failure
            return document
        except RainbandError as error:
            problem = problem_of(error)
            raise
        finally:
            if self._last.get(order.name) is begun:  # or a newer order waits for its turn
                self._last[order.name] = LastDeploy(order.text, SystemClock().wall(), problem, version)

    def _deploy(self, order: DeployOrder, read_script: ReadScript) -> tuple[dict[str, Any], RainbandError | None]:
        file = self.folder.file(order.name)
        self.folder.check_modules(order.text)
        with self._lock:
            if not order.overwrite:
                self.folder.check_unchanged(file, order.text, order.version, trusts_unseen=order.replace)
            before = version_of(file.read_bytes() if file.exists() else None)
            topology = self.names.find(order.name, read_script)
            with self.folder.scratch(order.text.encode(), ".sql") as scratch:
                document, error = self._submit(scratch.name, topology, order)
            if document is not None and not order.dry_run:
                self.names.record(order.name, topology)
                document["version"] = self.folder.save(order.name, order.text, before, order.overwrite).version
        return document or {}, error

    def _submit(
        self, file: str, topology: str, order: DeployOrder
    ) -> tuple[dict[str, Any] | None, RainbandError | None]:
        options = [f"--{flag.replace('_', '-')}" for flag in ("dry_run", "replace", "inactive") if getattr(order, flag)]
        options += [f"--drop-state={name}" for name in order.drop_state]
        options += [f"--rename-state={old}={new}" for old, new in order.rename_state.items()]
        options += [f"--keep-state={name}" for name in order.keep_state]
        name = f"--name={topology}"
        values = [f"{parameter}={value}" for parameter, value in order.parameters.items()]
        command = [*PYTHON, "-m", "rainband", "submit", file, name, "--json", *options, *self.arguments, "--", *values]
        limit_s = DRY_RUN_S if order.dry_run else SUBMIT_S
        try:
            done = subprocess.run(
                command, cwd=self.folder.path, stdin=subprocess.DEVNULL, capture_output=True, timeout=limit_s
            )
        except subprocess.TimeoutExpired:
            raise NotReached(
                f"rainband submit did not finish within {limit_s:g} s", "See the list of topologies"
            ) from None
        except ValueError:
            raise UsageError("a state name or a parameter contains an invalid character") from None
        document, problem = _last_document(done.stdout), _last_document(done.stderr) or {}
        if document and "warnings" in document:
            document["warnings"] = [text.replace(file, f"{order.name}.sql") for text in document["warnings"]]
        if not done.returncode or (order.dry_run and document):  # a dry run that says "refused" has answered
            return document, None
        message = problem.get("message") or f"rainband submit exited with code {done.returncode}"
        error = ERRORS.get(done.returncode, Refused)(message.replace(file, f"{order.name}.sql"), problem.get("fix", ""))
        error.code, error.subcode = problem.get("code", error.code), problem.get("reason", "")
        return document, error


def _last_document(output: bytes) -> dict[str, Any] | None:
    for line in reversed(output.splitlines()):
        with suppress(ValueError):
            if isinstance(found := json.loads(line), dict):
                return found
    return None
