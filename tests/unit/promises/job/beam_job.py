"""The pipeline of beam.zip, over the orders of shop_job.py: groups, a combiner, state, a timer and a side input.

Beam stores its own functions as bytecode, so on another Python the job waits for its update.
"""

import subprocess
import sys
from typing import NamedTuple

import apache_beam as beam
import shop_job as shop
from apache_beam.transforms import userstate

from rainband.beam import ReadFromSpout, WriteToSink
from rainband.sinks import SqlSink


class Buyer(NamedTuple):
    name: str


class Remind(beam.DoFn):
    IDS = userstate.BagStateSpec("ids", beam.coders.VarIntCoder())
    END = userstate.TimerSpec("end", beam.TimeDomain.WATERMARK)

    def process(self, pair, ids=beam.DoFn.StateParam(IDS), end=beam.DoFn.TimerParam(END)):
        ids.add(pair[1])
        if pair[1] < 3:
            end.set(100)

    @userstate.on_timer(END)
    def remind(self, ids=beam.DoFn.StateParam(IDS)):
        yield sorted(ids.read())


def cents_by_buyer(order, fee):
    return Buyer(order["name"]), order["cents"] + fee


def id_by_name(order):
    return order["name"], order["id"]


def in_order(pair):
    return pair[0], sorted(pair[1])


def as_row(element):
    return (repr(element),)


def run(nimbus, *flags):
    runner = ["--runner=rainband.beam.RainbandRunner", f"--rainband_nimbus={nimbus}", "--job_name=beam", *flags]
    pipeline = beam.Pipeline(argv=runner)
    fee = beam.pvalue.AsSingleton(pipeline | "Fee" >> beam.Create([1000]))
    orders = pipeline | "Read" >> ReadFromSpout(shop.orders())
    cents = orders | "Cents" >> beam.Map(cents_by_buyer, fee)
    fixed, sessions = beam.WindowInto(beam.window.FixedWindows(12)), beam.WindowInto(beam.window.Sessions(5))
    results = {
        "groups": cents | "Fixed" >> fixed | "Group" >> beam.GroupByKey() | "Sort" >> beam.Map(in_order),
        "sums": cents | "Sessions" >> sessions | "Sum" >> beam.CombinePerKey(sum),
        "ids": orders | "Ids" >> beam.Map(id_by_name) | "Remind" >> beam.ParDo(Remind()),
    }
    for name, result in results.items():
        sink = WriteToSink(SqlSink(f"beam_{name}", secret="database"), ["value"])
        result | f"{name}-text" >> beam.Map(as_row) | f"{name}-table" >> sink
    pipeline.run()


def submit(port, *flags):
    subprocess.run([sys.executable, __file__, f"127.0.0.1:{port}", *flags], check=True)


def write_samples(work, target):
    from servers import free_port

    sample = shop.begin_sample(work)
    with shop.cluster_of(sample, corrected="no", port=(port := free_port())) as client:
        submit(port)
        shop.save(client, sample, ["beam"])
    shop.finish_sample(sample, ["beam"], target / "beam")


if __name__ == "__main__":
    run(*sys.argv[1:])
