"""Keeps a restored job's file from being loaded a second time, which would give it two sets of classes."""

from __future__ import annotations

import sys
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import spec_from_file_location
from types import ModuleType

from rainband.records.checkpoints import Checkpoint
from rainband.runtime.checkpoints.evolution.class_changes import find_renames
from rainband.topology.code.job_files import rename_class
from rainband.topology.code.module_files import find_module
from rainband.topology.plan import Plan

LOADED_TWICE = (
    "the job's file is loaded twice, as {} and as {}, so stored values of its classes may not equal new ones. Start "
    "the job the way you did before, or stop importing its file"
)


class Alias(SourceFileLoader):
    """An import hook that returns the loaded `module` for another name of its file."""

    module: ModuleType

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        return spec_from_file_location(name, self.path, loader=self) if name == self.name else None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[self.name] = self.module


class JobImports:
    """Aliases the other names of each job file with stored classes, except names that the state also uses."""

    def __init__(self, checkpoint: Checkpoint, plan: Plan) -> None:
        renames = find_renames(checkpoint, plan)
        classes = [rename_class(name, renames) for part in checkpoint.parts for name in part.classes or ()]
        stored = {name.partition(":")[0] for name in classes}
        is_unknown = any(part.classes is None for part in checkpoint.parts)
        pairs = [(module, name) for module, file in (plan.job_files or {}).items() for name in file.names]
        self._pairs = [pair for pair in pairs if is_unknown or stored.intersection(pair)]
        self._aliases: list[Alias] = []
        for module, name in self._pairs:
            if module in stored and module in sys.modules and name not in stored:
                file, loaded = find_module(name)[0], find_module(module)[0]
                if file and loaded and name not in sys.modules and file.resolve() == loaded.resolve():
                    self._aliases.append(alias := Alias(name, str(file)))
                    alias.module = sys.modules[module]
        sys.meta_path[:0] = self._aliases

    def take_notice(self) -> str:
        """Describe a second import that no alias has prevented, once. A function may make it at any time."""
        for module, name in self._pairs:
            if module in sys.modules and sys.modules.get(name) not in (None, sys.modules[module]):
                self._pairs = []
                return LOADED_TWICE.format(module, name)
        return ""

    def close(self) -> None:
        while self._aliases:
            sys.meta_path.remove(self._aliases.pop())
