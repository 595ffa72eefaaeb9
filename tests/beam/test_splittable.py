"""Splittable DoFns that never end, are interrupted, or wait for a checkpoint."""

import threading
from concurrent.futures import ThreadPoolExecutor

import apache_beam as beam
import pytest
from apache_beam.io.restriction_trackers import OffsetRange, OffsetRestrictionTracker
from apache_beam.io.watermark_estimators import ManualWatermarkEstimator
from apache_beam.runners.runner import PipelineState
from apache_beam.transforms.periodicsequence import PeriodicImpulse
from apache_beam.transforms.window import FixedWindows
from apache_beam.utils.timestamp import Timestamp
from beam.pipelines import at, collect, late_count, pipeline, with_start

from rainband.beam.operators.failures import Failures

EVENTS = []


class UpTo(beam.RestrictionProvider):
    def initial_restriction(self, stop):
        return OffsetRange(0, stop)

    def create_tracker(self, restriction):
        return OffsetRestrictionTracker(restriction)

    def restriction_size(self, stop, restriction):
        return restriction.size()


class Numbers(beam.DoFn):
    """It never gives way by itself. Each number is its own timestamp."""

    def __init__(self, opening_s=0):
        self.opening_s = opening_s

    @beam.DoFn.unbounded_per_element()
    def process(
        self,
        stop,
        tracker=beam.DoFn.RestrictionParam(UpTo()),
        estimator=beam.DoFn.WatermarkEstimatorParam(ManualWatermarkEstimator.default_provider()),
    ):
        threading.Event().wait(self.opening_s)
        number = tracker.current_restriction().start
        while tracker.try_claim(number):
            estimator.set_watermark(Timestamp(number))
            yield at(number, number)
            number += 1


class Bounded(beam.DoFn):
    """It defers the rest of one range, and notes its bundles. In the range `slow`, it waits to be split."""

    def __init__(self, slow):
        self.slow = slow

    def start_bundle(self):
        note("bundle")

    def process(self, stop, tracker=beam.DoFn.RestrictionParam(UpTo())):
        number = tracker.current_restriction().start
        while tracker.try_claim(number):
            while number == 10 and stop == self.slow == tracker.current_restriction().stop:
                threading.Event().wait(0.001)
            yield stop, number
            number += 1
            if stop % 100 == 1 and number == 50:
                tracker.defer_remainder()
                return


def run_until(p, is_reached):
    result = p.run()
    while not is_reached():
        assert result.wait_until_finish(duration=50) == PipelineState.RUNNING
    assert result.cancel() == PipelineState.CANCELLED
    return result


def test_windows_close_while_an_endless_restriction_is_read():
    p = pipeline()
    numbers = p | beam.Create([2**62]) | beam.ParDo(Numbers()) | beam.WindowInto(FixedWindows(1000))
    found = collect(numbers | beam.combiners.Count.Globally().without_defaults() | beam.Map(with_start))
    result = run_until(p, lambda: len(found) >= 30)
    assert found == [(start * 1000, 1000) for start in range(len(found))]
    assert late_count(result) == 0


def test_a_restriction_that_takes_longer_than_a_slice_to_open_is_read():
    with pipeline() as p:
        found = collect(p | beam.Create([3]) | beam.ParDo(Numbers(opening_s=0.4)))
    assert found == [0, 1, 2]


@pytest.mark.parametrize(("slice_s", "slow", "bundles"), [(60, None, [5]), (0.01, 150, range(6, 1000))])
def test_bounded_restrictions_share_bundles_until_a_slice_ends(slice_s, slow, bundles, monkeypatch):
    monkeypatch.setattr("rainband.beam.operators.splittable.BATCH_SLICE_S", slice_s)
    EVENTS.clear()
    stops = range(100, 200)
    with pipeline() as p:
        found = collect(p | beam.Create(stops) | beam.ParDo(Bounded(slow)))
    assert sorted(found) == [(stop, number) for stop in stops for number in range(stop)]
    assert len(EVENTS) in bundles


def test_windows_close_after_an_endless_periodic_impulse():
    p = pipeline()
    ticks = p | PeriodicImpulse(int(Timestamp.now()), fire_interval=0.25) | beam.WindowInto(FixedWindows(0.5))
    found = collect(ticks | beam.combiners.Count.Globally().without_defaults())
    run_until(p, lambda: len(found) >= 3)
    assert set(found) == {2}


def test_a_job_can_be_cancelled_while_the_splitting_thread_starts(monkeypatch):
    starting = threading.Event()
    cancelled = threading.Event()

    class SlowPool(ThreadPoolExecutor):
        def submit(self, *args):
            future = super().submit(*args)
            starting.set()
            assert cancelled.wait(30)
            return future

    def cancel(failures, original=Failures.cancel):
        original(failures)
        cancelled.set()

    monkeypatch.setattr("rainband.beam.operators.splittable.ThreadPoolExecutor", SlowPool)
    monkeypatch.setattr(Failures, "cancel", cancel)
    p = pipeline()
    p | beam.Create([2**62]) | beam.ParDo(Numbers())
    run_until(p, starting.is_set)
    assert not [thread for thread in threading.enumerate() if thread.name.startswith("beam-splitter")]


def test_a_bundle_is_finalized_after_its_output_was_checkpointed(monkeypatch):
    from rainband.beam.operators.operator import StageOperator

    class Acknowledge(beam.DoFn):
        def process(self, number, finalizer=beam.DoFn.BundleFinalizerParam):
            finalizer.register(lambda: note(number))

    def on_checkpoint(operator, name, original=StageOperator.on_checkpoint):
        note("checkpoint")
        original(operator, name)

    EVENTS.clear()
    monkeypatch.setattr(StageOperator, "on_checkpoint", on_checkpoint)
    with pipeline() as p:
        p | beam.Create([1, 2]) | beam.ParDo(Acknowledge())
    assert EVENTS == ["checkpoint", 1, 2]


def note(event):
    EVENTS.append(event)
