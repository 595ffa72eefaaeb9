"""Drives connectors against real servers."""

import time
from contextlib import closing, contextmanager
from copy import deepcopy
from functools import partial

from kit.needs import started
from kit.notes import notes
from kit.patience import PATIENCE
from kit.reading import keeping, kept
from rainband import LocalCluster, TopologyBuilder, TopologyContext

WAIT_S = 50 * PATIENCE
QUICK = {"topology.checkpoint.interval.secs": 0.1}


def serving(kind):
    with closing(started(kind)) as server:
        server.start()
        yield server


def until(look, explain=str):
    deadline = time.monotonic() + WAIT_S
    while not (found := look()):
        assert time.monotonic() < deadline, explain()
        time.sleep(0.05)
    return found


def piped(name, spout, sink):
    builder = TopologyBuilder(name, config=QUICK)
    builder.set_spout("rows", spout)
    builder.set_bolt("sink", sink).global_grouping("rows")
    return builder.create_topology()


class Reading:
    """A reader without the engine. `errors` has what it has reported."""

    def __init__(self, spout, position, secrets, topology):
        plan, spout, self.errors = (topology or keeping(spout)).plan, deepcopy(spout), []
        context = TopologyContext(plan, plan.tasks["rows"].start, report_error=self.errors.append, secrets=secrets)
        context.is_first_start = position is None
        self.source = source = spout.make_source()
        source.start(spout.source_context(context))
        self.reader = source.open(source.partitions()[0], position)

    def read(self, limit=1000):
        block = self.reader.read(limit)
        return block.decode() if block else []

    def count(self, name):
        return self.source.context.task.counter(name).value

    def take(self, count):
        rows = []
        until(lambda: rows.extend(self.read(count - len(rows))) or len(rows) == count, lambda: rows)
        return rows


@contextmanager
def reading(spout, position=None, secrets=None, topology=None):
    made = Reading(spout, position, secrets, topology)
    with closing(made.reader):
        yield made


def check_failing(*cases):
    """Each case is a spout, and what the one line of its failing verdict must say."""
    builder = TopologyBuilder("failing")
    for number, (spout, _) in enumerate(cases):
        builder.set_spout(f"case{number}", spout)
    with LocalCluster() as cluster:
        running = cluster.submit(builder.create_topology())

        def failures():
            findings = running.statistics().health.findings
            return {each.component: each.text for each in reversed(findings) if each.verdict.value == "failing"}

        def has_said(component, expected):
            """On a busy machine, the first reason may be a timeout."""
            return expected in (text := failures().get(component, "")) and text

        for number, (_, expected) in enumerate(cases):
            text = until(partial(has_said, f"case{number}", expected), failures)
            assert "\n" not in text
            assert "s3cr" not in text


def survive(cluster, server, topology, send, arrived):
    """Kills the worker, and then the server, while rows are under way. Returns the rows when none is missing."""
    running, sent = cluster.submit(topology), []

    def send_more():
        sent.extend(rows := notes(len(sent), len(sent) + 200))
        send(rows)

    def wait():
        until(lambda: set(arrived()) >= set(sent), lambda: (len(arrived()), running.errors()))

    for disturb in (lambda: cluster.kill_worker(topology=topology.name), lambda: (server.kill(), server.start())):
        send_more()
        wait()
        send_more()
        disturb()
    send_more()
    wait()
    running.kill(wait_s=0)
    assert set(arrived()) == set(sent)
    return arrived()


def check_query(text, look):
    """Runs a script until `look` is content."""
    from rainband.sql import Query

    with LocalCluster() as cluster:
        running = cluster.submit(Query(text).topology(), config=QUICK)
        until(look, running.errors)


def read_bounded(spout, meanwhile=lambda: None):
    """The rows of a bounded run, as a list. `meanwhile` is called after its first row."""
    with LocalCluster() as cluster:
        running = cluster.submit(keeping(spout, config={"topology.max.spout.pending": 1}).bounded())
        until(lambda: (now := running.statistics()).emitted or now.drained, running.errors)
        meanwhile()
        until(lambda: running.statistics().drained, running.errors)
        return kept(running)


def one_more(send, *more_values):
    """An `add_row` for `check_source`, from a function that sends rows."""

    def add_row():
        send([row := (1000, "one more")])
        return (*row, *more_values)

    return add_row
