"""Turns a Flux file into a topology."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from rainband import InvalidConfig, InvalidTopology, Spout, Topology, UsageError
from rainband.core.config.storm import LOADS
from rainband.errors import did_you_mean
from rainband.packaging.userfile import importing_from
from rainband.storm.command import Command
from rainband.storm.declaring import Input, StormBuilder
from rainband.storm.flux.document import Document, StreamPart, read_document, read_properties, unfilled
from rainband.storm.flux.objects import Objects, find_class, not_found
from rainband.storm.flux.wrappers import FluxShellBolt

SCRIPT = re.compile(r"[\w.][\w./-]*\.(py|js|rb|sh|php|pl|R)")
GROUPINGS = ("SHUFFLE", "FIELDS", "ALL", "GLOBAL", "NONE", "DIRECT", "LOCAL_OR_SHUFFLE", "PARTIAL_KEY", "CUSTOM")


def load_flux(
    path: str | Path,
    *,
    filter: str | Path | None = None,  # noqa: A002 - Flux's name
    env_filter: bool = False,
    resources: str | Path | None = None,
    options: Mapping[str, Any] | None = None,
) -> Topology:
    """Load a topology from the Flux file at `path`. `options` overrides the file's `config`.

    `${name}` is substituted from the properties file `filter`. With `env_filter`, `${ENV-NAME}` is substituted from the
    environment. Shell components run in `resources`. The topology's code is the directory that contains the file, or
    `resources` if that is located elsewhere. Raises UsageError, InvalidConfig or InvalidTopology.
    """
    file = Path(path).resolve()
    values = {} if filter is None else read_properties(Path(filter))
    if env_filter:
        values |= {f"ENV-{name}": value for name, value in os.environ.items()}
    document = read_document(file, values)
    document.name = document.name or file.stem
    document.config |= options or {}
    project, cwd = file.parent, None
    if resources is not None:
        folder = Path(resources).resolve()
        if not folder.is_dir():
            raise UsageError(f"there is no folder {resources} with resources")
        project, cwd = (project, folder.relative_to(project)) if project in folder.parents else (folder, None)
    try:
        with importing_from(project, file, project):
            _check(document)
            topology = _build(document, project, cwd)
    except (InvalidTopology, InvalidConfig) as error:
        fix = ". ".join(part for part in (error.fix, unfilled(document)) if part)
        raise type(error)(f"{file.name}: {error.message}", fix) from error
    topology.project = project
    return topology


def _check(document: Document) -> None:
    names = dict.fromkeys(definition.class_name for definition in document.definitions())
    if missing := [name for name in names if find_class(name) is None]:
        raise not_found(missing)
    if document.topology_source is not None:
        raise InvalidTopology("topologySource is not supported", "Run the Python file itself")
    if document.worker_hooks:
        raise InvalidTopology("workerHooks are not supported", "Do their work in open or prepare")
    bolts = [str(bolt.id) for bolt in document.bolts]
    for stream in document.streams:
        if str(stream.to) not in bolts:
            what = f"the stream from '{stream.source}' leads to '{stream.to}', which is not a bolt"
            raise InvalidTopology(what, did_you_mean(stream.to, bolts))


def _build(document: Document, project: Path, cwd: Path | None) -> Topology:
    builder, objects = StormBuilder(document.name, document.config), Objects(document.components)
    if left := unfilled(document):
        builder.warn(left)
    for part in (*document.spouts, *document.bolts):
        component, config = objects.make(part), dict(part.config or {})
        if isinstance(component, FluxShellBolt):
            config = component.config | config
            command = Command(component.command, None, cwd)
            for script in [word for word in command.words[:2] if SCRIPT.fullmatch(word)]:
                if not (command.directory(project) / script).exists():
                    builder.warn(
                        f"'{part.id}' runs {script}, which does not exist. Specify its folder with --resources"
                    )
            component = component.kind(component.command, component.outputs, env=component.env, cwd=cwd)
        if isinstance(component, Spout) != (part in document.spouts):
            raise InvalidTopology(
                f"'{part.id}' ({part.class_name}) is no {'spout' if part in document.spouts else 'bolt'}"
            )
        if part.num_tasks is not None:
            config["topology.tasks"] = part.num_tasks
        inputs = [_input(stream, objects) for stream in document.streams if str(stream.to) == str(part.id)]
        given = zip(LOADS, (part.cpu_load, part.on_heap_memory_load, part.off_heap_memory_load), strict=False)
        loads = {key: load for key, load in given if load is not None}
        builder.add(str(part.id), component, part.parallelism, config, inputs, loads)
    return builder.create_topology()


def _input(stream: StreamPart, objects: Objects) -> Input:
    grouping, kind = stream.grouping, stream.grouping.type.upper()
    if kind not in GROUPINGS:
        what = f"the stream from '{stream.source}' to '{stream.to}' has the grouping {grouping.type!r}"
        raise InvalidTopology(what, f"Use one of {', '.join(GROUPINGS)}")
    arguments: list[object] = [grouping.args or []] if kind in ("FIELDS", "PARTIAL_KEY") else []
    if kind == "CUSTOM":
        arguments = [grouping.custom_class and objects.make(grouping.custom_class)]
    return Input(str(stream.source), str(grouping.stream_id or "default"), kind.lower(), arguments)
