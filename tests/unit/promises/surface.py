"""Prints what programs can rely on in the rainband that it imports: one name on each line, with its facts.

`freeze.py` stores the output for the uncompiled source of a release. With the argument `beam` it prints the names of
the Beam runner instead, which need Beam's environment.
"""

import inspect
import sys
from importlib import import_module

import click
import msgspec

from rainband.cli.main import rainband as commands
from rainband.config.options import OPTIONS
from rainband.messaging.keys import cluster_keys
from rainband.ui.endpoints import ENDPOINTS

LIBRARIES = "aggregates drpc formats patterns sinks sources sql storm streams tables testing windows".split()
MODULES = ("rainband", *(f"rainband.{name}" for name in LIBRARIES))
PLAIN = (str, int, float, tuple, type(None))


def arguments(function):
    for position, each in enumerate(inspect.signature(function).parameters.values()):
        if each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD):
            yield each.kind.description
        elif each.name != "self":
            yield each.name
            if each.kind is not each.KEYWORD_ONLY:
                yield f"{each.name} at {position}"
            if each.default is each.empty:
                yield f"needs {each.name}"
            elif isinstance(each.default, PLAIN):
                yield f"{each.name}={each.default!r}"


def facts_of(value):
    if inspect.isfunction(value):
        return arguments(value)
    return [f"={value!r}"] if isinstance(value, (str, int, float)) else []


def names(modules):
    for module in map(import_module, modules):
        exported = {name: getattr(module, name) for name in module.__all__ if not name.startswith("_")}
        for name, value in exported.items():
            if not inspect.isclass(value):
                yield f"{module.__name__}.{name}", facts_of(value)
                continue
            bases = [base for base in value.__mro__[1:-1] if base in exported.values() or base.__module__ == "builtins"]
            yield f"{module.__name__}.{name}", [f"is {base.__name__}" for base in bases]
            yield f"pickled {value.__module__}:{value.__name__}", []
            for member, found in inspect.getmembers(value):
                if member == "__init__" or not (member.startswith("_") or hasattr(Exception, member)):
                    yield f"{module.__name__}.{name}.{member}", facts_of(found)


def flags(path, command):
    options = [each for each in command.params if isinstance(each, click.Option)]
    yield path, [flag + " VALUE" * (not each.is_flag and not each.count) for each in options for flag in each.opts]
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from flags(f"{path} {name}", command.get_command(context, name))


def routes():
    for endpoint in ENDPOINTS:
        yield f"{endpoint.method} {endpoint.path}", []
    records = [kind for endpoint in ENDPOINTS for kind in (endpoint.given, endpoint.answer)]
    for name, schema in msgspec.json.schema_components(records)[1].items():
        yield f"json {name}", schema.get("properties", schema.get("enum", []))


def surface():
    yield from names(MODULES)
    yield "rainband.messaging.keys.cluster_keys", facts_of(cluster_keys)
    yield from flags("rainband", commands)
    yield from [(f"setting {name}", [f"={option.default!r}"]) for name, option in OPTIONS.items()]
    yield from routes()


def beam_surface():
    from rainband.beam import RainbandOptions

    yield from names(["rainband.beam"])
    yield "options", [f"--{name}" for name in RainbandOptions([]).get_all_options() if name.startswith("rainband_")]


if __name__ == "__main__":
    for name, facts in beam_surface() if sys.argv[1:] == ["beam"] else surface():
        print(name, *facts, sep=" | ")
