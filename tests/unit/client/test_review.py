"""The review that every deploy and rollback shows before it acts."""

import json

import pytest
from msgspec.structs import replace

from kit.clusters import word_count
from rainband import LocalCluster, Tumbling
from rainband.cli import options
from rainband.cli.main import run
from rainband.client.deploys.review import review_deploy
from rainband.client.monitoring.key_lookup import name_key_parts
from rainband.client.savepoints import UNCHANGED, Adjustments
from rainband.nimbus.deploys.admission import apply_reshape
from rainband.nimbus.entries import Reshape
from rainband.records.deploys import KeptVersion, Version
from rainband.runtime.compatibility.mapping import savepoint_of_positions
from rainband.streams import StreamBuilder


def shop(column=0, step="orders", window=None, **app):
    builder = StreamBuilder("shop", {"app": app})
    keyed = builder.source([("tea", "ann")], name="rows").key_by((lambda row: row[1]) if column else lambda row: row[0])
    if window:
        keyed.window(window, lateness_s=0).collect(name=step)
    else:
        keyed.count(name=step)
    return builder.create_topology()


def plan_with(settings):
    plan = shop().plan
    return replace(plan, config=plan.config | settings)


def review_of(old, new, adjustments=UNCHANGED, **more):
    return review_deploy(old, new, savepoint_of_positions(old, {}), adjustments, **more)


def test_a_review_is_a_list_that_also_shows_keys_and_masked_settings():
    review = review_of(shop(password="hunter1").plan, shop(1, password="hunter2").plan)
    assert review == list(review) != []
    assert "key function of 'orders'" in repr(review)
    assert "app.password" in repr(review)
    assert "hunter" not in repr(review)


def test_only_a_running_version_passes_on_its_storage():
    old = plan_with({"topology.state.url": "s3://ann:hunter@state"})
    review = review_of(old, shop().plan)
    assert (list(review.kept_settings), review.changed_settings) == (["topology.state.url"], {})
    assert "hunter" not in repr(review)
    review = review_deploy(None, shop().plan, savepoint_of_positions(old, {}), UNCHANGED)
    assert (review.kept_settings, list(review.changed_settings)) == ({}, ["topology.state.url"])


def test_lost_requirements_name_an_option_only_where_it_exists():
    old = plan_with({"topology.requirements": ["numpy==2.0"]})
    assert review_of(old, old).warnings == []
    assert "--requirements" in review_of(old, shop().plan).warnings[0]
    kept = KeptVersion(Version(3, "shop-3", 0.0, 1.0, "", True, 0), b"")
    (warning,) = review_of(old, shop().plan, rollback_to=kept, with_state=True).warnings
    assert warning.endswith("version 3 has none, so its workers will lack those packages")


def test_lost_executors_are_named_even_under_a_new_name():
    code = word_count()
    running = apply_reshape(code, Reshape(parallelism={"count": 4, "split": 1}))
    advice = "To get them back afterwards: rainband rebalance wc -e"
    assert review_of(running, code).warnings == [
        f"count goes from 4 executors to 2, the number in the code. {advice} count=4"
    ]
    components = {**code.components, "tally": replace(code.components["count"], id="tally")}
    del components["count"]
    (warning,) = review_of(running, replace(code, components=components), Adjustments([], {"count": "tally"})).warnings
    assert warning.startswith("tally goes from 4 executors to 2")
    kept = KeptVersion(Version(3, "wc-3", 0.0, 1.0, "", True, 0), b"")
    (warning,) = review_of(running, code, rollback_to=kept, with_state=True).warnings
    assert "the number in version 3" in warning


def test_fewer_executors_in_the_code_are_no_loss():
    def plan_of(parallelism):
        builder = StreamBuilder("numbers", parallelism=parallelism)
        builder.source([1, 2, 3], name="rows").key_by(str).count(name="count")
        return builder.create_topology().plan

    running = plan_of(4)
    assert review_of(running, plan_of(2)).warnings == []
    assert review_of(apply_reshape(running, Reshape(parallelism={"count": 3})), plan_of(2)).warnings == []
    of_earlier_release = replace(running, executors_in_code={})
    assert "count goes from 4 executors to 2" in " ".join(review_of(of_earlier_release, plan_of(2)).warnings)


def test_unknown_settings_and_names_do_not_stop_a_review():
    review = review_of(plan_with({"topology.future": 1}), shop().plan, Adjustments(["nothing"]))
    assert review.changed_settings == {"topology.future": {"old": 1, "new": None}}


def test_internal_states_are_named_only_if_they_must_be_dropped_one_by_one():
    old = shop(window=Tumbling(5)).plan
    new = shop(step="sums", window=Tumbling(5)).plan
    for review in review_of(old, old), review_of(old, new), review_of(old, new, Adjustments(["orders"])):
        assert "._" not in repr(review)
    fixes = [outcome.fix for outcome in review_of(old, new) if outcome.fix]
    assert fixes == ["Use --drop-state orders or --rename-state orders=sums"]
    assert "--drop-state orders._" in repr(review_of(old, new, Adjustments((), {"orders._tuples": "sums._tuples"})))


def test_only_a_window_is_asked_for_its_start():
    assert name_key_parts(shop().plan.components["orders"]) == ["key"]
    assert name_key_parts(shop(window=Tumbling(5)).plan.components["orders"]) == ["key", "window_start"]


@pytest.fixture
def cluster(monkeypatch):
    with LocalCluster(virtual_clock=True) as cluster:
        monkeypatch.setattr(options, "connect", lambda *_: cluster)
        cluster.submit(shop(endpoint="old")).wait_drained(60)
        yield cluster


def test_a_rollback_shows_the_review_once_and_before_it_acts(cluster, capsys):
    cluster.submit(shop(endpoint="new"), replace=True).wait_drained(60)
    capsys.readouterr()
    assert run(["rollback", "shop"]) == 0
    printed = capsys.readouterr()
    assert printed.out.startswith('setting app.endpoint changes from "new" to "old"\nshop is running the code')
    assert printed.out.count("app.endpoint") == 1


@pytest.mark.parametrize("with_state", [False, True])
def test_a_dry_run_of_a_rollback_changes_nothing(cluster, capsys, with_state):
    running = cluster.submit(shop(endpoint="new"), replace=True)
    running.wait_drained(60)
    assert run(["rollback", "shop", "--dry-run", "--json", *["--with-state"] * with_state]) == 0
    document = json.loads(capsys.readouterr().out)
    assert document["changed_settings"] == {"app.endpoint": {"old": "new", "new": "old"}}
    assert bool(document["repeats"]) == with_state
    assert len(running.versions()) == 2


def test_a_dry_run_of_a_rollback_exits_as_the_rollback_would(cluster):
    cluster.submit(shop(step="sums"), replace=True, drop_state=["orders"]).wait_drained(60)
    codes = {"": 3, "--drop-state sums": 0, "--drop-state x": 3, "--with-state": 0, "--with-state --drop-state sums": 2}
    assert {flags: run(["rollback", "shop", "--dry-run", *flags.split()]) for flags in codes} == codes


def test_only_a_stateful_version_is_warned_about_its_last_checkpoint():
    adjustments = Adjustments(from_last_checkpoint=True)
    assert "last checkpoint" in review_of(shop().plan, shop().plan, adjustments).warnings[0]
    assert review_of(word_count(), word_count(), adjustments).warnings == []


def test_a_refused_component_has_no_other_outcome():
    review = review_of(shop(window=Tumbling(5)).plan, shop().plan)
    assert {outcome.result for outcome in review if outcome.component == "orders"} == {"refused"}
