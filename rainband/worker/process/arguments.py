"""The command line of a worker process."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

import msgspec

from rainband.core.config.options import DRPC_SERVERS_VARIABLE, LOCAL_DRPC
from rainband.errors import Refused, UsageError
from rainband.records.placement import Slot
from rainband.runtime.host.directories import stacks_path


class WorkerArguments(msgspec.Struct, frozen=True):
    """The command line of a worker, parsed."""

    home: Path
    slot: Slot
    log: Path
    start: int = 0
    lease_s: float = 30.0
    beat_s: float = 1.0
    keys: Path | None = None
    secrets: Path | None = None
    log_format: str = "text"

    @staticmethod
    def parse(words: list[str]) -> WorkerArguments:
        """Parse the command line. Raises UsageError."""
        given = dict(zip(words[::2], words[1::2], strict=False))
        needed = {"--home", "--supervisor", "--port", "--log"}
        try:
            known = needed | {"--start", "--lease", "--beat", "--keys", "--secrets", "--log-format"}
            if len(words) % 2 or not needed <= set(given) <= known:
                raise ValueError
            slot = Slot(given["--supervisor"], int(given["--port"]))
            keys, secrets = (Path(given[name]) if name in given else None for name in ("--keys", "--secrets"))
            start, lease_s = int(given.get("--start", 0)), float(given.get("--lease", 30.0))
            beat_s = float(given.get("--beat", 1.0))
            home, log = Path(given["--home"]), Path(given["--log"])
            log_format = given.get("--log-format", "text")
            return WorkerArguments(home, slot, log, start, lease_s, beat_s, keys, secrets, log_format)
        except ValueError:
            fix = "Use `rainband supervisor`"
            raise UsageError("a supervisor starts the workers; do not start them by hand", fix) from None


def read_drpc_servers(variables: Mapping[str, str]) -> tuple[str, ...]:
    """Return `supervisor.drpc.servers`, which the supervisor passes on if it has been set."""
    listed = variables.get(DRPC_SERVERS_VARIABLE)
    return LOCAL_DRPC if listed is None else msgspec.json.decode(listed, type=tuple[str, ...])


def stacks_file(arguments: WorkerArguments) -> int:
    """The file to which the process writes its stacks on SIGUSR1. Raises Refused if its home is not writable."""
    try:
        path = stacks_path(arguments.home, arguments.slot.port)
        return os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
    except OSError as error:
        raise Refused(f"{arguments.home} cannot be used: {error.strerror}") from None
