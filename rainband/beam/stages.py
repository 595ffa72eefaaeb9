"""A pipeline as data: its stages, the edges between them, and what all of them share.

A running job has these objects as pickles. So a field that is added needs a plain default.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Any

from rainband.beam.operators.failures import Failures

BUDGET = "topology.state.memory.mb"
METRICS = "metrics"
"""The name of the bolt that adds up Beam's metrics, and of the stream that leads to it."""
TEST_CLOCK = ("processing-time", "clock")
"""The stage whose watermark is the processing time of a TestStream, and its stream, which carries nothing."""


class Kind(Enum):
    """What a stage begins with."""

    IMPULSE = auto()
    SPOUT = auto()
    TEST_STREAM = auto()
    FLATTEN = auto()
    RESHUFFLE = auto()
    GROUP = auto()  # a GroupByKey with one pane for each window
    BATCH_TRIGGERS = auto()
    TRIGGERS = auto()
    PARDO = auto()  # with side inputs, or one that needs stable input
    STATEFUL = auto()
    SPLITTABLE = auto()


class Route(Enum):
    """How the elements of an edge are cut into tuples."""

    TURN = auto()  # evenly over the lanes
    RESTRICTION = auto()  # to the lane that has got the least work
    KEY = auto()  # whole elements, by key
    VALUES = auto()  # only the values, by key and window
    WINDOWS = auto()  # the same, with a tuple for each window
    SIDE = auto()  # to all tasks
    ROW = auto()  # one tuple for each element, for a sink


@dataclass(frozen=True)
class Side:
    """A side input. `source` is the component and the stream that it comes from."""

    tag: str
    collection: str
    source: tuple[str, str]
    is_endless: bool
    is_eager: bool = False
    """Whether a window can be read as soon as it has a value, and not only when it has ended."""
    replaces: bool = False
    """Whether a later pane replaces the earlier ones."""
    by_key: bool = False
    """Whether its elements are pairs."""
    is_single: bool = False
    step: str = ""
    """The step that makes it, followed by the tag if that step has several outputs."""
    layout: str = ""
    slot: str = ""
    """The name under which its values are stored. Beam's `tag` is a position, which an update may change."""

    @property
    def position(self) -> int:
        """Its place among the side inputs of the bolt, to which stored timers refer."""
        return int(self.source[1].rpartition(".side")[2])


@dataclass(frozen=True)
class Edge:
    """A collection that leaves a stage on the stream `stream`."""

    stream: str
    collection: str
    route: Route
    lanes: int = 1
    side: Side | None = None
    fields: tuple[str, ...] = ()
    step: str = ""

    @property
    def output(self) -> str:
        """The name of its operation, which no step of the user has."""
        return f"rainband/output/{self.stream}"


@dataclass
class Stage:
    """The transform `step` and all that are fused behind it. Elements enter them at the collection `head`."""

    name: str
    step: str
    kind: Kind
    head: str
    is_endless: bool
    """Whether its input is unbounded."""
    inputs: dict[tuple[str, str], str] = field(default_factory=dict)
    """The collection of each main input, by component and stream."""
    sides: list[Side] = field(default_factory=list)
    vacant: tuple[int, ...] = ()
    """The positions of the side inputs that updates have removed."""
    edges: list[Edge] = field(default_factory=list)
    descriptor: bytes = b""
    """Its transforms, as Beam's ProcessBundleDescriptor."""
    layout: dict[str, str] = field(default_factory=dict)
    emits_endlessly: bool = False
    finalizes: bool = False
    """Whether one of its DoFns asks for bundle finalization."""
    needs_stable_input: bool = False
    gathers: bool = False
    """Whether it waits for a large bundle, because each bundle becomes a file."""
    combine: bytes = b""
    """The CombinePayload, if it groups the accumulators of a lifted combiner."""
    script: list[tuple[int, bytes]] = field(default_factory=list)
    """For a TestStream: the watermark after each event, and the chunk that the event adds."""

    @property
    def input(self) -> str:
        """The collection of its only main input."""
        return next(iter(self.inputs.values()))

    def find_repeated_streams(self) -> dict[str, str]:
        """Return the streams that give a collection to its further readers, each with the stream of the first."""
        first_streams: dict[str, str] = {}
        repeated = {}
        for edge in self.edges:
            first = first_streams.setdefault(edge.collection, edge.stream)
            if first != edge.stream:
                repeated[edge.stream] = first
        return repeated


@dataclass(frozen=True)
class KeyClass:
    """A class that keys may have. `form` stands for it in an encoded key. `pickle` is empty if it can be imported."""

    name: str
    form: bytes
    pickle: bytes


@dataclass(frozen=True)
class Job:
    """What all stages share. `failures` is None on a cluster."""

    options: dict[str, Any]
    session: dict[str, bytes]
    failures: Failures | None
    has_test_stream: bool
    has_changing_sides: bool
    reshuffle_keeps_panes: bool
    """It does, unless --update_compatibility_version asks for the behaviour of an older Beam."""
    tracks_origins: bool = False
    """Whether elements carry their origin, the key of the pane from which they stem."""
    key_classes: tuple[KeyClass, ...] = ()
    folder: str = ""
    """On a cluster, the working directory of the script."""
    versions: tuple[tuple[str, str], ...] = ()
    """On a cluster, the version of each package that the script has imported."""
