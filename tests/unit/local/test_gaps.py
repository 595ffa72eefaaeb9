"""A job with state holds at a gap in its source until the user accepts the gap."""

import sys

import pytest

from rainband import LocalCluster, Refused, Sink, State, StatefulBolt, TopologyBuilder, TopologyFailed
from rainband.cli.main import run
from rainband.sources import Block, Reader, Source, SourceSpout

LOG = []  # None where retention has deleted a row
WRITTEN = []


class Log(Source):
    def __init__(self, ends=False):
        self.ends = ends

    def open(self, partition, position):
        return LogReader(self, position or 0)


class LogReader(Reader):
    def __init__(self, source, position):
        self.source = source
        self.position = position

    def read(self, limit):
        rows = LOG[self.position :]
        self.position = len(LOG)
        self.ended = self.source.ends
        if None in rows:
            self.source.context.report_gap("a row has expired", 1)
        return Block([{"n": n} for n in rows if n is not None], self.source.context.decoder.decode, str)


class Total(StatefulBolt):
    outputs = ("n",)
    total = State(0)

    def execute(self, tup):
        self.total += tup["n"]
        self.emit([self.total])


class Ledger(Sink):
    def write(self, tups, batch):
        WRITTEN.extend([tup["n"] for tup in tups])


def build(adds=True, ends=False):
    builder = TopologyBuilder("job", config={"topology.workers": 2})
    builder.set_spout("log", SourceSpout(Log(ends), outputs=["n"]))
    if adds:
        builder.set_bolt("total", Total()).global_grouping("log")
    builder.set_bolt("ledger", Ledger()).global_grouping("total" if adds else "log")
    return builder.create_topology()


@pytest.fixture(autouse=True)
def fresh_log():
    LOG[:] = [1]
    WRITTEN.clear()


def test_each_gap_holds_the_job_until_it_is_accepted():
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build())
        for written in ([1], [1, 11]):
            cluster.advance(40)
            LOG.extend([None, 10])
            with pytest.raises(TopologyFailed, match=r"a row has expired.*rainband activate job --accept-gaps"):
                running.wait_until(lambda now: False, 10)
            cluster.kill_worker("log")
            cluster.advance(10)
            with pytest.raises(Refused, match="activate job --accept-gaps"):
                running.activate()
            running.activate(accept_tables=True)
            cluster.advance(10)
            assert written == WRITTEN
            assert running.statistics().health.findings[0].cure.endswith("--accept-gaps")
            running.activate(accept_gaps=True)
        cluster.advance(10)
        assert (WRITTEN, running.failure()) == ([1, 11, 21], None)


def test_accepting_tables_leaves_a_job_paused():
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build())
        running.deactivate()
        running.activate(accept_tables=True)
        assert running.summary().status == "INACTIVE"


def test_a_job_that_only_copies_reports_the_gap_and_continues():
    LOG.extend([None, 10])
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build(adds=False))
        cluster.advance(10)
        assert (WRITTEN, running.failure()) == ([1, 10], None)
        assert "a row has expired" in running.errors()[0].error


@pytest.mark.slow
def test_a_local_run_stops_at_a_gap_unless_it_accepts_them(tmp_path, monkeypatch, capsys):
    monkeypatch.setitem(sys.modules, "gap_tests", sys.modules[__name__])
    job = tmp_path / "job_with_gap.py"
    job.write_text("from gap_tests import build\ntopology = build(ends=True)")
    LOG.extend([None, 10])
    command = ["local", str(job), "--state", str(tmp_path / "state")]
    assert (run(command), WRITTEN) == (1, [])
    assert "pass --accept-gaps" in capsys.readouterr().err
    run([*command, "--accept-gaps"])
    assert WRITTEN == [1, 11]
