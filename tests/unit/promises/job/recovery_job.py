"""The topologies of recovery.zip: combined state in a backup and in a scheduled savepoint, and kept answers.

They read the orders of shop_job.py, and the sample is made in the same way as that one.
"""

import os
import shutil
import time
from contextlib import chdir
from decimal import Decimal

import shop_job as shop

import rainband as rb
from rainband.aggregates import Count, Max, Mean, Sum
from rainband.cli.main import run
from rainband.packaging.userfile import load_topology
from rainband.sinks import SqlSink
from rainband.streams import StreamBuilder, run_stream

NAMES = ("bolts", "sums")
QUESTIONS = ["rain", "snow"]


def bolts():
    builder = rb.TopologyBuilder("bolts", config=shop.CONFIG)
    builder.set_spout("orders", shop.orders())
    for name, bolt in {"count": Count(), "sum": Sum("cents"), "mean": Mean("cents"), "max": Max("cents")}.items():
        builder.set_bolt(name, bolt, parallelism=2).fields_grouping("orders", ["name"])
        table = SqlSink(f"bolts_{name}", secret="database", key=["name"])
        builder.set_bolt(f"{name}-table", table).global_grouping(name)
    return builder.create_topology()


def euros(order):
    return Decimal(order.cents) / 100


def as_text(total):
    return total[0], str(total[1])


def sums(savepoints: str, every_s: float):
    schedule = {"topology.savepoint.url": savepoints, "topology.savepoint.interval.secs": every_s}
    builder = StreamBuilder("sums", config={**shop.CONFIG, **schedule, "topology.state.memory.mb": 16})
    keyed = builder.source(shop.orders()).key_by("name")
    fields = ["name", "total"]
    keyed.sum("cents").to("cents", SqlSink("sums_cents", secret="database", key=["name"]), fields=fields)
    in_euros = keyed.sum(euros, name="sum-of-euros").map(as_text)
    in_euros.to("euros", SqlSink("sums_euros", secret="database", key=["name"]), fields=fields)
    return builder.create_topology()


def ask(question):
    return f"{question}, asked of {os.environ['ORACLE']}"


def answers(questions):
    step = StreamBuilder("oracle").source(questions).map(ask, name="ask", keep_answers="answers")
    return sorted(run_stream(step))


def write_samples(work, target):
    sample = shop.begin_sample(work)
    with chdir(sample):
        os.environ["ORACLE"] = "the release"
        answers(QUESTIONS)
    with shop.cluster_of(sample, corrected="no") as client:
        client.submit(load_topology(__file__, "bolts"))
        client.submit(load_topology(__file__, "sums", [str(work / "scheduled"), "5"]))
        shop.settle(client, NAMES)
        nimbus = client.cluster().leader
        assert run(["backup", str(sample / "cluster.backup"), "--nimbus", nimbus]) == 0
        time.sleep(15)
        (sample / "scheduled" / "sums").mkdir(parents=True)
        shutil.copy(max(work.glob("scheduled/sums/*.savepoint")), sample / "scheduled" / "sums")
        # With the short interval, the cluster might stop in the middle of a savepoint.
        client.submit(load_topology(__file__, "sums", [str(work / "scheduled"), "1e6"]), replace=True)
        shop.settle(client, NAMES)
    shop.finish_sample(sample, NAMES, target / "recovery")
