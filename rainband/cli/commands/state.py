"""`rainband state`: show the state that a bolt has for one key, or for all."""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

import click

from rainband.cli import options
from rainband.cli.text.output import one_line, print_json, print_note, print_text
from rainband.errors import UsageError

if TYPE_CHECKING:
    from rainband.client.client import Client
    from rainband.client.running import Running
    from rainband.topology.plan import ComponentPlan


@click.command("state")
@click.argument("name")
@click.argument("component")
@click.argument("key", nargs=-1)
@click.option("--all", "show_all", is_flag=True, help="Show every key with its state, one per line.")
@options.timeout_option(30.0, "How long to wait for workers that are starting or moving.")
@options.cluster_options
@options.json_option
@options.traceback_option
def state_command(
    name: str,
    component: str,
    key: tuple[str, ...],
    show_all: bool,
    timeout_s: float,
    client: Client,
    as_json: bool,
) -> None:
    """Show the state of the bolt COMPONENT in topology NAME for KEY. Attributes with default values are omitted.

    Pass each field of the key, followed by the window's start for windowed state. For global_grouping and shared state,
    pass no key. 17 is looked up as a number and, if that finds nothing, as a string. '"17"' is always a string.

    The fields in topology.tap.mask are hidden.
    """
    from rainband.topology.plan import Plan

    if show_all and key:
        raise UsageError("--all shows every key, but a KEY was given", "Use only one of them")
    running = client.topology(name)
    if show_all:
        return print_all(running, component, timeout_s, as_json)
    states = running.state_reader(component, masked=True, timeout_s=timeout_s).of_keys(list(candidates(key)))
    found: dict[str, Any] = next(filter(None, states), {})
    if as_json:
        print_json({"name": name, "component": component, "key": key, "state": found})
    elif found:
        print_text("\n".join(f"{attribute} = {one_line(repr(value))}" for attribute, value in sorted(found.items())))
    else:
        parts = key_parts(Plan.decode(running.summary().plan).components[component])
        fix = f". Write: rainband state {name} {component} {' '.join(parts)}" if len(key) != len(parts) else ""
        print_text(f"{component} has no state for {' '.join(key) or 'all keys'}{fix}")
    return None


def print_all(running: Running, component: str, timeout_s: float, as_json: bool) -> None:
    is_empty = True
    for key, state in running.state_reader(component, masked=True, as_json=as_json, timeout_s=timeout_s).scan():
        is_empty = False
        if as_json:
            print_json({"key": key, "state": state})
        else:
            values = ", ".join([f"{attribute} = {value!r}" for attribute, value in sorted(state.items())])
            print_text(one_line(f"{' '.join(map(repr, key)) or 'all keys'}: {values}"))
    if is_empty and not as_json:
        print_note(f"{component} has no state yet")


def key_parts(component: ComponentPlan) -> list[str]:
    """What users pass for KEY, by name."""
    window = component.layout.get("window", "")
    has_starts = window and not window.startswith("Last(")  # the last rows of a key are one window
    return [*map(str.upper, component.key_fields), *(["WINDOW_START"] if has_starts else [])]


def candidates(key: tuple[str, ...]) -> Iterator[tuple[object, ...]]:
    """All values that the key may stand for. Each part is a JSON value, if it can be, or else text."""
    from rainband.client.states import as_key
    from rainband.groupings.hashing import canonical

    choices: list[list[object]] = []
    for text in key:
        try:
            part = as_key(json.loads(text))
            canonical(part)
            choices.append([part, text])
        except ValueError:  # also for what cannot be a key, such as NaN
            choices.append([text])
    yield from itertools.product(*choices)
