"""The step and the bolt of `Stream.enrich`."""

from __future__ import annotations

from collections.abc import Sequence
from operator import itemgetter
from typing import TYPE_CHECKING, Any, override

from rainband import InvalidTopology, TopologyContext, Tuple, UsageError
from rainband.core.hints import read_annotations
from rainband.streams.elements import Joined
from rainband.streams.graph.functions import function_of
from rainband.streams.graph.steps import Head, Placement, Read, Shape, Step
from rainband.streams.graph.traits import PASSES_ON, Order, Output, Traits
from rainband.streams.running.bolts import Steps
from rainband.tables.bolt import Asking, EnrichBolt, check_arguments, check_asking

if TYPE_CHECKING:
    from rainband.streams.stream import Stream

BATCHES: dict[str, object] = {"topology.batch.size": 4096}
CALLS_PER_BATCH = 8  # with a rate, because no element of a batch goes on before its last call
REPEATED_LOOKUPS = "repeated-lookups"


class EnrichOptions(Placement, Asking, total=False):
    """The options of `Stream.enrich`. `ignore_warnings=["repeated-lookups"]` silences the warning of that name."""

    ignore_warnings: Sequence[str]


def enriching(stream: Stream[Any], table: Any, on: Any, cache_s: float, cache_rows: int, given: EnrichOptions) -> Head:
    """The elements are grouped by key, so that each key is in one cache, unless the step must follow its input."""
    key_of, shape, steps = function_of(on, "enrich"), stream.shape, stream.steps
    asked = read_annotations(Asking)
    options: dict[str, Any] = {name: value for name, value in given.items() if name not in asked}
    asking: Any = {name: value for name, value in given.items() if name not in options}
    ignored = options.pop("ignore_warnings", ())
    if not isinstance(ignored, list | tuple) or any(name != REPEATED_LOOKUPS for name in ignored):
        raise InvalidTopology(f"enrich(): ignore_warnings is {ignored!r:.80}", f'Pass ["{REPEATED_LOOKUPS}"]')
    try:
        check_arguments(table, on, cache_s, cache_rows)
        check_asking(asking)
    except UsageError as error:
        raise InvalidTopology(f"enrich(): {error.message}", error.fix) from None
    if isinstance(on, str) and shape.fields and on not in shape.fields and not hasattr(shape.of, on):
        raise InvalidTopology(f"enrich() was given on={on!r}, but the elements have the fields {list(shape.fields)}")
    # If the tuples of a spout or bolt have the key as a field, no step needs to compute it.
    are_tuples = all(isinstance(step, Read) and (step.shape.like or step.is_validated) for step in steps)
    if not (are_tuples and isinstance(on, str) and (on in shape.fields or not shape.fields)):
        steps, on = stream.builder.add_step(Step("key_by", steps, shape, key_of, traits=PASSES_ON)).steps, "key"
    bolt = EnrichSteps(table, on, cache_s=cache_s, cache_rows=cache_rows, **asking)
    if ignored:
        bolt.ignore_warnings = tuple(ignored)
    config = BATCHES
    if asking.get("rate") and asking.get("size"):
        config = {"topology.batch.size": min(4096, CALLS_PER_BATCH * asking["size"])}
    joined = Shape(Joined, Joined._fields, is_packed=shape.is_packed)
    options = {"name": stream.builder.unused_name("enrich"), **options}
    traits = Traits(Order.IGNORED, Output.KEYED_VALUES)
    return Head("enrich", steps, joined, traits=traits, bolt=bolt, key=(on,), config=config, blocking=True, **options)


class EnrichSteps(Steps, EnrichBolt):
    """`on` is the field of the tuples that has the key."""

    checks_call_options = True

    @property
    @override
    def _warns_of_lookups(self) -> bool:
        has_cache = bool(self.cache_rows and (self.cache_s or self._asking.get("cache_miss_s")))
        return has_cache and REPEATED_LOOKUPS not in self.ignore_warnings

    def prepare(self, context: TopologyContext) -> None:
        Steps.prepare(self, context)
        self._open(context)

    def cleanup(self) -> None:
        EnrichBolt.cleanup(self)
        Steps.cleanup(self)

    def _elements_and_keys(self, tups: list[Tuple]) -> tuple[list[Any], list[Any]]:
        return list(map(self.chain.read, tups)), list(map(itemgetter(self.on), tups))

    def _give(self, key: Any, element: Any, row: Any) -> None:
        self.chain.push_with_row(key, element, row)
