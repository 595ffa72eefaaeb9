"""Bad rows behind batch steps break no law, and no good row is dead-lettered with them, also through faults."""

import os
from dataclasses import replace

import pytest

from rainband.worker.spouts.factory import SpoutFactory
from simulation import world
from simulation.campaign import draw_faults, run
from simulation.options import EDITION, Options
from simulation.oracle import Oracle
from simulation.topologies import Batch, Load, Poison, Replayed, Sink, Sought

SEEDS = range(1, 41 if os.environ.get("RAINBAND_LONG") else 5)
CALM = Options(1, EDITION, roots=120, rate=60.0, bolts=4, safety_s=5.0)


class BatchLoad(Load):
    """Two batch steps in a chain, before a bolt that never takes some rows."""

    spout_kinds = (Replayed, Sought)

    def _add_bolt(self, builder, name, before, *, last):
        self.made[name] = (Batch, Batch, Poison, Sink)[len(self.inputs)]()
        self.inputs[name] = [(before[-1], "default", "shuffle")]
        config = {"topology.batch.timeout.ms": 200}
        builder.set_bolt(name, self.made[name], self.rng.choice((1, 2)), config=config).shuffle_grouping(before[-1])
        return name


class BatchOracle(Oracle):
    def check_end(self):
        super().check_end()
        bad = {row for row in self.load.all_rows() if row % 11 == 4}
        if self.dead != bad:
            self.wrong("D13", f"the dead letters differ from the bad rows by {sorted(self.dead ^ bad)}")


@pytest.fixture(autouse=True)
def _batch_steps(monkeypatch):
    monkeypatch.setattr(world, "Load", BatchLoad)
    monkeypatch.setattr(world, "Oracle", BatchOracle)


@pytest.mark.parametrize("seed", SEEDS)
def test_exactly_the_bad_rows_are_dead_letters(seed):
    faults = ("kill_worker", ("rebalance", "stop_worker", "rescale")[seed % 3]) if seed > 1 else ()
    options = replace(CALM, seed=seed, ackers=(-1, 1)[seed % 2], faults=faults)
    assert not run(options, draw_faults(options)).violation


def test_acker_tasks_drop_the_late_reports_of_failed_batches_without_timeouts(monkeypatch):
    config = {"topology.enable.message.timeouts": False}
    monkeypatch.setattr(BatchLoad, "_build", lambda load, number: Load._build(load, number).with_config(config))
    options = replace(CALM, ackers=1, timeout_s=2.0, safety_s=12.0)
    assert not run(options, []).violation


def test_whole_batches_would_take_good_rows_along(monkeypatch):
    monkeypatch.setattr(SpoutFactory, "_make_suspects", lambda self, context: None)
    assert run(replace(CALM, roots=20), []).violation.startswith("D13")
