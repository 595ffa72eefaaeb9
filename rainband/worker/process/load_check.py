"""The process that loads new code and its state for a supervisor, and writes down whether it could.

    python -m rainband.worker.process.load_check HOME [KEYS]

It calls no `open` or `prepare`, because the running version still owns the sources and sinks. The same process warms
up the slots of future workers: see `warm_up.py`.
"""

from __future__ import annotations

import os
import sys
import threading
from pathlib import Path

import msgspec

from rainband.errors import RainbandError
from rainband.host.directories import LOAD_CHECK, LOAD_RESULT, write_file
from rainband.packaging.bundle import load_component
from rainband.packaging.imports import import_set_up_modules
from rainband.records.deploys import CheckLoad, LoadResult
from rainband.topology.plan import Plan
from rainband.worker.checkpointing.savepoints import check_savepoint
from rainband.worker.process.code import enter_code, new_instance
from rainband.worker.process.savepoint_files import NimbusConnection, SavepointFiles
from rainband.worker.process.warm_up import warm_up

LOOK_S = 0.1
NICENESS = 5  # the workers that still run come first


def load_everything(home: Path, nimbus: NimbusConnection) -> LoadResult:
    """Load each component and custom grouping, then the savepoint if there is one."""
    request = msgspec.msgpack.decode((home / LOAD_CHECK).read_bytes(), type=CheckLoad)
    plan = Plan.decode(request.plan)
    if request.is_early or request.warm_ups:
        os.nice(NICENESS)
    enter_code(home)
    try:
        import_set_up_modules(plan)
    except RainbandError as error:
        return LoadResult(error.message, error.fix)
    for name, component in sorted(plan.components.items()):
        try:
            if component.digest:
                new_instance(home, component, plan.python)
            for digest in filter(None, [source.custom for source in component.inputs]):
                load_component(home, digest)
        except RainbandError as error:
            return LoadResult(f"'{name}': {error.message}", error.fix)
    if (savepoint := request.savepoint) is None:
        return LoadResult()
    try:
        for future in request.warm_ups:
            warm_up(home.parent, savepoint, plan, future, nimbus.call)
        if request.warm_ups:
            return LoadResult()
        read = SavepointFiles(savepoint, {}, home.parent, home, nimbus.call).read
        unloadable = check_savepoint(savepoint, read, plan, checked=set(request.checked), is_early=request.is_early)
    except RainbandError as error:
        return LoadResult(error.message, error.fix, reason=error.subcode)
    except OSError as error:
        return LoadResult(str(error))
    return LoadResult(is_whole=not unloadable, unloadable=unloadable)


def end_with(parent: int) -> None:
    """Nobody could cancel a warm-up whose supervisor was killed, and its database must not move while it writes."""
    while os.getppid() == parent:
        threading.Event().wait(LOOK_S)
    os._exit(1)


def main(home: Path, keys: Path | None = None) -> None:
    threading.Thread(target=end_with, args=(os.getppid(),), daemon=True).start()
    write_file(home / LOAD_RESULT, msgspec.msgpack.encode(load_everything(home, NimbusConnection(home.parent, keys))))
    os._exit(0)  # user code may have started threads


if __name__ == "__main__":
    # A topology that was built in a script puts its classes into `__main__`, where they could hide ours.
    from rainband.worker.process import load_check

    load_check.main(Path(sys.argv[1]), Path(sys.argv[2]) if any(sys.argv[2:]) else None)
