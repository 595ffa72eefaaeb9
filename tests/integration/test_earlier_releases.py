"""What earlier releases stored continues with real processes and servers. tests/unit/promises has the samples."""

import os
from pathlib import Path

import pytest
from servers import Unavailable
from servers.kafka import CACHE

from kit.needs import missing
from kit.releases import check_letters, check_position, check_shop, resubmit, sample_fixture

pytestmark = pytest.mark.usefixtures("without_pandas")
shop = sample_fixture("shop.zip", is_costly=True)
sources = sample_fixture("sources.zip", is_costly=True)
# The unit tests continue these jobs from the savepoints of all releases.
changes = sample_fixture("changes.zip", is_costly=True, takes_oldest=False)
steps = sample_fixture("steps.zip", is_costly=True, takes_oldest=False)
chains = sample_fixture("chains.zip", is_costly=True)
blocks = sample_fixture("blocks.zip", is_costly=True)
logs = sample_fixture("logs.zip", is_costly=True)
held = sample_fixture("held.zip", is_costly=True)

SOURCES = "iterable webhook postgres_growing mariadb_growing postgres_changes kafka redis rabbitmq mqtt".split()


def test_a_state_directory_continues_rescales_and_rolls_back(shop):
    import shop_job as job

    with job.cluster_of(shop, corrected="yes") as client:
        for name in job.NAMES:
            check_shop(resubmit(client, job, name), shop, name)
        ledger = client.topology("ledger")
        check_letters(ledger)
        before = ledger.state("balance", "user-0")

        ledger.rebalance(parallelism={"balance": 3})
        ledger.wait_until(lambda now: now.workers_running and now.components["balance"].tasks == 3, 120)
        assert ledger.state("balance", "user-0") == before

        ledger.rollback(to=1, with_state=True)
        resubmit(client, job, "ledger", "ledger", ["1"])
        ids = [n for n, name, *_ in job.FIRST + job.SECOND if name == "user-0"]
        ledger.wait_running(120)
        ledger.wait_until(lambda _: ledger.state("balance", "user-0")["versions"] == dict.fromkeys(ids, 1), 120)


def test_key_groups_on_disk_continue(changes):
    import changes_job
    import shop_job

    with shop_job.cluster_of(changes, corrected="yes") as client:
        for name in changes_job.NAMES:
            check_shop(resubmit(client, changes_job, name), changes, name)


@pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")
@pytest.mark.parametrize("name", SOURCES)
def test_the_position_of_a_source(sources, name):
    if name == "kafka" and not (CACHE / "jars").is_dir():
        missing("there is no Kafka")
    try:
        check_position(name)
    except Unavailable as error:
        missing(error)


@pytest.mark.parametrize("name", ["nats", "mysql_changes"])
def test_the_position_in_a_log(logs, name):
    try:
        check_position(name, module="logs_job")
    except Unavailable as error:
        missing(error)


def test_fast_checkpoints_and_an_at_least_once_sink_continue(steps):
    import shop_job
    import steps_job

    with shop_job.cluster_of(steps, corrected="yes") as client:
        for name in steps_job.NAMES:
            check_shop(resubmit(client, steps_job, name), steps, name)


def test_alternating_chains_and_open_sliding_windows_continue(chains):
    import chains_job
    import shop_job

    with shop_job.cluster_of(chains, corrected="yes") as client:
        for name in chains_job.NAMES:
            check_shop(resubmit(client, chains_job, name), chains, name)


def test_long_lists_and_window_blocks_continue(blocks):
    import blocks_job
    import shop_job

    with shop_job.cluster_of(blocks, corrected="yes") as client:
        for name in blocks_job.NAMES:
            check_shop(resubmit(client, blocks_job, name), blocks, name)


def test_a_job_on_committed_offsets_continues(held, monkeypatch):
    import held_job as job
    import sources_job

    if not (CACHE / "jars").is_dir():
        missing("there is no Kafka")
    examples = Path(__file__).parents[2] / "examples"  # the sample's code imports `servers` from there
    monkeypatch.setenv("PYTHONPATH", str(examples), prepend=os.pathsep if os.environ.get("PYTHONPATH") else None)
    numbers = [*sources_job.FIRST, *sources_job.SECOND]
    with sources_job.kafka() as (_, send, server), job.cluster_of(held, server, service="up") as client:
        running = resubmit(client, job, "offsets", "topology")
        send(sources_job.SECOND)
        running.wait_until(lambda now: now.workers_running and job.count_committed(server) == len(numbers), 120)
        running.wait_until(lambda _: len(sources_job.kept(running)) >= len(numbers), 120)
        assert sorted(sources_job.kept(running)) == numbers
