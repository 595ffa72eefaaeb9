"""Runs a job on a cluster with any clock, and compares its results with its model."""

import json
from collections import Counter

from kit.any_clock import classes, scripts, tables, timed
from kit.any_clock.inputs import Lines, Run, as_text
from rainband.streams import Stream

JOBS = tables.JOBS | timed.JOBS | classes.JOBS | scripts.JOBS
TABLE_JOBS = [*tables.JOBS, "finals_joined", "class_latest_join", "class_asof_join"]


def build_topology(job, run):
    built = job.build(run)
    if not isinstance(built, Stream):
        return built
    built.map(as_text, name="text").write(Lines(str(run.results)), name="results")
    return run.builder.create_topology()


def check_job(cluster, name, number, folder):
    """Raises AssertionError unless the run with that number gives exactly the rows of the job's model."""
    job = JOBS[name]
    run = Run(number, folder)
    run.results.touch()
    running = cluster.submit(build_topology(job, run))
    try:
        running.wait_drained(300)
        errors = [f"{error.component}: {error.error}" for error in running.errors()]
    finally:
        running.kill(wait_s=0)
    actual = Counter(json.dumps(json.loads(line)) for line in run.results.read_text().splitlines())
    expected = Counter(as_text(result)["text"] for result in job.model(*run.rows.values()))
    missing, added = [*expected - actual], [*actual - expected]
    assert actual == expected, f"{len(missing)} missing {missing[:3]}, {len(added)} added {added[:3]}, errors {errors}"
