"""Bolt classes that join, or have timers of each kind."""

from collections import Counter
from functools import partial

from kit.any_clock.inputs import WITHIN_S, Job, append_line
from kit.any_clock.models import (
    model_asof,
    model_latest,
    model_outer_join,
    model_silences,
    totals,
)
from rainband import AsofJoinBolt, Bolt, JoinBolt, LatestJoinBolt, State, StatefulBolt


class Newest(LatestJoinBolt):
    outputs = ("left", "right")

    def match(self, tup, row):
        self.emit([tup["n"], row and row["n"]])


class Asof(AsofJoinBolt):
    outputs = ("left", "right")
    lateness_s = 0
    match = Newest.match


class Outer(JoinBolt):
    outputs = ("left", "right")
    left = "a"
    within_s = WITHIN_S
    lateness_s = 0
    match = Newest.match

    def unmatched(self, tup):
        self.emit([tup["n"], None] if tup.component == "a" else [None, tup["n"]])


class Watchdog(StatefulBolt):
    outputs = ("k", "at")
    lateness_s = 0
    in_order = True

    def execute(self, tup):
        self.set_timer(tup.time + 20.1)

    def on_timer(self, at, name):
        self.emit([*self.key, at])


class UntilSide(StatefulBolt):
    """Tells each row whether the side input had a row for its key by then."""

    outputs = ("at", "is_known")
    first_at = State(float("inf"))

    def execute(self, tup):
        if tup.component == "a":
            self.set_input_timer(self.side, tup.time, str(tup.time))
        else:
            self.first_at = min(self.first_at, tup.time)

    def on_input_timer(self, at, name):
        self.emit([at, self.first_at < at])


class Later(StatefulBolt):
    """Emits each row after a timer in real time, or after a checkpoint."""

    outputs = ("name",)

    def execute(self, tup):
        name = str(tup["t"])
        if tup["n"] % 2:
            self.after_checkpoint(name)
        else:
            self.set_real_timer(self.real_time() + 0.05, name)

    def on_real_timer(self, at, name):
        self.emit([name])

    def on_checkpoint(self, name):
        self.emit([name])


class AtTheEnd(Bolt):
    outputs = ("k", "total")

    def prepare(self, context):
        self.totals = Counter()

    def execute(self, tup):
        self.totals[tup["k"]] += tup["n"]

    def on_end(self):
        for pair in self.totals.items():
            self.emit(pair)


def add_bolt(run, bolt, **inputs):
    """`inputs` say whether each has event times. The class knows the second as `self.table`, `right` or `side`."""
    streams = [run.source(name, is_dated).component()[0] for name, is_dated in inputs.items()]
    bolt.table = bolt.right = bolt.side = streams[-1]
    if isinstance(bolt, UntilSide):
        bolt.side_inputs = streams[-1:]
    declarer = run.builder.set_bolt("bolt", bolt, run.workers)
    for name in streams:
        declarer.fields_grouping(name, ["k"])
    return run.builder.stream("bolt").map(tuple)


def add_up_at_the_end(run):
    """A sink would give the topology state, which does not go with `on_end`."""
    add_bolt(run, AtTheEnd(), a=False, b=False).to("results", partial(append_line, str(run.results)))
    return run.builder.create_topology()


JOBS = {
    "class_latest_join": Job(lambda run: add_bolt(run, Newest(), a=False, b=False), model_latest),
    "class_asof_join": Job(lambda run: add_bolt(run, Asof(), a=True, b=True), model_asof),
    "class_outer_join": Job(lambda run: add_bolt(run, Outer(), a=True, b=True), model_outer_join),
    "class_timers": Job(lambda run: add_bolt(run, Watchdog(), a=True, b=True), model_silences),
    "class_input_timers": Job(
        lambda run: add_bolt(run, UntilSide(), a=True, b=True),
        lambda a, b, c: [(row.t, n is not None) for row, (_, n) in zip(a, model_asof(a, b, c), strict=True)],
    ),
    "class_other_timers": Job(
        lambda run: add_bolt(run, Later(), a=False, b=False), lambda a, b, c: [(str(row.t),) for row in a + b]
    ),
    "class_on_end": Job(add_up_at_the_end, lambda a, b, c: totals(a + b).items()),
}
