"""The files of Storm's users as targets of `local` and `submit`: streamparse topologies and Flux."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from rainband.cli.options import parse_setting
from rainband.errors import UsageError

if TYPE_CHECKING:
    from rainband.topology.graph import Topology

IMPORT = re.compile(rb"^(?:\xef\xbb\xbf)?[ \t]*(?:from|import)[ \t]+(streamparse|rainband)\b", re.MULTILINE)
FLUX, STREAMPARSE = "Flux files", "streamparse topologies"


@dataclass(frozen=True)
class StormTarget:
    """`own_settings` are those of -c that rainband does not know. The components get them."""

    kind: str
    flags: dict[str, Any]
    own_settings: dict[str, Any]

    def load(self, file: str, arguments: tuple[str, ...], settings: dict[str, Any]) -> Topology:
        from rainband.storm import load_flux, load_streamparse

        if arguments:
            raise UsageError(f"{self.kind} take no arguments", "Pass values with -c KEY=VALUE")
        load: Callable[..., Topology] = load_flux if self.kind == FLUX else load_streamparse
        return load(file, options=settings | self.own_settings, **self.flags)


def kind_of(file: Path) -> str | None:
    if file.suffix.lower() in (".yaml", ".yml", ".flux"):
        return FLUX
    try:
        imported = set(IMPORT.findall(file.read_bytes())) if file.suffix == ".py" else set()
    except OSError:
        return None
    return STREAMPARSE if file.suffix == ".clj" or imported == {b"streamparse"} else None


def storm_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """The options for such files. The command gets `storm`, a StormTarget, which is None for other files."""

    @click.option("--environment", metavar="NAME", help="streamparse: the environment in config.json.")
    @click.option("--filter", metavar="FILE", help="Flux: properties to substitute for ${name}.")
    @click.option("--env-filter", is_flag=True, help="Flux: substitute environment variables for ${ENV-NAME}.")
    @click.option("--resources", metavar="DIR", help="Flux: the folder with the scripts of shell components.")
    @wraps(command)
    def with_storm(*, target: str, settings: tuple[str, ...], **others: Any) -> Any:
        from rainband.core.config.options import OPTIONS

        kind = kind_of(Path(target))
        kinds = {"environment": STREAMPARSE, "filter": FLUX, "env_filter": FLUX, "resources": FLUX}
        flags = {name: value for name in kinds if (value := others.pop(name))}
        for name in flags:
            if kinds[name] != kind:
                raise UsageError(f"--{name.replace('_', '-')} is for {kinds[name]}, and {target} is not one")
        if kind is None:
            return command(target=target, settings=settings, storm=None, **others)
        own = {key: _typed(value) for key, value in map(parse_setting, settings) if key not in OPTIONS}
        known = tuple([text for text in settings if parse_setting(text)[0] not in own or text.startswith("app.")])
        return command(target=target, settings=known, storm=StormTarget(kind, flags, own), **others)

    return with_storm


def _typed(value: object) -> object:
    from rainband.core.config.sources import from_json

    return {"True": True, "False": False}.get(value, from_json("-c", value)) if isinstance(value, str) else value
