"""A changed query continues only with positions and state that still mean the same."""

import pytest

from rainband import LocalCluster, RainbandError, Refused
from rainband.client.deploys.previews import review_submit
from rainband.client.savepoints import Adjustments
from rainband.sql import Query

COUNT = "SELECT {} AS k, count(*) AS n FROM {} GROUP BY k"
NAMED = "CREATE TABLE t (who TEXT, shop TEXT) WITH (connector = 'file', path = '{}');"


@pytest.fixture
def deploy(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "new").mkdir()
    for path, who in [("a.csv", "ann"), ("b.csv", "ben"), ("new/a.csv", "cem")]:
        (tmp_path / path).write_text(f"who,shop\n{who},north\n")
    with LocalCluster(virtual_clock=True, record=True) as cluster:

        def deploy(text, **options):
            running = cluster.submit(Query(text).topology("job"), replace=True, **options)
            running.wait_drained(60)
            return running.emitted("result-rows")

        def review(text, drop_state=()):
            return review_submit(cluster, Query(text).topology("job"), True, None, Adjustments(drop_state))[0]

        deploy.review = review
        yield deploy


@pytest.mark.slow
def test_another_file_or_key_is_refused_with_advice_that_works(deploy):
    assert deploy(COUNT.format("who", "'a.csv'")) == [("ann", 1)]
    for key, source, problem in [
        ("who", "'new/a.csv'", "its path was a.csv, but is now new/a.csv"),
        ("who", "'b.csv'", "--rename-state a.csv=NEW"),
        ("shop", "'a.csv'", "the key of 'result-group' was who, but is now shop"),
    ]:
        with pytest.raises(Refused, match=problem):
            deploy(COUNT.format(key, source))
    assert deploy(COUNT.format("who", "'./a.csv'")) == []
    assert deploy(COUNT.format("shop", "'new/a.csv'"), drop_state=["a.csv", "result-group"]) == [("north", 1)]


@pytest.mark.slow
def test_a_table_with_a_name_may_read_another_file(deploy):
    table = NAMED + "SELECT who FROM t"
    assert [deploy(table.format(path)) for path in ("a.csv", "b.csv")] == [[("ann",)], [("ben",)]]


@pytest.mark.slow
@pytest.mark.parametrize(
    "query",
    [
        COUNT.format("shop", "t"),
        "SELECT count(*) FROM t",
        "SELECT DISTINCT shop FROM t",
        "SELECT shop, row_number() OVER (PARTITION BY shop ORDER BY who) FROM t",
        "SELECT shop FROM t ORDER BY shop LIMIT 1",
    ],
)
def test_a_finished_total_refuses_another_file_at_its_start(deploy, query):
    first = deploy(NAMED.format("a.csv") + query)
    assert "results are final" in deploy.review(NAMED.format("b.csv") + query).refusals[0].why
    assert not deploy.review(NAMED.format("b.csv") + query, drop_state=["*"]).refused
    assert not deploy.review(NAMED.format("a.csv") + query).refused
    with pytest.raises(Refused, match=r"results are final, .* but is now b\.csv"):
        deploy(NAMED.format("b.csv") + query)
    assert deploy(NAMED.format("b.csv") + query, drop_state=["*"]) == first


@pytest.mark.slow
def test_a_finished_total_counts_another_file_once_its_state_is_dropped(deploy, tmp_path):
    (tmp_path / "b.csv").write_text("who,shop\nben,north\ncem,north\n")
    first, second = [NAMED.format(path) + COUNT.format("shop", "t") for path in ("a.csv", "b.csv")]
    deploy(first)
    refused = [outcome.component for outcome in deploy.review(second).refusals]
    assert not deploy.review(second, drop_state=refused).refused
    assert deploy(second, drop_state=refused) == [("north", 2)]


@pytest.mark.slow
def test_a_finished_total_fails_instead_of_dropping_the_rows_of_a_grown_file(deploy, tmp_path):
    script = NAMED.format("a.csv") + COUNT.format("shop", "t")
    assert deploy(script) == [("north", 1)]
    (tmp_path / "a.csv").write_text("who,shop\nann,north\nben,north\n")
    with pytest.raises(RainbandError, match="'t' has more rows, but an earlier run has ended its input"):
        deploy(script)


@pytest.mark.slow
def test_a_renamed_table_keeps_its_position_and_state_under_its_state_name(deploy):
    table = "CREATE TABLE {} (who TEXT PRIMARY KEY, shop TEXT) WITH (connector = 'file', path = 'a.csv', {});"
    marks = "delete_if = {'shop': 'closed'}"
    assert deploy(table.format("t", marks) + COUNT.format("who", "t")) == [("ann", 1)]
    with pytest.raises(Refused, match="--drop-state"):
        deploy(table.format("u", marks) + COUNT.format("who", "u"))
    assert deploy(table.format("u", f"{marks}, state_name = 't'") + COUNT.format("who", "u")) == []


def test_the_digest_that_the_state_of_a_semi_join_is_stored_with_stays():
    source = "CREATE TABLE a (k TEXT PRIMARY KEY, v INT) WITH (connector = 'kafka', servers = '127.0.0.1:1');"
    topology = Query(source + "SELECT k FROM a WHERE v IN (SELECT v + 1 FROM a)").topology()
    assert topology.components["result-join"].digest == "expressions 4e355ee3"
