"""Warns of sinks whose path is relative, because each run on a cluster has its own working directory."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

from rainband.topology.components import Sink
from rainband.topology.graph import Topology

# Outside the project, because output in it would be uploaded with the next deploy.
SUGGESTED_FOLDER = "~/rainband-outputs"


def warn_of_relative_outputs(topology: Topology) -> Iterator[str]:
    """Yield a warning for each relative path, with the place of earlier output and an absolute path to use."""
    name = topology.name
    for prefix, path in dict.fromkeys(list_local_outputs(topology)):
        if os.path.isabs(path):
            continue
        absolute = suggest_path(name, path)
        yield (
            f"a sink writes to the relative path {path}, so every deploy starts a new one. Earlier output stays in "
            f"outputs/{name}/RUN, in the supervisor's state directory. Use an absolute path, such as {prefix}{absolute}"
        )


def suggest_path(topology: str, path: str) -> Path:
    if path.startswith("~/"):  # sinks do not expand it
        return Path(os.path.expanduser(path))
    parts = [part for part in Path(path).parts if part != ".."]
    return Path(os.path.expanduser(SUGGESTED_FOLDER), topology, *parts)


def list_local_outputs(topology: Topology) -> Iterator[tuple[str, str]]:
    for name, component in topology.components.items():
        if not isinstance(component, Sink):
            continue
        for source in topology.plan.components[name].inputs:
            output = getattr(component._sink_of(source.component), "_local_output", None)
            if output is not None:
                yield output
