"""Test a topology in milliseconds, using the same code as in production.

How it works. `complete_topology` submits a topology to a LocalCluster with a virtual clock, and lets time pass until
the topology is drained. `run_topology` does the same, with stand-ins for its sinks and external inputs. `run_bolt` does
it with the bolt instance under test, and a spout for each of its inputs (`bolt_inputs`).
`drive_topology` has stand-ins too, but its input never ends: the test sends rows and moves time, step by step.
`plugin` gives pytest the fixtures `local_cluster` and `virtual_cluster`.

Invariants
- The same topology, rows and seed give the same result, in every process and on every machine.
- Every emitted value passes through the codec, and changing a value after the emit is an error.
- The first error of user code is raised with its own type and traceback, unless `raise_errors=False`.

The names below are imported when they are first used. Every run of pytest loads the plugin, so importing this package
must take no time.

A thread interrupts a call that never returns, which virtual time cannot do.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rainband.local.cluster import LocalCluster, LocalRunning
    from rainband.testing.bolts import BoltRun, run_bolt
    from rainband.testing.completion import Completed, complete_topology
    from rainband.testing.driver import TopologyDriver, drive_topology
    from rainband.testing.isolation import TopologyRun, run_topology
    from rainband.testing.sinks import check_sink
    from rainband.testing.sources import check_source

_HOMES = {
    "check_sink": "rainband.testing.sinks",
    "LocalCluster": "rainband.local.cluster",
    "LocalRunning": "rainband.local.cluster",
    "BoltRun": "rainband.testing.bolts",
    "run_bolt": "rainband.testing.bolts",
    "Completed": "rainband.testing.completion",
    "complete_topology": "rainband.testing.completion",
    "TopologyDriver": "rainband.testing.driver",
    "drive_topology": "rainband.testing.driver",
    "TopologyRun": "rainband.testing.isolation",
    "run_topology": "rainband.testing.isolation",
    "check_source": "rainband.testing.sources",
}

__all__ = [
    "BoltRun",
    "Completed",
    "LocalCluster",
    "LocalRunning",
    "TopologyDriver",
    "TopologyRun",
    "check_sink",
    "check_source",
    "complete_topology",
    "drive_topology",
    "run_bolt",
    "run_topology",
]


def __getattr__(name: str) -> object:
    if name not in _HOMES:
        raise AttributeError(f"module 'rainband.testing' has no attribute {name!r}")
    value = globals()[name] = getattr(import_module(_HOMES[name]), name)
    return value
