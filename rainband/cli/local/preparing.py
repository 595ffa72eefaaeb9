"""Loads the topology of a local run, and says what it will do."""

from __future__ import annotations

import math
import os
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rainband.cli.local.letter_file import with_letter_file
from rainband.cli.local.local_options import LocalOptions
from rainband.cli.local.one_core import warn_of_one_process
from rainband.cli.preparing import print_warnings, topology_settings
from rainband.cli.text.output import print_note
from rainband.errors import UsageError

if TYPE_CHECKING:
    from rainband.topology.graph import Topology

Load = Callable[[dict[str, Any], list[str]], "Topology"]
"""Returns the topology with these settings, and may add to these warnings."""


def prepare_topology(load: Load, options: LocalOptions) -> tuple[Topology, tuple[str, ...]]:
    """Load the topology, apply the options, and print its warnings. Returns those too, for --json."""
    from rainband.topology.checks.scaling_advice import warn_of_single_tasks, warn_of_turns

    settings = topology_settings(options.config_file, options.settings, options.workers, options.tasks)
    warnings: list[str] = []
    topology = load(settings, warnings)
    if options.bounded:
        topology = topology.bounded() if options.state is None else topology._as_scheduled()
    if options.state is None:
        topology = with_letter_file(topology)
    if options.accept_gaps:
        topology = topology._accepting_gaps()
    if options.processes:  # so that relative paths mean the same as in one process
        topology = topology._in_directory(os.getcwd())
    if options.bounded:
        print_note(describe_sinks(topology))
    # In one process, executors take turns whatever the number of workers.
    needless = [] if options.processes else warn_of_turns(topology._declaration, topology.plan)
    of_topology = [warning for warning in topology.warnings if warning not in needless]
    if not options.as_json:
        print_warnings(topology, of_topology)
    warnings += of_topology
    if options.processes:  # its submit prints them
        warnings += warn_of_single_tasks(topology.plan)
    if "topology.workers" in settings and topology.plan.workers > 1 and not options.processes:
        warnings.append(warn_of_one_process(options, topology.plan.workers))
        if not options.as_json:
            print_note(warnings[-1])
    return topology, tuple(warnings)


def count_slots(topology: Topology) -> int:
    """Return the slots that each local supervisor needs for this topology. Raises UsageError if that is too many."""
    from rainband.local.cluster import SLOTS, SUPERVISORS

    workers = min(topology.plan.workers, len(topology.plan.executors()))
    most = max(SUPERVISORS * SLOTS, os.cpu_count() or 1)
    if workers > most:
        raise UsageError(
            f"a local run cannot have {workers:,} workers", f"Use at most {most}, or submit it to a cluster"
        )
    return math.ceil(workers / SUPERVISORS)


def describe_start(topology: Topology, state: Path) -> tuple[str, list[str]]:
    """Where the run starts, and a warning for each spout that reads its rows again."""
    from rainband.local.storage import has_run
    from rainband.topology.components import can_seek

    if not has_run(state, topology.plan):
        return f"{topology.name} starts from the beginning, and keeps its state in {state}", []
    spouts = [name for name, component in topology.plan.components.items() if component.kind == "spout"]
    again = [name for name in spouts if not can_seek(topology.components[name])]
    again = [name for name in again if not getattr(topology.components[name], "delivery_guarantee", "")]
    repeats = [f"spout {name} has no position(), so it starts over, unless it has finished" for name in again]
    return f"{topology.name} continues from {state}", repeats


def describe_sinks(topology: Topology) -> str:
    """A bounded run changes nothing at its sources, but people must know that its sinks write."""
    sinks = [(name, each) for name, each in topology.plan.components.items() if each.sink_key is not None]
    named = ", ".join([f"{name} ({each.type_name.rpartition(':')[2]})" for name, each in sinks])
    writers = f"these sinks write as usual: {named}" if sinks else "it has no sinks"
    return f"{topology.name} reads each source up to its current end; {writers}"
