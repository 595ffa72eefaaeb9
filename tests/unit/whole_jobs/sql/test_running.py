"""Late rows, bad rows, silence and deploys."""

import sqlite3
from collections import Counter
from contextlib import closing
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from kit.queries import append, cluster_to_kill_in, moment, outcome, run, table, topology_of, written
from rainband import RainbandError

COUNTS = "SELECT window_start, count(*) FROM TUMBLE(a, t, INTERVAL 10 SECOND) GROUP BY ALL"


def at(*seconds, k="a"):
    return [{"id": second, "k": k, "v": 1, "tags": ["x", "y"], "t": moment(second)} for second in seconds]


@pytest.fixture
def cluster():
    with cluster_to_kill_in() as cluster:
        yield cluster


@pytest.mark.parametrize("batch_rows", [1, 100])
@pytest.mark.parametrize(
    ("query", "rows", "late"),
    [
        (
            "SELECT min(id), count(*) FROM TUMBLE(a, t, '10 s'), UNNEST(tags) GROUP BY window_end",
            [(1, 4), (12, 4), (30, 2)],
            [3, 14],
        ),
        (
            "SELECT sum(id) FROM HOP(a, t, '10 s', '20 s') GROUP BY window_end",
            [(3,), (30,), (30,), (31,), (39,)],
            [3, 14],  # each has missed one of its two windows
        ),
        (
            "SELECT list(id ORDER BY id) FROM SESSION(a, t, '5 s') GROUP BY k, window_start",
            [([1],), ([12, 13],), ([30],)],
            [2, 3, 14],
        ),
        ("SELECT a.id FROM a JOIN a b USING (k, t)", [(1,), (12,), (13,), (30,)], [2, 3, 14]),
        ("SELECT sum(id) FROM TUMBLE(a, t, '10 s') GROUP BY second(window_end)", [(3,), (25,), (30,)], [3, 14]),
        ("SELECT sum(COLUMNS('^id')) FROM TUMBLE(a, t, '10 s') GROUP BY window_end", [(3,), (25,), (30,)], [3, 14]),
    ],
    ids=["tumble", "hop", "session", "join", "part of a bound", "at the end"],
)
def test_lateness_does_not_depend_on_batches(tmp_path, batch_rows, query, rows, late):
    result = run(table(tmp_path, "a", at(1, 12, 2, 13, 3, 30, 14), batch_rows=batch_rows) + query)
    assert sorted(result.rows) == rows
    assert sorted([row["id"] for row in result.late]) == late


@pytest.mark.parametrize("delay_s", [None, 10])
def test_sessions_are_per_group_and_a_row_can_join_two(tmp_path, delay_s):
    rows = [*at(0, 8), *at(6, k=None), *at(4, 13, 60)]
    query = "SELECT k, window_start, window_end, count(*) FROM SESSION(a, t, INTERVAL 5 SECOND) GROUP BY ALL ORDER BY 2"
    sessions = [("a", 0, 13, 3), (None, 6, 11, 1), ("a", 13, 18, 1), ("a", 60, 65, 1)]
    result = run(table(tmp_path, "a", rows, delay_s=delay_s, batch_rows=2) + query)
    assert result.rows == [(k, moment(start), moment(end), count) for k, start, end, count in sessions]


def test_a_row_without_a_time_is_in_no_session_and_without_groups_there_is_one(tmp_path):
    rows = [*at(1), {"id": 2}, *at(3, k="b")]
    result = run(table(tmp_path, "a", rows) + "SELECT id, window_end FROM SESSION(a, t, '5 s')")
    assert sorted(result.rows) == [(1, moment(8)), (3, moment(8))]
    assert [letter.values["id"] for letter in result.dead] == [2]


@pytest.mark.parametrize(
    "use", ["SEMI JOIN d ON a.id = d.k", "WHERE id IN (SELECT k::INT FROM d)", "JOIN e USING (id)"]
)
def test_a_bad_row_of_a_static_table_is_one_dead_letter(tmp_path, use):
    with closing(sqlite3.connect(tmp_path / "e.db")) as database:
        database.executescript("CREATE TABLE e (id); INSERT INTO e VALUES (1), ('two'), (3)")
    script = f"CREATE TABLE e (id BIGINT) WITH (connector = 'sqlite', url = 'sqlite:///{tmp_path}/e.db');"
    script += table(tmp_path, "d", [{"k": "1"}, {"k": "two"}, {"k": "3"}], delay_s=None)
    result = run(script + table(tmp_path, "a", at(1, 2, 3)) + f"SELECT a.id FROM a {use}", parallelism=2)
    assert sorted(result.rows) == [(1,), (3,)]
    assert ["two" in letter.values.values() for letter in result.dead] == [True]


def test_the_condition_of_a_static_join_changes_no_spout(tmp_path):
    script = table(tmp_path, "a", []) + table(tmp_path, "d", [], delay_s=None) + "SELECT a.id FROM a JOIN d ON a.id = "
    risky, plain = [set(topology_of(script + key).components) for key in ("d.k", "d.id")]
    assert risky - plain == {"result-static"}


def test_guessed_columns_keep_all_values(tmp_path):
    append(path := tmp_path / "trades.jsonl", [{"t": 1, "T": 2**63}])
    assert run(f"SET TimeZone = 'UTC'; FROM '{path}'").rows == [(1, 2**63)]
    assert run(f"DESCRIBE '{path}'").rows == [("t", "BIGINT"), ("T_1", "HUGEINT")]


def test_windows_close_with_the_watermark_and_in_a_silence(tmp_path, cluster):
    running = cluster.submit(topology_of(table(tmp_path, "a", at(1, 2, 13), follow=True, idle_s=5) + COUNTS))
    cluster.advance(3)
    assert written() == [(moment(0), 2)]
    cluster.advance(40)
    append(tmp_path / "a.jsonl", at(14, 15, 21, 33))
    cluster.advance(4)
    assert written() == [(moment(0), 2), (moment(10), 1), (moment(20), 1)]
    assert [(row["id"], row["k"]) for row in outcome(running).late] == [(14, "a"), (15, "a")]


def test_each_bad_row_is_one_dead_letter_and_rows_are_counted(tmp_path):
    rows = [{"id": number, "k": "x" if number % 10 == 9 else "2", "t": moment(0)} for number in range(3000)]
    rows += [{"id": "one", "t": moment(0)}, {"id": 2**70, "t": moment(0)}, {"id": 1, "k": "2"}]
    result = run(table(tmp_path, "a", rows) + "SELECT sum(k::INT) FROM TUMBLE(a, t, '1 s') GROUP BY window_end")
    assert result.rows == [(5400,)]
    assert len(result.dead) == result.statistics.dead_letters == 303
    assert any("a.jsonl line 3001" in letter.origin for letter in result.dead)
    assert any("Could not convert string 'x'" in letter.error and letter.values["id"] == 9 for letter in result.dead)
    assert result.statistics.components["result-group-input"].executed == 3001


def test_a_pair_whose_condition_fails_takes_no_other_along(tmp_path):
    query = """SELECT x.id, y.id FROM a x LEFT JOIN a y ON x.k = y.k
        AND y.t BETWEEN x.t + INTERVAL 1 SECOND AND x.t + INTERVAL 9 SECOND AND 9 // (y.id - x.id - 1) > 0"""
    result = run(table(tmp_path, "a", at(1, 2, 4)) + query)
    assert sorted(result.rows) == [(1, 4), (2, 4), (4, None)]
    assert [(letter.values["id"], letter.values["id_1"]) for letter in result.dead] == [(1, 2)]


def test_a_corrected_function_gets_the_dead_letters(tmp_path, cluster):
    def version(least):
        def share(number: int) -> int:
            return 6 // max(number, least)

        return topology_of(script, functions=[share])

    script = table(tmp_path, "a", [{"id": 2}, {"id": 0}, {"k": "no id"}], follow=True) + "SELECT share(id) FROM a"
    running = cluster.submit(version(0))
    cluster.advance(3)
    assert written() == [(3,), (None,)]
    assert ["ZeroDivisionError" in letter.error for letter in outcome(running).dead] == [True]
    cluster.submit(version(1), replace=True).replay_dead_letters()
    cluster.advance(3)
    assert written() == [(3,), (None,), (6,)]


def test_state_survives_a_kill_other_tasks_and_a_compatible_query(tmp_path, cluster):
    source = table(tmp_path, "a", [*at(1, 2), *at(3, k="b")], follow=True)
    cluster.submit(topology_of(source + "SELECT k, count(*), sum(id) FROM TUMBLE(a, t, '10 s') GROUP BY k, window_end"))
    cluster.advance(3)
    cluster.kill_worker()
    cluster.advance(2)
    changed = (
        source + "SELECT sum(x.id) * 2, count(*), k FROM TUMBLE(a, t, '10 s') x WHERE id <> 5 GROUP BY window_end, k"
    )
    for old, new in [("10 s", "20 s"), ("sum(", "max("), ("end, k", "end, k, v")]:
        with pytest.raises(RainbandError, match="--drop-state result-group"):
            cluster.submit(topology_of(changed.replace(old, new)), replace=True)
    cluster.submit(topology_of(changed, parallelism=3, workers=2), replace=True)
    append(tmp_path / "a.jsonl", at(4, 5, 13))
    cluster.advance(4)
    assert sorted(written()) == [(6, 1, "b"), (14, 3, "a")]


def test_running_totals_joined_with_a_table_of_a_database(tmp_path, cluster):
    where = f"WITH (connector = 'sqlite', url = 'sqlite:///{tmp_path}/shop.db')"
    script = f"""{table(tmp_path, "a", [*at(1, 2), *at(3, k="b")], delay_s=None, follow=True)}
        CREATE TABLE names (k TEXT, name TEXT) {where};
        CREATE TABLE totals (name TEXT PRIMARY KEY, n BIGINT, mean DOUBLE, most INT) {where};
        INSERT INTO totals SELECT name, count(*), avg(id), max(id) FROM a JOIN names USING (k) GROUP BY name"""
    with closing(sqlite3.connect(tmp_path / "shop.db")) as database:
        database.executescript("CREATE TABLE names (k, name); INSERT INTO names VALUES ('a', 'ale'), ('b', 'bun')")
        cluster.submit(topology_of(script, parallelism=2))
        cluster.advance(3)
        cluster.kill_worker()
        append(tmp_path / "a.jsonl", at(9))
        cluster.advance(5)
        assert sorted(database.execute("SELECT * FROM totals")) == [("ale", 3, 4.0, 9), ("bun", 1, 3.0, 3)]


def test_letters_of_the_source_and_of_a_result_are_replayed(tmp_path, cluster):
    source = table(tmp_path, "a", [*at(1, 13), {**at(14)[0], "v": 1.5}], follow=True)
    query = "SELECT 6 // (count(*) - 1) AS n FROM TUMBLE(a, t, '10 s') GROUP BY window_end"
    cluster.submit(topology_of(source + query))
    cluster.advance(3)
    corrected = topology_of(source.replace("v BIGINT", "v DOUBLE") + query.replace(" - 1", ""))
    assert cluster.submit(corrected, replace=True).replay_dead_letters().replayed == 2
    cluster.advance(2)
    append(tmp_path / "a.jsonl", at(30))
    cluster.advance(4)
    assert written() == [(6,), (3,)]


def test_partitions_that_are_decoded_together_keep_their_own_watermarks(tmp_path, cluster):
    script = table(tmp_path, "a", at(50), follow=True).replace("a.jsonl", "*.jsonl")
    append(tmp_path / "b.jsonl", at(1))
    running = cluster.submit(topology_of(script + COUNTS))
    for ahead, behind in [(at(51, 4, 52), at(2)), ([*at(53), {"id": "x"}], at(3, 20))]:
        cluster.advance(3)
        append(tmp_path / "a.jsonl", ahead)
        append(tmp_path / "b.jsonl", behind)
    cluster.advance(4)
    result = outcome(running)
    assert (result.rows, [row["id"] for row in result.late], len(result.dead)) == ([(moment(0), 3)], [4], 1)


def test_a_table_that_is_far_ahead_waits_for_the_other(tmp_path, cluster):
    rows = [{"t": moment(100 + number // 1000)} for number in range(100_000)]
    script = table(tmp_path, "a", rows, follow=True, batch_rows=10_000) + table(tmp_path, "b", at(1), follow=True)
    running = cluster.submit(topology_of(script + COUNTS.replace("(a,", "((FROM a UNION ALL FROM b),")))
    cluster.advance(5)
    assert 50_000 < running.statistics().components["a"].emitted < 100_000
    append(tmp_path / "b.jsonl", at(500))
    cluster.advance(5)
    assert running.statistics().components["a"].emitted == 100_000


@pytest.mark.parametrize(
    ("zone", "day"),
    [("Europe/Berlin", "2024-03-30"), ("America/New_York", "2024-11-02"), ("Asia/Kolkata", "2024-01-01")],
)
def test_a_local_day_closes_at_its_midnight_however_long_it_is(tmp_path, cluster, zone, day):
    first = datetime.fromisoformat(day).replace(tzinfo=ZoneInfo(zone))
    times = [first.astimezone(UTC) + timedelta(hours=hour) for hour in range(80)]
    times = [time for time in times if time <= first + timedelta(days=3)]
    source = table(tmp_path, "a", [{"t": time} for time in times], delay_s=0, follow=True)
    days = f"(window_start AT TIME ZONE '{zone}')::DATE"
    cluster.submit(topology_of(source + f"SELECT {days}, count(*) FROM TUMBLE(a, t, '1 day', '{zone}') GROUP BY 1"))
    cluster.advance(3)
    assert written() == list(Counter([time.astimezone(first.tzinfo).date() for time in times[:-1]]).items())


def test_local_weeks_may_hop_and_begin_on_monday(tmp_path):
    script = table(tmp_path, "a", [{"t": "2024-03-31 22:30:00+00"}])
    query = "SELECT window_start FROM HOP(a, t, '7 days', '14 days', '4 days', 'Europe/Berlin') GROUP BY window_start"
    assert run(script + query).rows == [
        (datetime(2024, 3, 24, 23, tzinfo=UTC),),
        (datetime(2024, 3, 31, 22, tzinfo=UTC),),
    ]


def test_local_times_that_are_taken_for_utc_are_named_with_the_fix(tmp_path, cluster):
    in_tokyo = datetime.now(UTC).replace(tzinfo=None) + timedelta(hours=9)
    rows = [{"clock": in_tokyo - timedelta(seconds=seconds)} for seconds in (60, 0)]
    script = table(tmp_path, "a", rows, columns="clock TIMESTAMP, t AS clock", follow=True) + COUNTS
    running = cluster.submit(topology_of(script))
    cluster.advance(3)
    (error,) = running.errors()
    assert "9.0 hours ahead" in str(error)
    assert "AT TIME ZONE" in str(error)
    running.kill()
    cluster.advance(3)
    cluster.submit(topology_of(script.replace("AS clock", "AS clock AT TIME ZONE 'Asia/Tokyo'")))
    cluster.advance(3)
    assert [count for _, count in written()] == [1]
