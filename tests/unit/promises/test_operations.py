"""A routine operation changes no result, dead letter or late row. See `kit.operations`."""

import os
from contextlib import closing

import pytest

from kit.operations import inventory
from kit.operations.actions import OPERATIONS
from kit.operations.catalog import JOBS
from kit.operations.runs import Run, draw_operations, find_differences
from kit.operations.sites import VirtualSite

# The jobs for which the operations differ most. In CI, each other job has three operations.
THOROUGH = ("histories", "seeded", "stateless", "silent", "returning")
SQL_JOBS = ("sql", "script", "silent")
ADVICE = "give it a feature in tests/kit/operations"
FAILURES = ("crash", "lose_host")


def draw_three(name, index):
    """Return a failure, a rescaling and one other operation, which take turns from job to job."""
    others = [operation for operation in JOBS[name].operations if operation not in (*FAILURES, "rescale")]
    operations = [FAILURES[index % 2], "rescale", others[index % len(others)]]
    return operations[index % 3 :] + operations[: index % 3]


def list_cases():
    """Return the triples (job, operations, seed)."""
    if not os.environ.get("RAINBAND_LONG"):
        return [
            (name, draw_operations(name, 1) if name in THOROUGH else draw_three(name, index), 1)
            for index, name in enumerate(JOBS)
        ]
    series = [(name, draw_operations(name, seed), seed) for name in JOBS for seed in (1, 2, 3)]
    return series + [(name, [operation] * 3, 1) for name, job in JOBS.items() for operation in job.operations]


CASES = {f"{name}-{'-'.join(operations)}": (name, operations, seed) for name, operations, seed in list_cases()}


def test_each_step_spout_and_kind_of_state_is_in_a_job(tmp_path):
    used = inventory.list_used([job for name, job in JOBS.items() if name not in SQL_JOBS], tmp_path)
    assert inventory.list_offered() - used == inventory.EXEMPT.keys(), ADVICE


@pytest.mark.slow
def test_each_stateful_bolt_of_sql_is_in_a_job(tmp_path):
    used = inventory.list_used([JOBS[name] for name in SQL_JOBS], tmp_path)
    assert not inventory.list_stateful_bolts("sql") - used, ADVICE


def test_each_job_and_operation_is_in_a_case():
    assert {name for name, _, _ in CASES.values()} == JOBS.keys()
    assert {operation for _, operations, _ in CASES.values() for operation in operations} == OPERATIONS.keys()


@pytest.mark.slow
def test_keyed_steps_take_their_shortcuts(tmp_path):
    with closing(VirtualSite(seed=1)) as site:
        run = Run(JOBS["shortcuts"], site, tmp_path, seed=1)
        for _ in range(12):
            run.systems.grow()
            site.pause(0.5)
        workers = site.cluster.do(lambda engine: engine.running_workers())
        bolts = [bolt for worker in workers for bolt in worker.wiring.stateful.values()]
        absorbing = {bolt.emitter.component for bolt in bolts if bolt.stats.absorbed}
    assert absorbing >= {"fields_agg-2", "fields_min_by-2", "fields_sliding-2", "fields_final_max_by-2"}


@pytest.mark.slow
@pytest.mark.parametrize(("name", "operations", "seed"), CASES.values(), ids=CASES)
def test_operations_change_nothing(name, operations, seed, tmp_path):
    with closing(VirtualSite(seed, losses=operations.count("lose_host"))) as site:
        differences = find_differences(name, operations, site, tmp_path, seed)
    assert not differences, "\n".join(differences)
