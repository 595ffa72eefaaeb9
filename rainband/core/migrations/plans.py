"""Fills in the fields that the plans of earlier releases lack. Pure.

Such a field is missing, or None if a later Nimbus has stored the plan again.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

PUSHING_SYSTEMS = (["MQTT broker"], ["webhook"])
QUEUE_SYSTEMS = (["RabbitMQ"], *PUSHING_SYSTEMS)


def upgrade_plan(plan: dict[str, Any]) -> dict[str, Any]:
    """Change the plan in place, and return it."""
    config = plan.get("config", {})
    config.pop("topology.exclusive", None)  # it never had an effect
    for component in plan["components"].values():
        derived = {
            "seeks": component["kind"] == "spout",  # since 0.1.0. If it does not, its saved position is None
            "feeds_order": False,  # since 0.8.0
            "has_sql_hook": component.get("type_name", "").startswith("rainband.sql."),  # since 0.9.0
            "confirms": _guess_confirms(component, config),  # since 0.13.0
            "needs_prompt_acks": _system_of(component) in PUSHING_SYSTEMS,  # since 0.15.0
            "division": "undeclared",  # since 0.17.0
            "function": "unasked" if _is_function(component) else "",  # since 0.20.0
        }
        component.update({name: value for name, value in derived.items() if component.get(name) is None})
    return plan


def find_listed_ranges[T](layout: Mapping[str, str], ranges: Mapping[str, T]) -> dict[str, T]:
    """Return the ranges of a query's step from 0.18.0, which only lists its calls. None may be gone from `ranges`."""
    rest = f"{layout.get('step', '')}, "
    listed = {}
    for call in sorted(ranges):
        if rest.startswith(f"{call}, "):
            rest = rest.removeprefix(f"{call}, ")
            listed[call] = ranges[call]
    return {} if rest else listed


def _guess_confirms(component: dict[str, Any], config: dict[str, Any]) -> str:
    if component["kind"] != "spout":
        return ""
    if component.get("forgets_committed") or component.get("start") == "committed":
        return "positions"
    ack_mode = component.get("config", {}).get("topology.spout.ack") or config.get("topology.spout.ack")
    has_chosen_acks = ack_mode is not None and not component.get("seeks")
    return "acks" if has_chosen_acks or _system_of(component) in QUEUE_SYSTEMS else ""


def _is_function(component: dict[str, Any]) -> bool:
    """Only a spout over a collection says what it reads."""
    module, _, name = component.get("type_name", "").partition(":")
    return module.startswith("rainband.") and name in ("IterableSpout", "ElementSpout") and not component.get("reads")


def _system_of(component: dict[str, Any]) -> object:
    return component.get("reads", {}).get("system")
