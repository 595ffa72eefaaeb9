"""A few wrong dates do not make the other rows of a backlog late, and a source that has caught up does not wait."""

import json

import pytest

from rainband import LocalCluster, Tumbling, complete_topology
from rainband.sources import FileSpout
from rainband.sql import Query
from rainband.streams import StreamBuilder, run_stream

YEAR_S = 365 * 86_400
SMALL_BATCHES = {"topology.max.spout.pending": 200}


def write_sales(path, seconds, wrong=()):
    times = [second + YEAR_S if second in wrong else second for second in seconds]
    with path.open("a") as file:
        file.writelines(json.dumps({"sold": time}) + "\n" for time in times)


def count_minutes(path, **options):
    sales = StreamBuilder("sales", SMALL_BATCHES).source(FileSpout(path, event_time="sold", **options))
    return sales.window(Tumbling(60), lateness_s=0).count(name="minutes")


def test_wrong_dates_in_a_row_and_at_the_end_of_batches_cost_no_other_row(tmp_path):
    wrong = {*range(300, 305), *range(99, 1500, 100)}
    write_sales(tmp_path / "sales.jsonl", range(2000), wrong)
    assert sum(minute.value for minute in run_stream(count_minutes(tmp_path / "sales.jsonl"))) == 2000


def test_a_wrong_first_row_does_not_put_off_its_file(tmp_path):
    for number in range(3):
        write_sales(tmp_path / f"{number}.jsonl", range(600 * number, 600 * (number + 1)), wrong={600})
    assert sum(minute.value for minute in run_stream(count_minutes(tmp_path / "*.jsonl"))) == 1800


def test_the_last_row_of_a_backlog_and_each_live_row_close_their_windows_at_once(tmp_path):
    path = tmp_path / "sales.jsonl"
    write_sales(path, range(601), wrong={5})
    minutes = count_minutes(path, follow=True)
    minutes.print(name="out")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(minutes.builder.create_topology())
        cluster.advance(4)
        assert running.statistics().components["out"].executed == 10
        write_sales(path, [660])
        cluster.advance(4)
        assert running.statistics().components["out"].executed == 11


@pytest.mark.slow
def test_sql_keeps_the_other_rows_and_still_finds_a_late_one(tmp_path):
    wrong = {*range(300, 305), *range(498, 1500, 500), *range(499, 1500, 500)}
    write_sales(tmp_path / "sales.jsonl", [*range(1000), 5, *range(1000, 1990)], wrong)
    script = f"""
        CREATE TABLE sales (sold TIMESTAMPTZ, WATERMARK FOR sold AS sold)
        WITH (connector = 'file', path = '{tmp_path}/sales.jsonl', batch_rows = 500);
        SELECT count(*) AS n FROM TUMBLE(sales, sold, INTERVAL 1 MINUTE) GROUP BY window_start
    """
    completed = complete_topology(Query(script).topology(), raise_errors=False)
    assert sum(count for (count,) in completed.executed("result")) == 1990


@pytest.mark.parametrize(("wrong", "batch_rows"), [(2, 50_000), (197, 99), (50, 30)])
def test_sql_outvotes_a_wrong_date_in_a_small_batch(tmp_path, wrong, batch_rows):
    write_sales(tmp_path / "sales.jsonl", range(400), {wrong})
    script = f"""
        CREATE TABLE sales (sold TIMESTAMPTZ, WATERMARK FOR sold AS sold)
        WITH (connector = 'file', path = '{tmp_path}/sales.jsonl', batch_rows = {batch_rows});
        SELECT count(*) AS n FROM TUMBLE(sales, sold, INTERVAL 1 MINUTE) GROUP BY window_start
    """
    completed = complete_topology(Query(script).topology(), burst=500, raise_errors=False)
    assert sum(count for (count,) in completed.executed("result")) == 400
