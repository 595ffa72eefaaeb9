"""Packs a topology without state for Storm: a Flux file, and a jar of multilang resources."""

from __future__ import annotations

import io
import math
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from rainband import InvalidTopology, MailboxBolt, Sink, Topology, UsageError
from rainband.packaging.bundle import CODE, build_bundle
from rainband.storm.command import OWN_PYTHON, RESOURCES
from rainband.storm.declaring import TICK
from rainband.storm.foreign import ForeignBolt, ForeignSpout
from rainband.storm.shell import ShellBolt, ShellSpout
from rainband.storm.values import through_json

HOME = "_rainband"  # in resources/: the plan and the components
FLUX, JAR = "topology.yaml", "topology.jar"
WRAPPER = "org.apache.storm.flux.wrappers.{kind}s.FluxShell{title}"
SHARED_SETTINGS = (
    "topology.workers",
    "topology.acker.executors",
    "topology.message.timeout.secs",
    "topology.enable.message.timeouts",
    "topology.max.spout.pending",
    "topology.subprocess.timeout.secs",
    "topology.debug",
)
PENDING = 256  # Storm has no limit of its own, and pipes are slow enough for a backlog to time out


def export_storm(topology: Topology, directory: str | Path, *, python: str = "python3") -> list[str]:
    """Export `topology` to `directory` for Apache Storm, and return the ways in which Storm will behave differently.

    It writes topology.yaml and topology.jar. `python` is the interpreter on the Storm hosts, which must have rainband
    installed. Raises InvalidTopology, listing everything that Storm does not support, or UsageError.
    """
    import yaml

    if problems := list(_problems(topology)):
        raise InvalidTopology([f"Storm cannot run {topology.name}", *problems])
    folder = Path(directory)
    if (folder / FLUX).exists() and not (folder / JAR).exists():
        raise UsageError(f"{folder / FLUX} exists, and is not from an earlier export", "Choose another directory")
    jar, flux = _jar(topology), yaml.safe_dump(_flux(topology, python), sort_keys=False)
    try:
        folder.mkdir(parents=True, exist_ok=True)
        (folder / JAR).write_bytes(jar)
        (folder / FLUX).write_text(flux)
    except OSError as error:
        raise UsageError(f"cannot write {error.filename}: {error.strerror}") from None
    positioned = [name for name, component in topology.components.items() if hasattr(component, "position")]
    return [f"Storm stores no position, so '{name}' starts over after a restart" for name in positioned]


def _problems(topology: Topology) -> Iterator[str]:
    for name, component in topology.components.items():
        plan, tick_s = topology.plan.components[name], _tick_s(topology, name)
        if plan.stateful:
            yield f"'{name}' {'is a sink' if isinstance(component, Sink) else 'has state'}, which needs checkpoints"
        if plan.dated:
            yield f"'{name}' has event_time, but Storm's tuples carry no time"
        if hasattr(component, "on_end"):
            yield f"'{name}' has on_end(), but input never ends there: use tick()"
        if tick_s is not None and tick_s % 1:
            yield f"'{name}' ticks every {tick_s:g} s, but Storm counts whole seconds"
        if any(stream.direct for stream in plan.streams.values()):
            yield f"'{name}' has a direct stream, which Flux cannot declare"
        if any(source.kind == "custom" for source in plan.inputs):
            yield f"'{name}' has a custom grouping, which Storm supports only in Java"
        if isinstance(component, (ShellBolt, ShellSpout)) and component.command.words[0] != OWN_PYTHON:
            continue
        if isinstance(component, (ForeignBolt, ForeignSpout)):
            yield f"'{name}' is written for streamparse: submit it with sparse"
        elif isinstance(component, MailboxBolt) or type(component).__module__.startswith("rainband.drpc."):
            yield f"'{name}' needs a mailbox"


def _tick_s(topology: Topology, name: str) -> Any:
    ticks = hasattr(topology.components[name], "tick")
    return (topology.plan.config | topology.plan.components[name].config).get(TICK) if ticks else None


def _settings(config: dict[str, Any], has_shell: bool) -> dict[str, Any]:
    shared = {key: config[key] for key in SHARED_SETTINGS if config.get(key) is not None}
    own: dict[str, Any] = through_json(config.get("app", {})) if has_shell else {}  # the others read it from the plan
    return own | {key: math.ceil(value) if isinstance(value, float) else value for key, value in shared.items()}


def _has_shell(topology: Topology) -> bool:
    return any(isinstance(component, (ShellBolt, ShellSpout)) for component in topology.components.values())


def _flux(topology: Topology, python: str) -> dict[str, Any]:
    config = {"topology.max.spout.pending": PENDING} | _settings(topology.plan.config, _has_shell(topology))
    sections: dict[str, list[object]] = {"components": [], "spouts": [], "bolts": [], "streams": []}
    for name in topology.components:
        plan = topology.plan.components[name]
        sections[f"{plan.kind}s"].append(_definition(topology, name, python))
        for source in plan.inputs:
            grouping: dict[str, object] = {"type": source.kind.upper(), "streamId": source.stream}
            if source.kind == "fields":
                grouping["args"] = list(source.fields)
            elif source.kind == "partial_key":
                key = f"key {len(sections['components'])}"
                fields = {"className": "org.apache.storm.tuple.Fields", "constructorArgs": [list(source.fields)]}
                sections["components"].append({"id": key, **fields})
                custom = {
                    "className": "org.apache.storm.grouping.PartialKeyGrouping",
                    "constructorArgs": [{"ref": key}],
                }
                grouping |= {"type": "CUSTOM", "customClass": custom}
            sections["streams"].append({"from": source.component, "to": name, "grouping": grouping})
    return {"name": topology.name.replace(".", "_"), "config": config, **sections}


def _definition(topology: Topology, name: str, python: str) -> dict[str, object]:
    plan, component = topology.plan.components[name], topology.components[name]
    command = [python, "-P", "-m", "rainband.storm.export.hosted", "json" if _has_shell(topology) else "exact"]
    if is_shell := isinstance(component, (ShellBolt, ShellSpout)):
        command = component.command.for_storm(topology.project or Path.cwd())
    settings = _settings(plan.config, is_shell)
    if tick_s := _tick_s(topology, name):
        settings[TICK] = int(tick_s)
    methods = [{"name": "setNamedStream", "args": [stream, list(out.fields)]} for stream, out in plan.streams.items()]
    methods += [{"name": "addComponentConfig", "args": [key, value]} for key, value in settings.items()]
    return {
        "id": name,
        "className": WRAPPER.format(kind=plan.kind, title=plan.kind.title()),
        "constructorArgs": [command],
        "configMethods": methods,
        "parallelism": plan.executors,
        "numTasks": plan.tasks,
    }


def _jar(topology: Topology) -> bytes:
    files = {f"{HOME}/plan": topology.plan.encode()}
    project = topology.project or Path.cwd()
    for component in topology.components.values():
        if isinstance(component, (ShellBolt, ShellSpout)):
            if (folder := component.command.directory(project)).is_relative_to(project):
                for name in ("storm.py", "storm.js"):
                    files[str(folder.relative_to(project) / name)] = (RESOURCES / name).read_bytes()
    with zipfile.ZipFile(io.BytesIO(build_bundle(topology))) as bundle:
        for name in bundle.namelist():
            if Path(name).name != JAR:  # of an earlier export into the project
                top, _, rest = name.partition("/")
                files[rest if top == CODE else f"{HOME}/{name}"] = bundle.read(name)
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w", zipfile.ZIP_DEFLATED) as jar:
        jar.mkdir("resources")
        for name, data in sorted(files.items()):
            jar.writestr(f"resources/{name}", data)
    return buffer.getvalue()
