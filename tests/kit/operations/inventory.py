"""Lists the steps, spouts and kinds of state of the package that are in no job, so that no feature can skip the law."""

import dataclasses
import importlib
import inspect
import pkgutil
from contextlib import contextmanager
from sys import monitoring

import rainband
from kit.operations import connectors
from kit.operations.systems import Systems
from rainband import Spout, StatefulBolt, declarations_of, sources, streams
from rainband.topology.state import StateDeclaration
from rainband.topology.traits.source_traits import SourceTraits
from rainband.topology.traits.spout_abilities import describe_source
from rainband.windows import kinds

STATEFUL_LIBRARIES = ("aggregates", "joins", "patterns", "streams", "tables", "windows")
# A connector that needs a server or another thread counts by the stand-in that forgets and repeats rows as it does.
STAND_INS = {
    connectors.Topic: "KafkaSpout KinesisSpout NatsSpout RedisStreamSpout",
    connectors.Lake: "DeltaSpout IcebergSpout",
    connectors.Changes: "MongoChanges MySqlChanges PostgresChanges",
    connectors.Queue: "LeasedSpout PubSubSpout PulsarSpout PushSource RabbitSpout SqsSpout StompSpout",
    connectors.Sender: "MqttSpout SocketSpout SseSpout WebSocketSpout WebhookSpout",
}
EXEMPT = {
    "step Stream.print": "it only writes to a sink that keeps nothing",
    "step KeyedStream.print": "likewise",
    "step Stream.drop_none": "it is a filter",
    "spout ShellSpout": "its rows and positions are those of another program",
    "trait is_bounded": "a bounded run is local, and has no operations",
}


def list_classes(module):
    return [value for name in module.__all__ if inspect.isclass(value := getattr(module, name))]


def find_subclasses(base):
    return {kind for child in base.__subclasses__() for kind in (child, *find_subclasses(child))}


def list_steps():
    """Return the name of each public method of each kind of stream, by its code."""
    return {
        inspect.unwrap(method).__code__: f"step {kind.__name__}.{name}"
        for kind in list_classes(streams)
        if kind.__name__.endswith("Stream")
        for name, method in inspect.getmembers(kind, inspect.isfunction)
        if not name.startswith("_")
    }


def list_stateful_bolts(*libraries):
    for library in libraries:
        package = importlib.import_module(f"rainband.{library}")
        for module in pkgutil.walk_packages(getattr(package, "__path__", ()), f"{package.__name__}."):
            importlib.import_module(module.name)
    prefixes = tuple(f"rainband.{library}" for library in libraries)
    return {name_bolt(kind) for kind in find_subclasses(StatefulBolt) if kind.__module__.startswith(prefixes)}


def name_bolt(kind):
    return f"bolt {kind.__module__.removeprefix('rainband.')}.{kind.__name__}"


def list_offered():
    """Return all but the bolts of SQL, which takes a second to import."""
    public = list_classes(rainband)
    callbacks = [name for name in vars(StatefulBolt) if name.startswith(("set_", "after_", "hold_"))]
    return {
        *list_steps().values(),
        *[f"spout {kind.__name__}" for kind in public + list_classes(sources) if issubclass(kind, Spout)],
        *[f"trait {trait.name}" for trait in dataclasses.fields(SourceTraits)],
        *[f"state {kind.__name__}" for kind in public if issubclass(kind, StateDeclaration)],
        *[f"state option {name}" for name in inspect.signature(StateDeclaration).parameters],
        *[
            f"window {kind.__name__}"
            for kind in public
            if kind.__module__ == kinds.__name__ and kind is not kinds.Window
        ],
        *[f"timer {name}" for name in callbacks],
        *list_stateful_bolts(*STATEFUL_LIBRARIES),
    }


@contextmanager
def record_calls(codes):
    """Yield a set, which gets those of the code objects that are called."""
    called = set()
    monitoring.use_tool_id(monitoring.PROFILER_ID, __name__)
    monitoring.register_callback(monitoring.PROFILER_ID, monitoring.events.PY_START, lambda code, _: called.add(code))
    for code in codes:
        monitoring.set_local_events(monitoring.PROFILER_ID, code, monitoring.events.PY_START)
    try:
        yield called
    finally:
        monitoring.free_tool_id(monitoring.PROFILER_ID)


def describe_component(component):
    """Yield what it has of the things that the package offers."""
    for kind in type(component).__mro__:
        yield from (f"spout {kind.__name__}", name_bolt(kind))
        if kind.__module__.startswith("kit."):
            for method in filter(inspect.isfunction, vars(kind).values()):
                yield from (f"timer {name}" for name in method.__code__.co_names)
    if isinstance(component, Spout):
        traits = dataclasses.asdict(describe_source(component))
        yield from (f"trait {name}" for name, value in traits.items() if value != getattr(SourceTraits(), name))
    if isinstance(component, connectors.LineSpout):
        yield from (f"spout {name}" for name in STAND_INS[type(component.make_source())].split())
    for state in declarations_of(component).values():
        yield f"state {type(state).__name__}"
        yield from (f"state option {name}" for name, value in vars(state).items() if value)
    yield f"window {type(getattr(component, 'window', None)).__name__}"


def list_used(jobs, folder):
    Systems(folder)
    steps = list_steps()
    with record_calls(steps) as called:
        topologies = [job.build_topology(folder) for job in jobs]
    components = [
        topology.load(name) for topology in topologies for name in topology.plan.components if not name.startswith("__")
    ]
    return {steps[code] for code in called}.union(*map(describe_component, components))
