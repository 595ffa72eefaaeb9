"""An endless splittable DoFn, a side input, state, and elements of classes of the script: totals.py URL STEP FLAGS."""

import dataclasses
import sys

import apache_beam as beam
from apache_beam.transforms import userstate
from apache_beam.transforms.periodicsequence import PeriodicImpulse

from rainband.beam import WriteToSink
from rainband.sinks import SqlSink

url, step, *flags = sys.argv[1:]


@dataclasses.dataclass
class Tick:
    weight: object


class Number(beam.DoFn):
    TOTAL = userstate.CombiningValueStateSpec("total", sum)

    @dataclasses.dataclass
    class Weight:
        value: int

    def process(self, pair, total=beam.DoFn.StateParam(TOTAL)):
        if step == "Broken":
            raise ValueError("the new code is wrong")
        total.add(pair[1].weight.value)
        yield pair[0], total.read(), step


p = beam.Pipeline(argv=flags)
(
    p
    | PeriodicImpulse(fire_interval=0.05)
    | "Weigh"
    >> beam.FlatMap(
        lambda _, weight: [(key, Tick(weight)) for key in range(5)],
        beam.pvalue.AsSingleton(p | beam.Create([Number.Weight(1)])),
    )
    | step >> beam.ParDo(Number())
    | "Write" >> WriteToSink(SqlSink("totals", url=url), ["key", "total", "step"])
)
result = p.run()
if step == "Broken":
    result.wait_until_finish()
