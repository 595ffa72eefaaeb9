"""Reads a streamparse project: config.json, a file in topologies/, and the classes in src/."""

from __future__ import annotations

import contextlib
import re
import sys
from collections.abc import Mapping
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import module_from_spec
from pathlib import Path
from typing import Any

import msgspec

from rainband import InvalidConfig, InvalidTopology, Topology, UsageError
from rainband.core.config.text import decode_text
from rainband.packaging.userfile import importing_from
from rainband.storm.command import OWN_PYTHON
from rainband.storm.declaring import TICK, StormBuilder
from rainband.storm.shell import ShellBolt, ShellSpout
from rainband.storm.streamparse import components, dsl, modules
from rainband.storm.streamparse.tasks import StreamparseBolt, StreamparseSpout

MODE = "streamparse.mode"
MODES = ("thread", "inline", "process")
RUN_CLASS = (OWN_PYTHON, "-P", "-m", "rainband.storm.streamparse.process")
TOPOLOGY_MODULE = "<topology>"


class Environment(msgspec.Struct):
    """The parts of an entry of `envs` that are not about SSH or Storm's hosts."""

    options: dict[str, Any] = {}
    log: dict[str, Any] = {}
    worker_count: int | None = None
    acker_count: int | None = None

    def settings(self) -> dict[str, Any]:
        short = {"topology.workers": self.worker_count, "topology.acker.executors": self.acker_count}
        named = short | {f"pystorm.log.{name}": value for name, value in self.log.items()}
        return {key: value for key, value in named.items() if value not in (None, "")} | self.options


class ProjectConfig(msgspec.Struct):
    """config.json."""

    envs: dict[str, Environment] = {}


def load_streamparse(
    path: str | Path, *, environment: str | None = None, options: Mapping[str, Any] | None = None
) -> Topology:
    """Load a topology from the file at `path` in a streamparse project. It is named after the file; its code is src/.

    `options` overrides the `config` of the topology class, which in turn overrides the options of `environment` in
    config.json. Raises UsageError, InvalidConfig or InvalidTopology.
    """
    file = Path(path).resolve()
    root = _root_of(file)
    source = root / "src" if (root / "src").is_dir() else root
    environment, settings = _environment(root / "config.json", environment)
    declared = _topology_class(file, root, source)
    settings |= {**declared.config, **(options or {})}
    settings = {key: _without_resources(value, source) for key, value in settings.items()}
    if java := [f"'{spec.name}' ({spec.java_class})" for spec in declared.specs if spec.java_class]:
        fix = "Write them in Python. For Kafka, see rainband.sources.KafkaSpout"
        raise InvalidTopology(f"{file.name} has Java components, which cannot run here: {', '.join(java)}", fix)
    builder = StormBuilder(re.sub(r"[^A-Za-z0-9_.-]", "_", file.stem).lstrip("_"), settings)
    for spec in declared.specs:
        _add(builder, spec, settings, environment)
    topology = builder.create_topology()
    topology.project = source
    return topology


def _without_resources(value: object, source: Path) -> object:
    """Some versions of Storm show src/ as the folder resources/, and projects name their data files accordingly."""
    if isinstance(value, str) and value.startswith("resources/") and not (source / "resources").exists():
        name = value.removeprefix("resources/")
        return name if (source / name).is_file() else value
    return value


def _root_of(file: Path) -> Path:
    if file.suffix == ".clj":
        fix = "Write it in Python, as a subclass of streamparse.Topology, and give the components their outputs"
        raise UsageError(f"{file.name} is a Clojure topology, which cannot run here", fix)
    if not file.is_file():
        raise UsageError(f"there is no file {file}")
    for folder in file.parents:
        if (folder / "config.json").is_file():
            return folder
    fix = "Put one beside the folders topologies and src. {} is enough"
    raise UsageError(f"{file.name} is a streamparse topology, but there is no config.json above it", fix)


def _environment(file: Path, name: str | None) -> tuple[str | None, dict[str, Any]]:
    try:
        envs = msgspec.json.decode(decode_text(file.read_bytes()), type=ProjectConfig, strict=False).envs
    except (OSError, ValueError, msgspec.MsgspecError) as error:
        raise InvalidConfig(f"cannot read {file}: {error}") from None
    if name is None and not envs:
        return None, {}
    if name is None and len(envs) == 1:
        (name,) = envs
    if name not in envs:
        what = "several environments" if name is None else f"no environment {name!r}"
        raise UsageError(f"{file} has {what}", f"Choose one with --environment: {', '.join(envs)}" if envs else "")
    return name, envs[name].settings()


def _topology_class(file: Path, root: Path, source: Path) -> type[dsl.Topology]:
    modules.register()
    sys.path.append(str(file.parent))
    try:
        with importing_from(source, file, root):
            try:
                names = _run_in(root, file)  # as `sparse` does
            except FileNotFoundError:
                names = _run_in(source, file)  # a module opens a file as it does in a worker
    finally:
        sys.path.remove(str(file.parent))
    found = [
        kind for kind in names.values() if isinstance(kind, type) and issubclass(kind, dsl.Topology) and kind.specs
    ]
    if not found:
        raise UsageError(
            f"{file.name} has no subclass of streamparse.Topology with components", "Specify a topology file"
        )
    return next((kind for kind in found if kind.__module__ == TOPOLOGY_MODULE), found[0])


def _run_in(folder: Path, file: Path) -> dict[str, Any]:
    """Not with runpy, whose modules have no spec. Since Python 3.15, each traceback through one warns about that."""
    module = module_from_spec(ModuleSpec(TOPOLOGY_MODULE, SourceFileLoader(TOPOLOGY_MODULE, str(file))))
    module.__file__ = str(file)
    sys.modules[TOPOLOGY_MODULE] = module  # where dataclasses look for it
    try:
        with contextlib.chdir(folder):
            exec(compile(file.read_bytes(), file, "exec", dont_inherit=True), vars(module))  # noqa: S102
    finally:
        del sys.modules[TOPOLOGY_MODULE]  # so that its classes are pickled by value
    return dict(vars(module))


def _add(builder: StormBuilder, spec: dsl.Spec, settings: Mapping[str, Any], environment: str | None) -> None:
    config = dict(spec.config or {})
    merged = {**settings, **config}
    mode = settings.get(f"{MODE}.{spec.name}", merged.get(MODE, "thread"))
    if mode not in MODES:
        raise InvalidConfig(f"{MODE} of '{spec.name}' cannot be {mode!r:.40}", f"Use one of {', '.join(MODES)}")
    parallelism = spec.par.get(environment, 1) if isinstance(spec.par, dict) else spec.par
    if issubclass(spec.component_cls, components.TicklessBatchingBolt):
        config |= {TICK: components.TICKLESS_S, "app": {TICK: merged.get(TICK)}}
    elif issubclass(spec.component_cls, components.BatchingBolt) and not merged.get(TICK):
        builder.warn(f"'{spec.name}' is a BatchingBolt without ticks, so it never processes a batch: set {TICK}")
    if parallelism != 1 and mode != "process" and not spec.command:
        builder.warn(
            f"'{spec.name}' has par={parallelism}. Its tasks in one worker are not processes, but share a core and "
            f"module globals, as threads do: for processes as on Storm, set {MODE}=process"
        )
    builder.add(str(spec.name), _component(spec, mode), parallelism, config, spec.subscriptions())


def _component(spec: dsl.Spec, mode: str) -> object:
    kind = spec.component_cls
    is_spout = issubclass(kind, (components.Spout, components.ShellSpout))
    name = f"{kind.__module__}:{kind.__qualname__}"
    if "<" in name and not spec.command:
        fix = "Define it at the top of a module in src/"
        raise InvalidTopology(f"workers cannot import {kind.__name__}, the class of '{spec.name}'", fix)
    if spec.command or mode == "process":
        return (ShellSpout if is_spout else ShellBolt)(spec.command or [*RUN_CLASS, name], spec.streams)
    return (StreamparseSpout if is_spout else StreamparseBolt)(name, spec.streams, mode == "inline")
