"""Makes `import streamparse` and `import pystorm` find the stand-ins, and creates a project's components."""

from __future__ import annotations

import pkgutil
import sys
from collections import namedtuple
from importlib.machinery import ModuleSpec
from importlib.util import module_from_spec
from typing import Any

from rainband.storm.streamparse import components, dsl

VERSIONS = {"streamparse": "5.0.1", "pystorm": "3.1.4"}
PACKAGES = ("pystorm", "streamparse", "streamparse.storm", "streamparse.dsl")
MODULES = (
    *PACKAGES,
    *[f"{package}.{name}" for package in PACKAGES for name in ("bolt", "spout", "component")],
    *("streamparse.dsl.stream", "streamparse.dsl.topology", "streamparse.thrift", "pystorm.exceptions"),
)


def register() -> None:
    """Each of the modules has all classes. They take the place of the real packages, if those are installed."""
    if getattr(sys.modules.get("streamparse"), "Bolt", None) is components.Bolt:
        return
    classes = {
        name: value
        for home in (components, dsl)
        for name, value in vars(home).items()
        if isinstance(value, type) and value.__module__ == home.__name__
    }
    for name in MODULES:
        module = sys.modules[name] = module_from_spec(ModuleSpec(name, None, is_package=name in PACKAGES))
        vars(module).update(classes, __version__=VERSIONS[name.partition(".")[0]])
        parent, _, last = name.rpartition(".")
        if parent:
            setattr(sys.modules[parent], last, module)


class NamedClass:
    """A project's class. It travels by name, and is imported after the stand-ins are registered."""

    def __init__(self, name: str) -> None:
        register()
        self.name = name
        self.kind: Any = pkgutil.resolve_name(name)

    def __reduce__(self) -> tuple[object, ...]:
        return NamedClass, (self.name,)

    def __deepcopy__(self, memo: object) -> NamedClass:
        return self  # by now, the name may belong to another project that this process has loaded


def create(kind: Any, link: components.Link, conf: dict[str, Any], context: dict[str, Any]) -> Any:
    """An instance that has been initialized."""
    component = kind()
    component._storm_link = link
    component._setup_component(conf, context)
    component.initialize(conf, context)
    return component


def value_types(context: dict[str, Any]) -> dict[tuple[str, str], Any]:
    """The class of `tup.values` for each component and stream that a bolt reads."""
    return {
        (source, stream): namedtuple("Values", fields, rename=True)
        for source, streams in context["source->stream->fields"].items()
        for stream, fields in streams.items()
    }
