"""Starts a job's topology. Only this file looks behind the public API, to read what `rainband submit` reads."""

from __future__ import annotations

import gc
import os
import sys
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from rainband import (
    Client,
    Config,
    LocalCluster,
    Refused,
    Running,
    Topology,
    TopologyExists,
    TopologyNotFound,
    UsageError,
)
from rainband.beam.names import name_of, readable
from rainband.beam.stages import BUDGET, Stage
from rainband.config.options import COMPONENT, TOPOLOGY
from rainband.config.settings import select_scopes
from rainband.config.sources import read_settings
from rainband.messaging.keys import cluster_keys
from rainband.packaging.located import is_installed
from rainband.packaging.requirements import as_uploaded, read_requirements
from rainband.worker.worker import GC_THRESHOLDS


def settings_of(texts: Sequence[str], workers: int | None) -> tuple[dict[str, Any], Config]:
    """The settings of the topology, and all settings, from KEY=VALUE and the environment. Raises InvalidConfig."""
    flags: dict[str, object] = {} if workers is None else {"topology.workers": workers}
    for text in texts:
        key, equals, value = text.partition("=")
        if not equals:
            raise UsageError(f"--rainband_config {text!r} is not KEY=VALUE", f"Write, for example, {BUDGET}=256")
        flags.setdefault(key.strip(), value)
    found = read_settings(None, os.environ, flags)
    return {"topology.workers": 1} | select_scopes(found, TOPOLOGY, COMPONENT), Config(found)


def project_folder() -> Path | None:
    """That of the script, unless the program is an installed module or has no file."""
    script = getattr(sys.modules["__main__"], "__file__", None)
    return Path(script).resolve().parent if script and not is_installed(Path(script).resolve()) else None


def pinned_requirements(file: str) -> list[str]:
    """Raises a RainbandError."""
    from rainband.supervisor.environments import resolve

    path = Path(file).resolve()
    return as_uploaded(resolve(read_requirements(path), path.parent), project_folder())


def start_here(resources: ExitStack, topology: Topology, settings: Mapping[str, Any], is_virtual: bool) -> Running:
    """Start it in this process. State that exceeds a memory budget goes to a temporary directory."""
    needs_disk = settings.get(BUDGET) is not None and not is_virtual
    state = resources.enter_context(tempfile.TemporaryDirectory(prefix="rainband-beam-")) if needs_disk else None
    slots = settings["topology.workers"]
    if (thresholds := gc.get_threshold()) != GC_THRESHOLDS:  # as in a worker, which saves a tenth of a GroupByKey
        resources.callback(gc.set_threshold, *thresholds)
        gc.set_threshold(*GC_THRESHOLDS)
    cluster = LocalCluster(virtual_clock=is_virtual, check_values=False, state=state, supervisors=1, slots=slots)
    return resources.enter_context(cluster).submit(topology)


def connect(nimbus: str, config: Config) -> Client:
    keys, timeout_s = cluster_keys(config["keys.dir"]), config["nimbus.client.timeout.secs"]
    return Client(*nimbus.split(","), keys=keys, timeout_s=timeout_s)


def submit(client: Client, topology: Topology, stages: Sequence[Stage], update: Mapping[str, str] | None) -> Running:
    """Start it on a cluster. With `update`, which maps old step names to new ones, it replaces the running job."""
    changes = {} if update is None else state_changes(client, topology, stages, update)
    with tempfile.TemporaryDirectory() as empty:
        try:
            return client.submit(topology, replace=update is not None, project=project_folder() or empty, **changes)
        except TopologyExists:
            fix = f"Add --update to replace it, choose another --job_name, or end it: rainband kill {topology.name}"
            raise TopologyExists(f"the job {topology.name} exists already", fix) from None
        except Refused as refusal:
            if "--drop-state" not in refusal.fix:
                raise
            fix = 'Undo that, or use --transform_name_mapping: {"Old": "New"} renames a step, {"Old": ""} drops it'
            raise Refused(refusal.message, fix) from None


def state_changes(
    client: Client, topology: Topology, stages: Sequence[Stage], mapping: Mapping[str, str]
) -> dict[str, Any]:
    """The state to rename and to drop. A step that is mapped to "" was removed, with all steps inside it."""
    try:
        old = set(client.topology(topology.name).statistics().components)
    except TopologyNotFound:
        raise UsageError(f"there is no job {topology.name} to update", "Check --job_name, or remove --update") from None
    renamed: dict[str, str] = {}
    gone = old - set(topology.components)
    for before, now in mapping.items():
        for stage in stages:
            if now and f"{stage.step}/".startswith(f"{now}/"):
                was = name_of(before + stage.step.removeprefix(now))
                renamed |= {was + end: stage.name + end for end in ("", ".spout") if was + end in old}
    # A long name has lost its middle, so only its beginning can be compared.
    removed = tuple([f"{readable(before)}."[:23] for before, now in mapping.items() if not now])
    dropped = [name for name in sorted(gone - set(renamed)) if f"{name}.".startswith(removed)]
    return {"rename_state": renamed, "drop_state": dropped}
