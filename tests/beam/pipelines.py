"""What the tests of the runner share."""

import apache_beam as beam
from apache_beam.options.pipeline_options import PipelineOptions

RUNNER = "--runner=rainband.beam.RainbandRunner"
COLLECTED = []


def pipeline(*flags):
    return beam.Pipeline(options=PipelineOptions([RUNNER, *flags]))


def collect(collection):
    """A list to which the elements are added while the pipeline runs in this process."""
    COLLECTED.append([])
    collection | f"Collect{len(COLLECTED)}" >> beam.Map(add, len(COLLECTED) - 1)
    return COLLECTED[-1]


def add(element, number):
    COLLECTED[number].append(element)


def with_start(element, window=beam.DoFn.WindowParam):
    return float(window.start), element


def at(seconds, value):
    return beam.window.TimestampedValue(value, seconds)


def late_count(result):
    found = result.metrics().query(beam.metrics.MetricsFilter().with_name("droppedDueToLateness"))
    return sum(counter.committed for counter in found["counters"])
