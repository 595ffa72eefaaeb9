"""What a deploy reports about options that do not apply to what a spout has already read."""

from datetime import UTC, datetime

import pytest

from kit.reading import Keep, keeping
from rainband import UsageError
from rainband.cli.submitting.deploy_checks import print_dry_run
from rainband.cli.submitting.guarantees import report_guarantee
from rainband.cli.text.output import DeployOutput
from rainband.client.deploys.review import outcomes, review_deploy, without_predecessor
from rainband.client.savepoints import Adjustments
from rainband.runtime.compatibility.mapping import savepoint_of_positions
from rainband.sinks import SqlSink
from rainband.sources import KafkaSpout, KinesisSpout, MongoChanges, MySqlChanges, PostgresChanges, RedisStreamSpout

MARCH = datetime(2026, 3, 1, tzinfo=UTC)


def kafka(**options):
    return keeping(KafkaSpout("orders", servers="127.0.0.1:9", outputs=["n"], **options))


def users(*outputs, **options):
    return keeping(PostgresChanges("users", url="postgresql://127.0.0.1:9/shop", outputs=outputs, **options))


def warnings(old, new, dropped=()):
    return review_deploy(old.plan, new.plan, None, Adjustments(dropped)).notices


def test_a_changed_start_is_reported_unless_the_position_is_dropped():
    (warning,) = warnings(kafka(), kafka(start=MARCH))
    assert "start=2026-03-01T00:00:00+00:00 is ignored" in warning
    assert "--drop-state rows" in warning
    assert warnings(kafka(start=MARCH), kafka(start=MARCH.timestamp())) == []
    assert warnings(kafka(), kafka(start=MARCH), ["rows"]) == warnings(kafka(), kafka(start=MARCH), ["*"]) == []


def test_a_new_field_of_a_mirror_is_reported_unless_the_position_is_dropped():
    (warning,) = warnings(users("id"), users("id", "tariff"))
    assert "new field tariff" in warning
    assert "--drop-state rows" in warning
    assert "deploy with --drop-state '*'" in warning
    assert warnings(users("id", "tariff"), users("id")) == warnings(users("id"), users("id", "tariff"), ["*"]) == []


@pytest.mark.parametrize("kind", [PostgresChanges, MySqlChanges, MongoChanges])
@pytest.mark.parametrize(
    ("bolt", "harm"),
    [
        (Keep(), "the state of keep may keep deleted rows or count rows twice"),
        (SqlSink("copy", secret="s", key=["id"], delete_if={"op": "delete"}), "deleted since it last ran stay in keep"),
        (SqlSink("history", secret="s"), "its rows are written twice to keep"),
    ],
)
def test_a_new_snapshot_names_its_harm_and_the_right_command(kind, bolt, harm, capsys):
    topology = keeping(kind("users", secret="s", outputs=["id"]), bolt=bolt)
    (warning,) = warnings(topology, topology, ["rows"])
    assert harm in warning
    assert "deploy with --drop-state '*'" in warning
    savepoint = savepoint_of_positions(topology.plan, {})
    assert any(warning in outcome.why for outcome in outcomes(savepoint, topology.plan, Adjustments(("rows",), {})))
    review = review_deploy(topology.plan, topology.plan, savepoint, Adjustments(["rows"]))
    print_dry_run("shop", review, DeployOutput(as_json=False))
    assert capsys.readouterr().out.count(warning) == 1
    assert warnings(topology, topology, ["*"]) == warnings(topology, topology) == []


def test_a_new_snapshot_is_harmless_if_nothing_keeps_the_earlier_rows():
    assert warnings(users("id"), users("id"), ["rows", "keep"]) == []
    assert warnings(users("id", snapshot=False), users("id", snapshot=False), ["rows"]) == []


@pytest.mark.slow
@pytest.mark.parametrize("setting", ["", "SET consistency = 'transaction';"])
def test_a_new_snapshot_under_a_query_is_reported(setting):
    from rainband.sql import Query

    topology = Query(f"""{setting}
        CREATE TABLE users (id INT PRIMARY KEY) WITH (connector = 'postgres-changes', secret = 's');
        CREATE TABLE copy (id INT PRIMARY KEY) WITH (connector = 'sql', url = 'postgresql://127.0.0.1:9/shop');
        INSERT INTO copy SELECT * FROM users""").topology()
    spouts = [component.id for component in topology.plan.components.values() if component.kind == "spout"]
    (warning,) = warnings(topology, topology, spouts)
    assert "may stay in a mirror" in warning
    assert warnings(topology, topology) == []


@pytest.mark.parametrize(
    ("make", "where"),
    [
        (kafka, "from the beginning"),
        (lambda: kafka(start="latest"), "from the end"),
        (lambda: kafka(start="committed", group="shop"), "from the offsets of its consumer group"),
        (lambda: kafka(start=MARCH), "from 2026-03-01T00:00:00+00:00"),
        (lambda: keeping(RedisStreamSpout("in", secret="s", outputs=["n"], start=MARCH)), "from 2026-03-01T00:00:00+"),
        (lambda: keeping(KinesisSpout("in", outputs=["n"], start="latest")), "from the end"),
        (lambda: users("id", snapshot=False), "from the next change"),
    ],
)
def test_a_spout_without_a_position_is_reported_with_its_real_start(make, where):
    topology = make()
    assert where in report_guarantee(topology, (), lambda line: None)["starts"]["rows"]
    assert where in without_predecessor(topology.plan.components["rows"]).why


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"end": datetime(2026, 3, 1)}, "without a time zone"),
        ({"end": "latest"}, "Use a datetime"),
        ({"end": MARCH.timestamp() * 1000}, "seconds since 1970"),
        ({"start": MARCH, "end": MARCH}, "not after start"),
    ],
)
def test_an_invalid_end_is_rejected(options, message):
    with pytest.raises(UsageError, match=message):
        kafka(**options)
