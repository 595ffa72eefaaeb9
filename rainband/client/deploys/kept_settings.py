"""The settings that a deploy takes over from the running version, and those that it changes.

A deploy replaces the settings of a topology. The exceptions say where its state is stored. An operator usually sets
them once with `-c`, and a later deploy that dropped them would end the backups without anybody noticing.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from rainband.client.blobs import Control, expect
from rainband.core.config.masking import masked
from rainband.core.config.settings import Config
from rainband.errors import InvalidConfig, TopologyNotFound, TopologyUnreadable
from rainband.records.requests import GetTopology, Submit
from rainband.records.statistics import TopologySummary
from rainband.topology.plan import Plan


def kept_settings(running: Mapping[str, Any], new: Mapping[str, Any]) -> dict[str, Any]:
    """The settings of the `running` version that a deploy keeps, because the `new` one does not set them."""
    return {
        name: value
        for name, value in running.items()
        if (name == "topology.state.url" or name.startswith("topology.savepoint.")) and name not in new
    }


def with_kept_settings(control: Control, request: Submit) -> Submit:
    """The request to replace a topology, with the kept settings in its plan."""
    with contextlib.suppress(TopologyNotFound, TopologyUnreadable):
        running = Plan.decode(expect(control.call(GetTopology(request.name)), TopologySummary).plan)
        return with_settings_of(running, request)
    return request


def with_settings_of(replaced: Plan, request: Submit) -> Submit:
    """Add what the request keeps of the plan that it replaces."""
    plan = Plan.decode(request.plan)
    if kept := kept_settings(replaced.config, plan.config):
        request = replace(request, plan=replace(plan, config={**plan.config, **kept}).encode())
    return request if request.rollback_to else with_state_changes_of(replaced, request)


def with_state_changes_of(earlier: Plan, request: Submit) -> Submit:
    """Add the names of the state changes that the `earlier` version has had, so that none is applied again."""
    if not earlier.submitted.state_changes:
        return request
    plan = Plan.decode(request.plan)
    names = tuple(dict.fromkeys([*earlier.submitted.state_changes, *plan.submitted.state_changes]))
    return replace(request, plan=replace(plan, submission=replace(plan.submitted, state_changes=names)).encode())


def changed_settings(old: Mapping[str, Any], new: Mapping[str, Any]) -> dict[str, dict[str, Any]]:
    """The "old" and the "new" value of each setting in effect that differs, with secrets masked."""
    before = _by_name(old)
    after = _by_name(new)
    names = sorted(name for name in {*before, *after} if before.get(name) != after.get(name))
    return {name: {"old": _shown(name, before.get(name)), "new": _shown(name, after.get(name))} for name in names}


def _by_name(explicit: Mapping[str, Any]) -> dict[str, Any]:
    """The settings in effect. Each of the user's own gets a name of its own, such as `app.threshold`."""
    settings = {**Config(), **explicit}
    for name, value in explicit.items():
        with contextlib.suppress(InvalidConfig):  # a setting of another release must not block a rollback
            settings[name] = Config({name: value})[name]
    settings.pop("topology.name", None)
    app = settings.pop("app")
    return settings | {f"app.{name}": value for name, value in app.items()}


def _shown(name: str, value: Any) -> Any:
    return None if value is None else masked({name: value})[name]
