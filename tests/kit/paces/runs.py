"""Builds a job from features, runs it at one pace, and finds the differences that break a promise."""

import asyncio
import re
from collections import Counter, defaultdict
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf

from kit.paces.catalog import TICK_S, TROUBLE_FROM, TROUBLE_UNTIL
from kit.paces.features import Job, Promise
from kit.paces.world import LATENESS_S, NOON, SPAN_S, Results, World, list_arrivals, make_spout, simplify
from rainband import LocalCluster, UsageError, drive_topology, run_topology
from rainband.streams import StreamBuilder

CONFIG = {"topology.spout.wait.ms": 200, "topology.checkpoint.interval.secs": 20}  # fewer polls, for speed
# That a source is down, or that rows are waiting, says nothing about the results.
ABOUT_RESULTS = re.compile("behind the watermark|in_order|order of arrival")


@dataclass
class Outcome:
    results: dict[str, list[str]]  # by feature
    late_components: list[str]
    messages: list[str]  # warnings and notices, each with the name of its component
    late_until: dict[str, float] = field(default_factory=dict)  # by component: the second of its latest late row
    final_until: dict[str, float] = field(default_factory=dict)  # see `World`

    def has_reported(self, feature):
        """Whether the job has told its user that the results of this feature may be wrong."""
        reports = [*self.late_components, *filter(ABOUT_RESULTS.search, self.messages)]
        return any(names_step(feature, report) for report in reports)

    def describe_needless_lateness(self, feature):
        """Return which step of the feature has called a row late that comes after the silence's last result, or ""."""
        final_until = self.final_until.get(feature, inf)
        for component, second in self.late_until.items():
            if names_step(feature, component) and second > final_until:
                return f"a row of second {second} is late for {component}, but its last result is of {final_until}"
        return ""


def names_step(feature, text):
    return bool(re.search(rf"(?<![\w-]){feature}-", text))


async def call_slowly(row):
    await asyncio.sleep(World.current.pace.slow_call_s)


def build_topology(features, pace):
    config = {**CONFIG, "topology.workers": pace.workers}
    if pace.slow_call_s:
        config["topology.executor.receive.buffer.size"] = 16
    builder = StreamBuilder("pace", config=config)
    for name in "ab":
        builder.set_spout(name, make_spout(name, pace), pace.workers)
    streams = []
    for name, feature in features.items():
        job = Job(builder, name, tasks=pace.workers, notes_times=pace.all_idle)
        results = feature.build(job)
        streams.append(results.map(lambda result, name=name: (name, repr(simplify(result))), name=f"{name}-text"))
        job.note_times(streams[-1])
    streams[0].merge(*streams[1:]).write(Results(), name="results", fields=["feature", "text"])
    if pace.slow_call_s:
        builder.stream("b").to("slow", call_slowly, max_in_flight=1)
    return builder.create_topology()


def make_cluster():
    return LocalCluster(virtual_clock=True, check_values=False, burst=50, supervisors=1, slots=4)


def run(topology, pace):
    world = World(pace)
    if pace.tool == "run_topology":
        return run_at_once(topology)
    if pace.tool == "driver":
        return drive(topology)
    with make_cluster() as world.cluster:
        return run_to_end(world, topology, world.cluster.submit(topology))


def run_to_end(world, topology, running):
    cluster = world.cluster
    if world.pace.event:
        advance_to(cluster, TROUBLE_FROM - 1)
        interrupt(cluster, running, topology, world.pace.event)
    advance_to(cluster, world.ends_at + TICK_S)
    while not running.statistics().drained:  # `wait_drained` would ask much more often
        assert cluster.now < 2000, "the job does not end"
        advance_to(cluster, cluster.now + 2 * TICK_S)
    outcome = read_outcome(topology, running, world.results)
    if world.final_until:
        outcome.final_until = world.final_until
        for letter in running.dead_letters(late=True).letters:
            # A late row of SQL has the time of its batch, so it counts as the earliest that was held back.
            is_sql = topology.plan.components[letter.component].is_sql
            second = TROUBLE_FROM - LATENESS_S if is_sql else letter.time - NOON
            outcome.late_until[letter.component] = max(second, outcome.late_until.get(letter.component, 0))
    return outcome


def advance_to(cluster, second):
    while cluster.now < second:
        cluster.advance(0.6)
        cluster.clock.advance(TICK_S - cluster.now % TICK_S)


def interrupt(cluster, running, topology, event):
    if event == "kill":
        while cluster.now < TROUBLE_UNTIL:
            with suppress(UsageError):  # the next worker has not started yet
                cluster.kill_worker("b")
            cluster.advance(0.25)
        return
    running.deactivate()
    advance_to(cluster, TROUBLE_UNTIL)
    if event == "deploy":
        cluster.submit(topology, replace=True)
    else:
        running.activate()


def run_at_once(topology):
    sources = {name: [tuple(row.values()) for _, row in list_arrivals(name)] for name in "ab"}
    done = run_topology(topology, sources, timeout_s=600)
    components = topology.plan.components
    late = [name for name in components if "late" in components[name].streams and done.emitted(name, "late")]
    return Outcome(group_by_feature(done.written()), late, list(topology.warnings))


def drive(topology):
    with drive_topology(topology, timeout_s=600) as driver:
        for start in range(0, SPAN_S + 10, 10):
            for name in "ab":
                if rows := [row for arrival, row in list_arrivals(name) if start <= arrival < start + 10]:
                    driver.send(name, *rows)
        for name in "ab":
            driver.advance_watermark(name, NOON + 10_000)
        driver.advance(10)
        return read_outcome(topology, driver, group_by_feature(driver.written()))


def group_by_feature(rows):
    results = defaultdict(list)
    for row in rows:
        results[row["feature"]].append(row["text"])
    return results


def read_outcome(topology, running, results):
    late = [name for name, component in running.statistics().components.items() if component.late]
    notices = [f"{error.component}: {error.error}" for error in running.errors()]
    return Outcome(results, late, [*topology.warnings, *notices])


def describe_difference(expected, actual, may_repeat=False):
    """Return what is missing and what is too much, or "" if the results are equal."""
    expected, actual = (Counter(set(texts) if may_repeat else texts) for texts in (expected, actual))
    missing = list(expected - actual)
    added = list(actual - expected)
    return f"{len(missing)} missing {missing[:2]}, {len(added)} added {added[:2]}" if missing or added else ""


def find_wrong_results(features, live):
    """Return the features whose live results are empty, or differ from their model."""
    rows = [
        sorted([(row["k"], row["n"], row["s"]) for _, row in list_arrivals(name)], key=lambda row: row[2])
        for name in "ab"
    ]
    wrong = {name: "no results" for name in features if not live.results[name]}
    for name, feature in features.items():
        if feature.model is not None:
            expected = [repr(simplify(result)) for result in feature.model(*rows)]
            if difference := describe_difference(expected, live.results[name]):
                wrong[name] = difference
    return wrong


def find_broken_promises(features, live, outcome, pace):
    """Return the features whose results differ from the live ones although they must not, with the difference."""
    broken = {}
    for name, feature in features.items():
        if feature.promise is Promise.ARRIVAL or (feature.needs_end and pace.tool == "driver"):
            continue
        if problem := outcome.describe_needless_lateness(name):
            broken[name] = problem
        may_differ = pace.looks_idle or feature.promise is Promise.TOLD
        if may_differ and outcome.has_reported(name):
            continue
        # After a crash, a sink may get a batch twice.
        if difference := describe_difference(live.results[name], outcome.results[name], pace.event == "kill"):
            broken[name] = difference
    return broken
