"""No deploy or kill leaves the replication slot of a PostgreSQL source behind in silence."""

import pytest

from rainband import LocalCluster, Refused, drive_topology
from rainband.sources import PostgresChanges
from rainband.streams import StreamBuilder


def build(name="billing", spout="prices", **options):
    builder = StreamBuilder(name)
    changes = PostgresChanges("prices", url="postgresql://localhost:1/shop", outputs=["sku"], **options)
    builder.source(changes, name=spout).key_by("sku").count(name="changes")
    return builder.create_topology()


def test_a_rename_needs_the_old_slot(tmp_path):
    savepoint = tmp_path / "billing.savepoint"
    with drive_topology(build()) as job:
        job.send("prices", ["tea", "insert"])
        job.savepoint(savepoint)
        with pytest.raises(Refused, match="slot rainband_billing_prices, but 'rates' would use rainband_billing_rates"):
            job.deploy(build(spout="rates"), rename_state={"prices": "rates"})
        job.deploy(build(spout="rates", slot="rainband_billing_prices"), rename_state={"prices": "rates"})
        assert job.state("changes", "tea") == {"value": 1}
    with LocalCluster(virtual_clock=True) as cluster, pytest.raises(Refused, match="slot='rainband_billing_prices'"):
        cluster.submit(build("rating"), start_from=savepoint)


@pytest.mark.parametrize("is_killed_before", [False, True])
@pytest.mark.parametrize(("options", "slot"), [({}, "rainband_billing_prices"), ({"slot": "own"}, "own")])
def test_dropping_the_state_names_the_slot_that_remains(caplog, is_killed_before, options, slot):
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build(**options), active=False)
        if is_killed_before:
            running.kill(wait_s=0)
        assert "pg_drop_replication_slot" not in caplog.text
        running.kill(wait_s=0, drop_state=True)
    assert f"run SELECT pg_drop_replication_slot('{slot}')" in caplog.text
