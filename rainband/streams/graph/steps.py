"""What the methods of streams record: a graph of steps. Nothing here runs."""

from __future__ import annotations

import copy
import sys
from collections.abc import Callable, Container, Iterable, Mapping
from dataclasses import dataclass, field
from itertools import chain, count
from os import PathLike
from types import FrameType
from typing import Any, Final, Literal, TypedDict

from rainband import Bolt, InvalidTopology, Sessions, Sink, StatefulBolt
from rainband.core.durations import Seconds, in_seconds
from rainband.core.hints import class_of, read_annotations
from rainband.errors.keywords import is_wrapper
from rainband.errors.kinds import Errors
from rainband.streams.converting import ModelConverter
from rainband.streams.elements import PAIR
from rainband.streams.graph.functions import name_of, needs_loop, without_partial
from rainband.streams.graph.traits import Traits
from rainband.tables.answer_store import ANSWERS_MB
from rainband.topology.rows.row_times import accepts
from rainband.topology.traits.failure_hooks import Hook, hook_methods, only_after
from rainband.topology.traits.final_aggregates import FINAL
from rainband.topology.traits.rate_limits import CallLimits, Cost, Rate
from rainband.topology.traits.retry_policy import RETRY_OPTIONS, check_options
from rainband.windows import Aligned

BOLT_OPTIONS = ("max_in_flight", "blocking", "waits_for_outages")  # which `to` sets on a user's bolt
SOURCE: Final = "source"  # as `parallelism`: one task for each task of the source

Parallelism = int | Literal["source"]

Address = tuple[str, str]
"""A component and one of its streams."""


class Retries(TypedDict, total=False):
    """The options that control how a step retries failed calls.

    `max_retries`, `retry_delay_s`, `retry_delay_max_s`, `throttle_per_key`, `gives_up_on`, `waits_out` and
    `after_failure_on` work like the attributes of a Bolt. `after_failure` is a function that receives the error, like
    `Bolt.after_failure`. `call_timeout_s` cancels a call of an async function, which then fails with TimeoutError.
    """

    max_retries: int
    retry_delay_s: Seconds
    retry_delay_max_s: Seconds
    throttle_per_key: bool
    gives_up_on: Errors
    waits_out: Errors
    after_failure: Hook
    after_failure_on: Errors
    call_timeout_s: Seconds


class Resources(TypedDict, total=False):
    """The `cpu` cores, `memory_mb` and named `resources` that each task of a step reserves, as in `set_bolt`."""

    cpu: float
    memory_mb: float
    resources: Mapping[str, float]


class Placement(Retries, Resources, total=False):
    """The options of stateful steps. `name` names the step's bolt, and `parallelism` is its number of executors.

    `ordered=False` says that the order in which a key's elements arrive does not matter to the step.
    """

    name: str
    parallelism: int
    ordered: bool


class KeyedCalls(Placement, total=False):
    """The options that control how a keyed step calls its function.

    `max_in_flight`, `blocking`, `waits_for_outages`, `rate` and `cost` work as in `Calls`.
    """

    max_in_flight: int
    blocking: bool
    waits_for_outages: bool
    rate: Rate
    cost: Cost


class KeyedOptions(KeyedCalls, total=False):
    """The options of a keyed `map` or `flat_map`. `keep_answers` and `keep_mb` work as in `Calls`."""

    keep_answers: str | PathLike[str]
    keep_mb: float


class Updates(Placement, total=False):
    """The options of aggregates. `updates="latest"` lets them skip intermediate results, and "all" forbids that."""

    updates: Literal["all", "latest"]


class Calls(Retries, Resources, total=False):
    """The options that control how a stateless step calls its function.

    `max_in_flight`, `blocking` and `waits_for_outages` work like the attributes of a Bolt. `parallelism`, `ordered`,
    `rate` and `cost` work as in `set_bolt`, but `cost` receives the element, or the list of a batch. `keep_answers` is
    a directory in which up to `keep_mb` of results are cached by element, for replays.

    With `parallelism="source"`, the step gets one task for each task of its source, and keeps that task's order.
    """

    parallelism: Parallelism
    max_in_flight: int
    blocking: bool
    ordered: bool
    waits_for_outages: bool
    rate: Rate
    cost: Cost
    keep_answers: str | PathLike[str]
    keep_mb: float


class Options(Calls, total=False):
    """The options of stateless steps, such as `map` and `filter`. `name` names the step."""

    name: str


class BatchOptions(Options, total=False):
    size: int
    wait_s: Seconds


@dataclass(frozen=True)
class Shape:
    """What is known about the elements of a stream.

    Their fields are `fields`, or those of the stream `like`. `is_packed`: they may need `elements.packed` to be sent.
    `of` may be given as `Box[int]`. It then becomes the class, and `declared` keeps the arguments.
    """

    of: Any = None
    fields: tuple[str, ...] = ()
    like: Address | None = None
    is_packed: bool = False
    declared: Any = None

    def __post_init__(self) -> None:
        if class_of(self.of) is not self.of:
            object.__setattr__(self, "declared", self.of)
            object.__setattr__(self, "of", class_of(self.of))


def calling_site() -> str:
    """The file and line of the nearest caller outside this package."""
    frame = sys._getframe(1)
    while frame.f_back is not None and (_is_in_streams(frame) or is_wrapper(frame)):
        frame = frame.f_back
    return f"{frame.f_code.co_filename}:{frame.f_lineno}"


def _is_in_streams(frame: FrameType) -> bool:
    return str(frame.f_globals.get("__name__")).startswith("rainband.streams.")


@dataclass(eq=False)
class Step:
    """One call of a `method` of a stream. It takes the elements of all its `inputs`, and gives elements of its `shape`.
    """

    method: str
    inputs: tuple[Step, ...]
    shape: Shape
    function: Callable[..., Any] | None = None
    name: str = ""
    parallelism: Parallelism | None = None
    max_in_flight: int | None = None
    blocking: bool = False
    site: str = field(default_factory=calling_site)
    waits_for_outages: bool = True
    rate: Rate | None = None
    cost: Cost | None = None
    keep_answers: str | PathLike[str] | None = None
    keep_mb: float = ANSWERS_MB
    ordered: bool = True
    max_retries: int | None = None
    retry_delay_s: Seconds | None = None
    retry_delay_max_s: Seconds | None = None
    throttle_per_key: bool | None = None
    gives_up_on: Errors | None = None
    waits_out: Errors | None = None
    after_failure: Hook | None = None
    after_failure_on: Errors | None = None
    call_timeout_s: Seconds | None = None
    cpu: float | None = None
    memory_mb: float | None = None
    resources: Mapping[str, float] | None = None
    traits: Traits = field(kw_only=True)
    key_from: Step | None = None  # a `key_by` whose key it gives to the results of its input, a keyed step

    def __post_init__(self) -> None:
        CallLimits.of(f"{self.method}()", self.rate, self.cost)
        check_options(f"{self.method}()", {"ordered": self.ordered, **self.retry_options, **self.call_options})
        if self.after_failure is not None and not accepts(self.after_failure, 1):
            what = f"{self.method}() was given after_failure={self.after_failure!r:.80}"
            raise InvalidTopology(what, "Pass a function that takes the error, such as lambda error: reconnect()")

    @property
    def failure_hooks(self) -> tuple[Hook, ...]:
        """The `after_failure` methods of its callable objects, and its option of that name."""
        hooks = hook_methods(self.function, *(self.bolt.functions() if isinstance(self, Head) else ()))
        if self.after_failure is not None and self.after_failure not in map(without_partial, hooks):
            hooks = (*hooks, self.after_failure)
        return only_after(self.after_failure_on, *hooks)

    @property
    def call_options(self) -> dict[str, Any]:
        """Its options that, unlike the `retry_options`, also apply in a stateless topology and to sinks."""
        options = {"after_failure_on": self.after_failure_on, "call_timeout_s": in_seconds(self.call_timeout_s)}
        return {name: value for name, value in options.items() if value is not None}

    @property
    def retry_options(self) -> dict[str, Any]:
        return {name: getattr(self, name) for name in RETRY_OPTIONS if getattr(self, name) is not None}

    @property
    def reserved(self) -> dict[str, Any]:
        return {name: getattr(self, name) for name in read_annotations(Resources) if getattr(self, name) is not None}

    @property
    def calls_service(self) -> bool:
        """Whether it has options that count its calls. Then it must be first in its bolt, with one call per tuple."""
        return self.rate is not None or self.keep_answers is not None or not self.waits_for_outages

    @property
    def label(self) -> str:
        """The name by which people and bolts know it."""
        return self.name or name_of(self.function) or self.method

    @property
    def key_step(self) -> Step:
        """For the input of a keyed step, the `key_by` that has computed its key."""
        return self.key_from or self

    @property
    def is_async(self) -> bool:
        return needs_loop(self.function)

    @property
    def waits_for_watermark(self) -> bool:
        """Whether it is a window, a join or the like, which needs the time of each element."""
        return False

    @property
    def keeps_last_update(self) -> bool:
        """Whether only the last update of each key matters to it, if it reads a running aggregate."""
        return self.method == FINAL

    @property
    def can_follow_source(self) -> bool:
        """Whether it can have parallelism="source", because it is stateless and its input is not grouped."""
        return True


@dataclass(eq=False, kw_only=True)
class Read(Step):
    """The tuples of a spout or a bolt. `is_whole`: the one field of each is the element."""

    address: Address
    is_whole: bool = False
    is_validated: bool = False  # by the spout, and validators may change a value each time
    holds_packed: bool = False  # they are the late or dead letters of a step whose elements travel packed
    carried_model: Any = None  # the class of its elements, if the spout's rows have remainders of it
    has_unchecked_model: bool = False  # from `source(of=)`: the values are converted, but have not passed the model
    converter: ModelConverter | None = None


@dataclass(eq=False, kw_only=True)
class Head(Step):
    """A step that needs a `bolt` of its own kind. The steps after it may run there too.

    If that bolt is stateful, its input is grouped by the fields in `key`.
    """

    bolt: Any
    key: tuple[str, ...] = ("key",)
    is_linked: bool = False  # its `function` is the first link of the chain, instead of being called by the bolt
    key_by: Step | None = None  # what its key is, if that step does not run because the inputs have its fields
    config: dict[str, object] = field(default_factory=dict)

    @property
    def key_steps(self) -> tuple[Step, ...]:
        """The steps that give the elements of each input their key."""
        return (self.key_by,) if self.key_by else self.inputs

    @property
    def waits_for_watermark(self) -> bool:
        return self.bolt.always_needs_watermark or has_time_options(self.bolt)

    @property
    def can_follow_source(self) -> bool:
        return not isinstance(self.bolt, StatefulBolt)


@dataclass(eq=False, kw_only=True)
class Write(Step):
    """A bolt or sink of the user, which is given rows with these `fields`, grouped by `key`.

    With `takes_columns`, each element brings its own columns where the stream's shape does not settle them.
    If it `is_keyed`, its input gives each element a key, which replaces `key`.
    """

    bolt: Bolt
    fields: tuple[str, ...]
    key: tuple[str, ...]
    takes_columns: bool = False
    is_keyed: bool = False
    notice: str = ""  # if an element with columns of its own goes into one column
    config: dict[str, object] = field(default_factory=dict)

    @property
    def waits_for_watermark(self) -> bool:
        return has_time_options(self.bolt)

    @property
    def keeps_last_update(self) -> bool:
        """Whether it is a sink that has the first field of a pair as its key, and no other input."""
        if not isinstance(self.bolt, Sink) or len(self.inputs) > 1:
            return False
        return tuple(self.bolt.key) == (self.fields or PAIR)[:1] and not self.bolt.needs_replaced_rows()

    @property
    def can_follow_source(self) -> bool:
        return not (self.key or self.is_keyed or isinstance(self.bolt, Sink | StatefulBolt))

    @staticmethod
    def with_call_options(bolt: Bolt, options: dict[str, Any]) -> Bolt:
        """Remove the `BOLT_OPTIONS` from `options`, and return the bolt, or a copy that has those which were set."""
        if attributes := {name: value for name in BOLT_OPTIONS if (value := options.pop(name, None)) is not None}:
            bolt = copy.copy(bolt)
            vars(bolt).update(attributes)
        return bolt


def has_time_options(bolt: Bolt) -> bool:
    """Whether the bolt has a time window or a lateness."""
    has_window = isinstance(getattr(bolt, "window", None), Aligned | Sessions)
    return has_window or getattr(bolt, "lateness_s", None) is not None


def is_linked(step: Step) -> bool:
    """Whether its function is a link of the chain, instead of being called by its bolt."""
    return not isinstance(step, Head) or step.is_linked


def reads_above(steps: Iterable[Step]) -> set[Read]:
    """Where the elements of these steps come from."""
    return {read for step in steps for read in ([step] if isinstance(step, Read) else reads_above(step.inputs))}


def unused(name: str, taken: Container[str]) -> str:
    """The name, with a number if it is taken."""
    return next(found for found in chain([name], (f"{name}-{n}" for n in count(2))) if found not in taken)
