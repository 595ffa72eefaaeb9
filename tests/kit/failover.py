"""The contract of every connector with a server: it follows a failover, loses no row, and reports no loss.

Connect the probes of `kit.logins` through a `Relay`:

    check_failover(relay, SpoutProbe(spout, send), SinkProbe(sink, arrived), pair=primary_and_replica)
"""

import re
import time
from contextlib import contextmanager

import pytest

from kit.logins import ROWS, SinkProbe, SpoutProbe, probing
from rainband.connectors.database.source import RECENT_ROWS

RETRIES_S = 1.5  # for a few retries of a sink, which reports only its first failure
SHORT_TIMEOUTS = {
    "rainband.connectors.database.keepalive.IDLE_S": 1,
    "rainband.connectors.database.keepalive.INTERVAL_S": 1,
    "rainband.connectors.database.keepalive.SILENCE_S": 2,
    "rainband.sources.partitions.PAUSE_MAX_S": 1,
}


class RoundTripProbe:
    """`spout` reads the rows that `sink` writes."""

    def __init__(self, sink, spout, exactly_once=True):
        self.writing = SinkProbe(sink, arrived=None)
        self.reading = SpoutProbe(spout, send=None)
        self.send = self.writing.send
        self.arrived = self.reading.arrived
        self.exactly_once = exactly_once

    def add_to(self, builder, name):
        self.writing.add_to(builder, f"{name}_sink")
        self.reading.add_to(builder, name)


@contextmanager
def without_loss(*probes):
    """Like `probing`, but no connector may report a gap, or advise a reload."""
    with pytest.MonkeyPatch.context() as patch:
        for name, value in SHORT_TIMEOUTS.items():
            patch.setattr(name, value)
        with probing(probes) as job:
            yield job
            job.pass_rows()
            components = job.running.statistics().components.values()
            assert not any(component.counters.get("gaps") for component in components), job.errors()
            assert not re.search("lacks rows|drop-state", job.errors()), job.errors()


def check_failover(relay, *probes, pair=None):
    """The host vanishes. With a `pair` from `kit.replicas`, the address then visits a lagging replica, and finally the
    primary is demoted."""
    with without_loss(*probes) as job:
        relay.vanish()
        if pair is not None:
            job.pass_rows()
            visit_lagging_replica(job, relay, pair)
            switch_over(job, relay, pair)


def count_refusals(job, pair):
    return sum([error.count for error in job.running.errors() if re.search(pair.REFUSAL, error.error)])


def visit_lagging_replica(job, relay, pair):
    pair.pause_replica()
    for _ in range(RECENT_ROWS // ROWS):  # SqlSpout would recognize a shorter lag by its rows
        job.send_more()
    job.pass_rows()
    relay.target_port = pair.replica.port
    relay.cut()
    spouts = {name for name, probe in job.probes.items() if isinstance(probe, SpoutProbe)}
    with job.sending_to_sinks_first():
        job.wait_until(lambda: count_refusals(job, pair))
        job.wait_until(lambda: spouts <= set(re.findall(r"(?m)^(\w+): .*(?:caught up|standby)", job.errors())))
        pair.resume_replica()
        relay.target_port = pair.primary.port
        relay.cut()
    job.pass_rows()


def switch_over(job, relay, pair):
    """The address moves only after the sink has retried on the former primary, and open connections stay."""
    refusals = count_refusals(job, pair)
    pair.switch_roles()
    with job.sending_to_sinks_first():
        job.wait_until(lambda: count_refusals(job, pair) > refusals)
        time.sleep(RETRIES_S)
        relay.target_port = pair.primary.port
