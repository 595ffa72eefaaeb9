"""The child process that Storm starts for each task of an exported topology, in the folder of its resources."""

from __future__ import annotations

import os
import signal
import sys
from pathlib import Path

from rainband import Spout, TopologyContext
from rainband.core.clock import SystemClock
from rainband.messaging.codec.value_types import trust_code
from rainband.packaging.bundle import import_path, load_component
from rainband.packaging.imports import add_to_path, import_set_up_modules
from rainband.storm.export.bolts import BoltHost
from rainband.storm.export.host import report
from rainband.storm.export.package import HOME
from rainband.storm.export.spouts import SpoutHost
from rainband.storm.parent_log import log_to_parent
from rainband.storm.resources import storm
from rainband.topology.plan import Plan
from rainband.topology.secrets import Secrets


def load(exact: bool) -> SpoutHost | BoltHost:
    """Answer the handshake, and load the component that it names."""
    _, given = storm.initComponent()
    log_to_parent()
    for folder in reversed(import_path(Path.cwd())):
        add_to_path(str(folder))
    trust_code(os.getcwd())
    plan, name = Plan.decode(Path(HOME, "plan").read_bytes()), given["componentid"]
    # Storm numbers tasks differently, because of its ackers.
    tasks = sorted(int(task) for task, component in given["task->component"].items() if component == name)
    task, token = plan.tasks[name][tasks.index(given["taskid"])], int(SystemClock().wall() * 1000)
    context = TopologyContext(plan, task, report_error=report, secrets=Secrets(env=os.environ), fencing_token=token)
    context._give_up = lambda values, reason, **_: storm.reportError(f"dead-lettered the row {values!r:.500}: {reason}")
    import_set_up_modules(plan)
    component = load_component(Path(HOME), plan.components[name].digest, plan.python)
    return (SpoutHost if isinstance(component, Spout) else BoltHost)(component, context, exact)


def main() -> None:
    """Run until Storm closes the input, or sends SIGTERM."""
    host = load(exact=sys.argv.pop(1) == "exact")
    host.start()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    try:
        while True:
            try:
                host.handle(storm.readCommand())
            except Exception as error:
                report(error)
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        host.call(host.closing_callback)


if __name__ == "__main__":
    main()
