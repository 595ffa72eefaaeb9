"""The jobs. Each has several features, which share its topics, its ledger and its operations."""

from dataclasses import dataclass, field
from functools import partial

from kit.operations import features, scripts
from kit.operations.actions import IDLE_S, ROUTINE
from kit.operations.connectors import LineSpout, Results, Topic, read_pairs
from kit.operations.features import Feature, Steps
from kit.operations.systems import append_lines, read_lines
from kit.paces import features as paced
from kit.paces.world import Row, simplify
from rainband import Bolt, TopologyBuilder
from rainband.streams import StreamBuilder

ON_DISK = {"topology.state.memory.mb": 16}
OPERATIONS = tuple(operation.__name__ for operation in ROUTINE)


def describe_row(feature, result):
    return feature, repr(simplify(result))


def describe_update(result):
    return repr(simplify(result)[0]), repr(simplify(result))


@dataclass(frozen=True)
class Job:
    """Features in one topology, beside the `COMMON` ones.

    Which expired state a late row still finds depends on the moment, so a job with such state has no late rows.
    The topics of a job with a silence can become idle. Their rows are sorted, since a silence releases those that wait.
    """

    own_features: dict[str, Feature]
    config: dict[str, object] = field(default_factory=dict)
    has_late_rows: bool = True
    first_tasks: int = 2
    operations: tuple[str, ...] = OPERATIONS
    sorted_feature = "ledger"

    @property
    def features(self):
        return features.COMMON | self.own_features

    @property
    def served(self):
        return [function for feature in self.features.values() for function in feature.served]

    def build_topology(self, folder):
        builder = StreamBuilder("job", config=self.config)
        for name in "ab":
            spout = LineSpout(Topic(folder / name), of=Row, event_time="t")
            if "silence" in self.operations:
                spout.idle_s = IDLE_S
            builder.set_spout(name, spout)
        rows = []
        for name, feature in self.features.items():
            results = feature.build(Steps(builder, name, folder))
            if feature.is_updating:
                sink = Results(folder / "results" / name, key=["key"])
                results.map(describe_update).write(sink, name=f"{name}-results", fields=["key", "text"])
            else:
                rows.append(results.map(partial(describe_row, name)))
        rows[0].merge(*rows[1:]).write(Results(folder / "results" / "rows"), name="rows", fields=["feature", "text"])
        return builder.create_topology()

    def read_results(self, folder):
        """Return the texts of the results, by feature."""
        results = {name: list(dict(read_pairs(folder / "results" / name)).values()) for name in self.features}
        for name, text in read_pairs(folder / "results" / "rows"):
            results[name].append(text)
        return results


class ScriptJob:
    """It has no step of its own to edit or reset."""

    has_late_rows = True
    first_tasks = 1
    operations = tuple(name for name in OPERATIONS if name not in ("edit_key", "reset_step"))
    sorted_feature = "versions"
    served = ()
    build_topology = staticmethod(scripts.build_topology)

    def read_results(self, folder):
        return {name: scripts.read_table(folder, name) for name in scripts.TABLES}


class Echo(Bolt):
    """Appends the number of each row to a file, and rejects every third row."""

    def __init__(self, path):
        self.path = path

    def execute(self, tup):
        append_lines(self.path, tup["n"])
        if tup["n"] % 3 == 0:
            raise ValueError(f"{tup['n']} is bad")


class StatelessJob:
    """A failure may repeat its rows and letters, so it gets only the planned operations that need no state."""

    has_late_rows = False
    first_tasks = 2
    operations = ("deploy", "rescale", "drain", "undo_kill")
    sorted_feature = "echo"
    served = ()

    def build_topology(self, folder):
        builder = TopologyBuilder("job")
        spout = LineSpout(Topic(folder / "a"), of=Row)
        spout.max_retries = 0
        builder.set_spout("a", spout)
        builder.set_bolt("echo", Echo(folder / "results" / "echo")).shuffle_grouping("a")
        return builder.create_topology()

    def read_results(self, folder):
        return {"echo": list(map(str, read_lines(folder / "results" / "echo")))}


def adopt(paced_features):
    """Return those features of `kit.paces` whose results do not depend on when their rows arrive."""
    return {name: Feature(one.build) for name, one in paced_features.items() if one.promise is paced.Promise.SAME}


def select(all_features, *words):
    return {name: feature for name, feature in all_features.items() if any(word in name for word in words)}


def split(name, all_features, count):
    pairs = list(all_features.items())
    return {f"{name}-{index + 1}": Job(dict(pairs[index::count])) for index in range(count)}


def leave_out(all_features, unwanted):
    return {name: feature for name, feature in all_features.items() if name not in unwanted}


TIMED = adopt(paced.PYTHON)
EXPIRING = {name: TIMED[name] for name in ("class_ttl", "first", "state_ttl", "first_window", "asof_within")}
# These give no result in a silence. The first ones also wait for a source that returns after another.
PATIENT = {name: TIMED[name] for name in ("join", "class_join", "class_ttl", "first", "state_ttl")}
SILENT = {name: TIMED[name] for name in ("pattern", "class_pattern", "rolling", "asof_within", "state_sorted")}
SILENT |= select(adopt(paced.SQL), "sql_asof_within", "sql_deduplicated") | {"sql_join": adopt(paced.SQL)["sql_join"]}
JOBS = {
    "classes": Job(leave_out(adopt(paced.CLASSES), EXPIRING) | features.CLASSES),
    **split("timed", leave_out(adopt(paced.STEPS), EXPIRING), 2),
    "chains": Job(leave_out(adopt(paced.CHAINS), EXPIRING)),
    "expiring": Job(EXPIRING, has_late_rows=False),
    "steps": Job(features.STEPS),
    "totals": Job(features.TOTALS),
    "shortcuts": Job(features.SHORTCUTS, first_tasks=1),  # a step absorbs only the rows of its own worker
    "sources": Job(features.SOURCES),
    "tables": Job(features.TABLES),
    "histories": Job(features.HISTORIES),
    "seeded": Job(features.SEEDS),
    "served": Job(features.SERVED),
    "sql": Job(adopt(paced.SQL) | features.SQL, first_tasks=1),
    "script": ScriptJob(),
    "on-disk": Job(
        select(TIMED | features.STEPS, "ttl_sorted", "outer_join", "sessions_collect", "rolling", "failing"), ON_DISK
    ),
    "stateless": StatelessJob(),
    "silent": Job(PATIENT | SILENT, has_late_rows=False, first_tasks=1, operations=("silence", "deploy", "rescale")),
    # Twice, because `b` has no rows in some portions.
    "returning": Job(PATIENT, has_late_rows=False, operations=("silence", "return_apart", "return_apart")),
}
