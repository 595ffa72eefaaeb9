"""A changed query continues only with positions and state that still mean the same."""

import os
import subprocess
import sys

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


HOURS = """
    CREATE TABLE t (id BIGINT, placed TIMESTAMP{watermark}) WITH (connector = 'file', path = '{path}');
    SELECT count(*) AS n FROM TUMBLE(t, placed, INTERVAL 1 HOUR) GROUP BY window_start"""


def write_orders(path, *times):
    path.write_text("id,placed\n" + "".join([f"{at},2026-03-02 {time}:00\n" for at, time in enumerate(times)]))


@pytest.mark.slow
def test_ended_windows_without_a_watermark_refuse_another_file(deploy, tmp_path):
    write_orders(tmp_path / "a.csv", "10:00")
    write_orders(tmp_path / "b.csv", "11:00")
    first, second = [HOURS.format(watermark="", path=path) for path in ("a.csv", "b.csv")]
    assert deploy(first) == [(1,)]
    assert "results are final" in deploy.review(second).refusals[0].why
    with pytest.raises(Refused, match=r"results are final, .* but is now b\.csv"):
        deploy(second)


@pytest.mark.slow
def test_the_late_rows_of_another_file_are_kept_as_rows(tmp_path):
    write_orders(tmp_path / "a.csv", "10:00")
    write_orders(tmp_path / "b.csv", "10:10", "10:20", "10:30", "11:00")
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        for name in "a.csv", "b.csv":
            text = HOURS.format(watermark=", WATERMARK FOR placed AS placed", path=tmp_path / name)
            running = cluster.submit(Query(text).topology("job"), replace=True)
            running.wait_drained(60)
        assert running.emitted("result-rows") == [(1,)]
        assert sorted([letter.values["id"] for letter in running.dead_letters(late=True).letters]) == [0, 1, 2]


@pytest.mark.slow
def test_two_builds_of_a_job_have_equal_digests(tmp_path):
    (tmp_path / "a.csv").write_text("who,shop,cents,tip\nann,north,300,20\n")
    script = """
        CREATE TABLE shops (shop TEXT, rent DECIMAL(8, 2), tags TEXT[]) WITH (connector = 'file', path = 'shops.jsonl');
        CREATE TABLE totals (PRIMARY KEY (who)) WITH (connector = 'sql', url = 'sqlite:///out.db');
        INSERT INTO totals SELECT who, cents, tip, max(rent) AS top FROM 'a.csv' JOIN shops USING (shop) GROUP BY ALL"""
    (tmp_path / "shops.jsonl").touch()
    command = [sys.executable, "-c", f"from rainband.sql import Query; print(Query({script!r}).topology().digest())"]
    first, second = [
        subprocess.check_output(command, cwd=tmp_path, env=os.environ | {"PYTHONHASHSEED": seed}) for seed in "12"
    ]
    assert first == second
