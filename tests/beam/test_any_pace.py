"""A Beam pipeline gives the same results at any pace. See kit/paces."""

from functools import cache
from unittest.mock import patch

import apache_beam as beam
import pytest
from apache_beam.transforms import userstate
from apache_beam.transforms.window import FixedWindows, Sessions, SlidingWindows
from beam.pipelines import pipeline

from kit.paces import models, runs
from kit.paces.catalog import PACES, Pace, choose_paces
from kit.paces.features import Feature
from kit.paces.world import LATENESS_S, Results, World, make_spout, simplify
from rainband.beam import ReadFromSpout, WriteToSink, launching


class CountUntilEnd(beam.DoFn):
    COUNT = userstate.CombiningValueStateSpec("count", sum)
    END = userstate.TimerSpec("end", userstate.TimeDomain.WATERMARK)

    def process(
        self, pair, window=beam.DoFn.WindowParam, count=beam.DoFn.StateParam(COUNT), end=beam.DoFn.TimerParam(END)
    ):
        count.add(1)
        end.set(window.max_timestamp())

    @userstate.on_timer(END)
    def end(self, key=beam.DoFn.KeyParam, count=beam.DoFn.StateParam(COUNT)):
        yield key, count.read()


def as_result(pair, feature, window=beam.DoFn.WindowParam):
    return {"feature": feature, "text": repr(simplify((*pair, float(window.start), float(window.end))))}


def of_both(model):
    return lambda a, b: model(a + b, [])


# Each `build` returns the windows, and the transform that counts in them.
FEATURES = {
    "fixed": Feature(lambda: (FixedWindows(20), beam.CombinePerKey(sum)), of_both(models.tumbling)),
    "sliding": Feature(lambda: (SlidingWindows(60, 20), beam.CombinePerKey(sum)), of_both(models.sliding)),
    "sessions": Feature(lambda: (Sessions(12), beam.GroupByKey() | beam.CombineValues(sum)), of_both(models.sessions)),
    "timer": Feature(lambda: (FixedWindows(20), beam.ParDo(CountUntilEnd())), of_both(models.tumbling)),
}


def run(pace):
    world = World(pace)
    outcomes = []

    def run_on_virtual_clock(resources, topology, settings, is_virtual):
        world.cluster = resources.enter_context(runs.make_cluster())
        topology = topology.with_config(runs.CONFIG)
        running = world.cluster.submit(topology)
        outcomes.append(runs.run_to_end(world, topology, running))
        return running

    with (
        patch.object(launching, "start_here", run_on_virtual_clock),
        pipeline(f"--rainband_workers={pace.workers}") as p,
    ):
        rows = [p | name >> ReadFromSpout(make_spout(name, pace), LATENESS_S) for name in "ab"]
        ones = rows | beam.Flatten() | beam.Map(lambda row: (row["k"], 1))
        for name, feature in FEATURES.items():
            windows, count = feature.build()
            counts = ones | f"{name}-windows" >> beam.WindowInto(windows) | f"{name}-count" >> count
            results = counts | f"{name}-text" >> beam.Map(as_result, name)
            results | f"{name}-write" >> WriteToSink(Results(), ["feature", "text"])
    return outcomes[0]


@cache
def run_live():
    return run(Pace())


def is_known(pace):
    """Beam drops late elements, as its model says. So only paces without false idleness are compared."""
    return not (pace.looks_idle or pace.tool or pace.slow_call_s)


@pytest.mark.parametrize("name", [name for name in choose_paces(["b-reports"]) if is_known(PACES[name])])
def test_results_equal_the_live_ones(name):
    assert runs.find_wrong_results(FEATURES, run_live()) == {}
    assert runs.find_broken_promises(FEATURES, run_live(), run(PACES[name]), PACES[name]) == {}
