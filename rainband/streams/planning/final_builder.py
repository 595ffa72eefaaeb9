"""Declares the bolts that were assembled from steps, beside the components that were added as classes."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from enum import Enum, auto
from typing import Any

from rainband import Config, LatestBolt, Spout, StatefulBolt, TopologyBuilder
from rainband.streams.graph.steps import SOURCE, Address
from rainband.streams.planning.assembly import Assembled, Assembly
from rainband.streams.planning.table_joins import Lookups
from rainband.streams.running.operators import TRUNCATIONS
from rainband.streams.running.split_steps import ForwardGrouping, warnings_of_copies
from rainband.streams.running.stateful import Lookup
from rainband.topology.declared import DeclaredComponent, Sizing
from rainband.topology.traits.divisions import ORDERED

BUFFER = "topology.executor.receive.buffer.size"


class Route(Enum):
    """How the rows of one input are spread over the tasks of an assembled bolt."""

    ALL = auto()
    FORWARD = auto()
    BY_KEY = auto()
    GLOBAL = auto()
    SHUFFLE = auto()


def choose_route(assembled: Assembled, address: Address) -> Route:
    """Return the route for the bolt's input at `address`."""
    bolt = assembled.bolt
    _, stream = address
    if stream == TRUNCATIONS and isinstance(bolt, Lookup):
        return Route.ALL
    if assembled.is_split_off or assembled.parallelism == SOURCE:
        return Route.FORWARD
    if assembled.key:
        return Route.BY_KEY
    if isinstance(bolt, LatestBolt) and bolt.side == address:
        return Route.ALL
    if isinstance(bolt, StatefulBolt) and not assembled.title:
        return Route.GLOBAL
    return Route.SHUFFLE


def choose_parallelism(assembled: Assembled, default: int | None, needs_single_task: bool) -> int | None:
    if assembled.parallelism == SOURCE:
        return 1  # the plan gives it its tasks
    if assembled.parallelism is None:
        return 1 if needs_single_task else default
    return assembled.parallelism


class FinalBuilder(TopologyBuilder):
    """Builds one topology of declared `components` and assembled `bolts`, with the name and settings of `origin`."""

    def __init__(
        self, origin: TopologyBuilder, components: Sequence[DeclaredComponent], bolts: Sequence[Assembled]
    ) -> None:
        largest_batch = max([Config(assembled.config)["topology.batch.size"] for assembled in bolts], default=0)
        room = {BUFFER: largest_batch} if largest_batch > Config()[BUFFER] else {}  # or the batch would never fill
        super().__init__(origin._name, {**room, **origin._config})
        self._warnings_given = origin._warnings_given
        self._refusals = origin._refusals
        self._earlier_forms = origin._earlier_forms
        self._inferring_queries = origin._inferring_queries
        self._ordered_forms = origin._ordered_forms
        self._job_files = origin._job_files
        self._components += components
        self._bolts = bolts

    def warn_of_copies(self, split_off: Mapping[str, str]) -> None:
        """Warn of objects that a keyed bolt no longer shares with the bolt that is `split_off` from it."""
        bolts: dict[str, Any] = {assembled.name: assembled.bolt for assembled in self._bolts}
        for keyed, name in split_off.items():
            for warning in warnings_of_copies(bolts[keyed], bolts[name], name):
                self.warn(warning)

    def declare_bolts(self, default_parallelism: int | None, single_tasks: Collection[str]) -> None:
        """Add the assembled bolts. Those in `single_tasks` must keep the order of all their rows."""
        for assembled in self._bolts:
            self._declare(assembled, default_parallelism, needs_single_task=assembled.name in single_tasks)

    def _declare(self, assembled: Assembled, default_parallelism: int | None, needs_single_task: bool) -> None:
        self._step_site = assembled.site
        declarer = self.set_bolt(
            assembled.name,
            assembled.bolt,
            choose_parallelism(assembled, default_parallelism, needs_single_task),
            config=assembled.config,
            rate=assembled.rate,
            cost=assembled.cost,
            ordered=assembled.ordered,
            **assembled.reserved,
        )
        routes = [choose_route(assembled, address) for address in assembled.inputs]
        for address, route in zip(assembled.inputs, routes, strict=True):
            subscribe(declarer, address, route, assembled.source_keys.get(address[0], assembled.key))
        declared = self._components[-1]
        self._components[-1] = replace(
            declared,
            lacks_key=Route.GLOBAL in routes,
            sizing=Sizing.FIXED if needs_single_task else assembled.sizing,
            division=ORDERED if needs_single_task else assembled.division,
            has_set_size=assembled.has_set_size or (bool(assembled.title) and default_parallelism is not None),
            follows_source=assembled.parallelism == SOURCE,
            may_follow=assembled.may_follow,
            changed_variable=assembled.changed_variable,
            basis=assembled.basis,
            has_automatic_name=assembled.has_automatic_name,
            site=assembled.site,
            type_name=assembled.title or declared.type_name,
            keyed_by=assembled.keyed_by,
        )


def subscribe(declarer: Any, address: Address, route: Route, key: tuple[str, ...]) -> None:
    """Subscribe a bolt to `address`, with the grouping that stands for `route`."""
    component, stream = address
    match route:
        case Route.ALL:
            declarer.all_grouping(component, stream=stream)
        case Route.FORWARD:
            declarer.custom_grouping(component, ForwardGrouping(), stream=stream)
        case Route.BY_KEY:
            declarer.fields_grouping(component, key, stream=stream)
        case Route.GLOBAL:
            declarer.global_grouping(component, stream=stream)
        case Route.SHUFFLE:
            declarer.shuffle_grouping(component, stream=stream)


def fit_components(components: Sequence[Any], assembly: Assembly, bolts: list[Assembled]) -> list[Any]:
    """Return the declared components, subscribed to the bolts that were split off, and with spouts fit for lookups."""
    if assembly.split_off:
        components = [with_split_off(declared, assembly) for declared in components]
    spouts = {declared.id: declared.snapshot.original for declared in components if declared.kind == "spout"}
    inputs = {declared.id: list_inputs(declared) for declared in components}
    fitted = Lookups(bolts, spouts, inputs).fit()
    changed = {name: spout for name, spout in fitted.items() if spout is not spouts[name]}
    return [with_spout(declared, changed) if declared.id in changed else declared for declared in components]


def list_inputs(declared: Any) -> list[Address]:
    return [(subscription.source, subscription.stream) for subscription in declared.subscriptions]


def with_split_off(declared: Any, assembly: Assembly) -> Any:
    subscriptions = [
        replace(each, source=source)
        for each in declared.subscriptions
        for source, _ in assembly.with_split_off((each.source, each.stream))
    ]
    return replace(declared, subscriptions=tuple(subscriptions))


def with_spout(declared: Any, spouts: Mapping[str, Spout]) -> Any:
    """A declared spout, with the instance that `spouts` has for it."""
    builder = TopologyBuilder("spout")
    builder.set_spout(declared.id, spouts[declared.id])
    return replace(declared, snapshot=builder._components[0].snapshot)
