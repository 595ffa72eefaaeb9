"""`-p` changes no result, and adds no warning, also if a worker dies or the number changes on the way.

CI runs each job and chain with one schedule besides the plain numbers. With RAINBAND_LONG, it tries them all.
"""

import tempfile
from random import Random

import pytest

from kit import scaled_jobs, step_chains, task_counts
from kit.task_counts import LONG, READABLE, WRITTEN, Log, Table, make_cluster, order_problems, plan_of
from rainband import LocalCluster
from rainband.sources import SourceSpout
from rainband.sql import QueryRefused

PLAIN = [(2, "", None), (3, "", None)]
CHANGES = [(3, "kill", None), (None, "deploy", 3), (3, "deploy", 2), (2, "deploy", None)]
CHANGES += [(None, "rebalance", 2), (2, "rebalance", 3), (3, "rebalance", 2), (3, "rebalance", 1)]


def with_count(topology, count):
    return topology.with_config({"topology.parallelism": count}) if count else topology


def change(cluster, running, topology, how, count):
    """Return the running topology after the change."""
    if how == "deploy":
        return cluster.submit(with_count(topology, count), replace=True)
    if how == "rebalance":
        running.rebalance(parallelism=count)
        assert plan_of(running).tasks == with_count(topology, count).plan.tasks
    if how == "kill":
        cluster.kill_worker()
    return running


def choose_changes(seed):
    return CHANGES if LONG else [Random(seed).choice(CHANGES)]


def run_job(job, folder, first=None, how="", then=None):
    scaled_jobs.write_orders(folder)
    topology = job(folder).with_config({"topology.max.spout.pending": 32})
    assert order_problems(with_count(topology, first)) == order_problems(topology)
    with LocalCluster(virtual_clock=True, burst=8) as cluster:
        running = cluster.submit(with_count(topology, first))
        if how:
            running.wait_until(lambda now: now.emitted, 600)
            running = change(cluster, running, topology, how, then)
        running.wait_drained(900)
    return scaled_jobs.read_results(folder)


@pytest.mark.slow
@pytest.mark.parametrize("job", scaled_jobs.JOBS, ids=lambda job: job.__name__)
def test_a_job_has_the_same_result(job, tmp_path):
    expected = run_job(job, tmp_path / "expected")
    assert expected
    changes = [] if job in scaled_jobs.LOSE_MEMORY else choose_changes(job.__name__)
    for number, schedule in enumerate(PLAIN + changes):
        assert run_job(job, tmp_path / str(number), *schedule) == expected, schedule


class Topic(Log):
    divisible = True


class Days(Topic):
    """Like daily files: each truck is in every partition, and one task reads them one after the other."""

    sequential = True

    def open(self, partition, position):
        rows = [row for row in self.rows if row["seq"] // 40 == int(partition)]
        return DayReader(rows, position)


class DayReader(task_counts.LogReader):
    def read(self, limit):
        """The first rows of all days are those of the first one."""
        is_due = READABLE["rows"] is None or self.rows[0]["seq"] == 0
        return super().read(limit) if is_due else []


def run_chain(topology, seed, first=None, how="", then=None):
    WRITTEN.clear()
    READABLE["rows"] = 0  # the other sources come first, because no order holds across sources
    assert order_problems(with_count(topology, first)) == []
    with make_cluster(seed) as cluster:
        running = cluster.submit(with_count(topology, first))
        cluster.advance(0.3)
        READABLE["rows"] = 8
        cluster.advance(1)
        running = change(cluster, running, topology, how, then)
        READABLE["rows"] = None
        cluster.advance(1.5)
        running.wait_drained(900)
        result = sorted(repr(sorted(row.items())) for row in WRITTEN.values())
        return result + (sorted(map(repr, running.scan("history"))) if "history" in topology.components else [])


def choose_chains():
    dice = Random(1)
    steps = list(step_chains.STEPS)
    chains = [[name] for name in steps]
    chains += [dice.choices(steps, k=dice.randint(2, 4)) for _ in range(100 if LONG else 12)]
    cases = [(chain, dice.choice(["upsert", *step_chains.ENDS]), dice.choice([Topic, Days])) for chain in chains]
    return [
        pytest.param(chain, end, source, id="-".join([*chain, end, source.__name__]))
        for chain, end, source in cases
        if step_chains.has_one_result(chain)
    ]


@pytest.mark.slow
@pytest.mark.parametrize(("names", "end", "source"), choose_chains())
def test_a_chain_of_steps_has_the_same_result(names, end, source, monkeypatch, tmp_path):
    def make_spout(rows):
        return SourceSpout(source(rows), outputs=task_counts.FIELDS, event_time="at")

    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr(step_chains, "log_of", make_spout)
    monkeypatch.setattr(Table, "divisible", end == "append", raising=False)  # or else it would need all rows in order
    try:
        topology = step_chains.build_chain(names, end, seed=1, tasks=None, source_tasks=None)
    except QueryRefused:
        pytest.skip("SQL refuses a window after a source without event times")
    expected = run_chain(topology, 1)
    for schedule in [*PLAIN[0 if LONG else 1 :], *choose_changes(f"{names} {end}")]:
        assert run_chain(topology, 1, *schedule) == expected, schedule
