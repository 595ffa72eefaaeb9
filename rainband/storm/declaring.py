"""A TopologyBuilder for topologies that are written in Storm's terms."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from rainband import Spout, TopologyBuilder
from rainband.core.config.options import COMPONENT, OPTIONS, TOPOLOGY
from rainband.core.config.resources import (
    ASKED,
    REQUIRED,
)
from rainband.core.config.storm import LOADS, resources_in, storm_keys, topology_settings
from rainband.errors import did_you_mean

TICK = "topology.tick.tuple.freq.secs"


class Input(NamedTuple):
    """A subscription. `kind` names a grouping, and `arguments` are what its method takes after the component."""

    component: str
    stream: str
    kind: str
    arguments: Sequence[object] = ()


class StormBuilder(TopologyBuilder):
    """Its settings may have any key. Those that mean nothing here go under `app`, where components find them."""

    def __init__(self, name: str, config: Mapping[str, Any]) -> None:
        settings = topology_settings(config, (TOPOLOGY, COMPONENT))
        super().__init__(name, settings)
        self._warn_of_unused(settings)

    def add(
        self,
        name: str,
        component: Any,
        parallelism: int,
        config: Mapping[str, Any],
        inputs: Sequence[Input],
        loads: Mapping[str, float] = {},
    ) -> None:
        settings = topology_settings(config, (COMPONENT,))
        if asked := resources_in({**self._config.get("app", {}), **config, **loads}, LOADS):
            settings.setdefault(ASKED, asked)
            self._config.setdefault(REQUIRED, False)  # Storm's default scheduler refuses nothing either
        self._warn_of_unused(settings)
        if isinstance(component, Spout):
            settings.pop(TICK, None)
            self.set_spout(name, component, parallelism, config=settings)
            return
        declarer = self.set_bolt(name, component, parallelism, config=settings)
        for source in inputs:
            getattr(declarer, f"{source.kind}_grouping")(source.component, *source.arguments, stream=source.stream)

    def _warn_of_unused(self, settings: Mapping[str, Any]) -> None:
        for key in settings.get("app", ()):
            if key.startswith("topology.") and key not in ("topology.environment", TICK, *LOADS):
                hint = "" if key in storm_keys() else did_you_mean(key, OPTIONS)
                self.warn(f"{key} is only passed to the components, and has no effect on rainband. {hint}".rstrip(". "))
