"""The visits of users, as a Beam pipeline. It follows files of clicks, and writes each visit to a database, once.

    python examples/beam/visits.py '/data/*.jsonl' sqlite:////data/visits.db --runner=rainband.beam.RainbandRunner

A click looks like {"user": "ann", "at": 1700000000}. A visit ends after ten minutes without a click.
"""

import sys

import apache_beam as beam

from rainband.beam import ReadFromSpout, WriteToSink
from rainband.sinks import SqlSink
from rainband.sources import FileSpout


def visit(pair, window=beam.DoFn.WindowParam):
    user, clicks = pair
    return {"user": user, "start": window.start, "clicks": clicks}


files, url, *flags = sys.argv[1:]
with beam.Pipeline(argv=flags) as p:
    (
        p
        | "Read" >> ReadFromSpout(FileSpout(files, outputs=["user", "at"], event_time="at", follow=True), lateness_s=5)
        | "User" >> beam.Map(lambda click: click["user"])
        | "Sessions" >> beam.WindowInto(beam.window.Sessions(600))
        | "Count" >> beam.combiners.Count.PerElement()
        | "Row" >> beam.Map(visit)
        | "Write" >> WriteToSink(SqlSink("visits", url=url, key=["user", "start"]), ["user", "start", "clicks"])
    )
