"""Backups, manifests, scheduled savepoints, lake tables and transactions of earlier releases continue."""

import shutil

import polars
from pyiceberg.catalog.sql import SqlCatalog

from kit.releases import check_shop, resubmit, sample_fixture
from rainband import LocalCluster
from rainband.cli.main import run

recovery = sample_fixture("recovery.zip", is_costly=True)
stores = sample_fixture("stores.zip", is_costly=True)
manifests = sample_fixture("manifests.zip", is_costly=True)


def test_combined_state_continues_from_a_backup_and_a_scheduled_savepoint(recovery, capsys):
    import recovery_job
    import shop_job

    shutil.rmtree(recovery / "state")
    (scheduled,) = recovery.glob("scheduled/sums/*.savepoint")
    taken_at = scheduled.name[:10] + "T" + scheduled.name[11:19].replace("-", ":")
    with shop_job.cluster_of(recovery, corrected="yes") as client:
        restore = ["restore", "cluster.backup", "--savepoints", str(recovery / "scheduled"), "--json"]
        assert run([*restore, "--nimbus", client.cluster().leader]) == 0
        printed = capsys.readouterr()
        assert taken_at in printed.out
        assert "waits for a deploy: rainband submit FILE --name sums --replace" in printed.err
        check_shop(resubmit(client, recovery_job, "bolts"), recovery, "bolts")
        arguments = [str(recovery / "scheduled"), "1e6"]
        check_shop(resubmit(client, recovery_job, "sums", "sums", arguments), recovery, "sums")


def test_lakes_commit_the_staged_rows_and_skip_the_marked_ones(stores):
    import sources_job
    import stores_job as job

    sources_job.append("rows.jsonl", sources_job.messages(sources_job.SECOND))
    with LocalCluster() as cluster:
        running = cluster.submit(job.lakes(), start_from="lakes.savepoint")
        running.wait_until(lambda now: now.acked >= len(sources_job.SECOND), 120)
        running.kill(wait_s=120)

    expected = [*sources_job.FIRST, *sources_job.SECOND]
    assert sorted(polars.read_delta(f"{job.LAKES}/delta")["n"]) == expected
    catalog = SqlCatalog("default", uri=job.CATALOG)
    assert sorted(catalog.load_table("default.numbers").scan().to_arrow()["n"].to_pylist()) == expected
    catalog.close()


def test_a_script_with_whole_transactions_continues(stores):
    import sources_job
    import stores_job as job

    with sources_job.postgres_changes() as (_, send, server), LocalCluster(secrets=job.secrets(server)) as cluster:
        send(sources_job.SECOND)
        running = cluster.submit(job.transactions(), start_from="transactions.savepoint")
        running.wait_until(lambda _: job.totals() == {0: 20, 1: 25}, 120)
        assert not running.errors()


def test_a_lost_cluster_continues_from_its_manifests(manifests):
    import shop_job
    import steps_job

    shutil.rmtree(manifests / "state")
    shared = str(manifests / "shared")
    with shop_job.cluster_of(manifests, corrected="yes") as client:
        restore = ["restore", shared, "-c", f"topology.state.url={shared}"]
        assert run([*restore, "--nimbus", client.cluster().leader]) == 0
        check_shop(resubmit(client, steps_job, "steps"), manifests, "steps")
