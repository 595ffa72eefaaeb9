"""Equal keys are one group, a rounded number is reported, and an interval may have months."""

from datetime import timedelta

import pytest

from kit.changes import into_sqlite, stored
from kit.queries import append, cluster_to_kill_in, moment, run, table, topology_of, written
from rainband import LocalCluster
from rainband.sql.running.operators import sessions, totals

PLACES = "k TEXT, x DOUBLE, y FLOAT, t TIMESTAMPTZ"


@pytest.fixture
def cluster():
    with cluster_to_kill_in() as cluster:
        yield cluster


def as_in_0_3_0(patch):
    for module in (totals, sessions):
        patch.setattr(module, "has_float_key", lambda side: False)


@pytest.mark.parametrize("is_upgraded", [False, True])
def test_both_zeros_have_one_running_total(tmp_path, cluster, monkeypatch, is_upgraded):
    script = table(tmp_path, "a", [], columns=PLACES, delay_s=None, follow=True)
    script += into_sqlite(tmp_path, "k TEXT, x DOUBLE, y FLOAT, n BIGINT, PRIMARY KEY (k, x, y)")
    script += "SELECT k, round(x), round(y), count(*) FROM a GROUP BY ALL"
    for is_first, signs in ((True, [(-1, 1)]), (True, [(1, 1)]), (False, [(1, -1), (-1, -1), (1, 1)])):
        with monkeypatch.context() as patch:
            if is_upgraded and is_first:
                as_in_0_3_0(patch)
            cluster.submit(topology_of(script), replace=True)
            append(tmp_path / "a.jsonl", [{"k": k, "x": x / 9, "y": y / 9} for x, y in signs for k in ("0.0", "-0.0")])
            cluster.advance(3)
    assert sorted(stored(tmp_path)) == [("-0.0", 0, 0, 5), ("0.0", 0, 0, 5)]


def test_a_zero_keeps_the_sign_with_which_it_was_first_written(tmp_path):
    script = table(tmp_path, "a", [], columns=PLACES, delay_s=None, follow=True)
    script += "CREATE TABLE out (x DOUBLE PRIMARY KEY, n BIGINT) WITH (connector = 'print');"
    topology = topology_of(script + "INSERT INTO out SELECT round(x), count(*) FROM a GROUP BY 1")
    with LocalCluster(virtual_clock=True, record=True) as recording:
        running = recording.submit(topology)
        for x in (-0.2, 0.2):
            append(tmp_path / "a.jsonl", [{"x": x}])
            recording.advance(3)
        assert repr(running.emitted("out-rows")) == "[(-0.0, 1), (-0.0, 2)]"


@pytest.mark.parametrize("is_upgraded", [False, True])
def test_both_zeros_have_one_session(tmp_path, cluster, monkeypatch, is_upgraded):
    script = table(tmp_path, "a", [], columns=PLACES, follow=True)
    script += "SELECT count(*) FROM SESSION(a, t, INTERVAL 10 SECOND) GROUP BY round(x), window_end"
    for is_first, rows in ((True, [(-0.2, 0), (0.2, 8)]), (False, [(-0.2, 16), (5, 100)])):
        with monkeypatch.context() as patch:
            if is_upgraded and is_first:
                as_in_0_3_0(patch)
            cluster.submit(topology_of(script), replace=True)
            append(tmp_path / "a.jsonl", [{"x": x, "t": moment(seconds)} for x, seconds in rows])
            cluster.advance(3)
    assert written() == [(3,)]


def test_an_interval_may_have_months(tmp_path):
    spans = ["1 year 2 mons", "-1 mons +2 days 03:00:00", "PT90M", 60, None, "soon"]
    script = table(tmp_path, "a", [{"span": span} for span in spans], columns="span INTERVAL", delay_s=None)
    result = run(script + "SELECT (TIMESTAMP '2024-03-31' + span)::TEXT, if(month(span) = 0, span, NULL) FROM a")
    ends = ["2025-05-31 00:00:00", "2024-03-02 03:00:00", "2024-03-31 01:30:00", "2024-03-31 00:01:00", None]
    assert ([row[0] for row in result.rows], result.rows[2][1]) == (ends, timedelta(minutes=90))
    assert ["1 month 2 days" in letter.error for letter in result.dead] == [True]
