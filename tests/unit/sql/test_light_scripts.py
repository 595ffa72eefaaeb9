"""A backlog is read in larger calls only by a script that gains from it, and that it cannot hold up."""

import json

import pytest

from rainband import LocalCluster
from rainband.sql import Query
from rainband.sql.light_scripts import is_light
from rainband.sql.running import reading

TABLES = """
CREATE TABLE clicks (page TEXT, tags TEXT[], seen TIMESTAMP, WATERMARK FOR seen AS seen)
    WITH (connector = 'file', path = 'clicks.jsonl');
CREATE TABLE pages (page TEXT, title TEXT) WITH (connector = 'file', path = 'pages.jsonl');"""
TO_FILES = "connector = 'file', path = 'out'"
COUNT = "SELECT page, count(*) AS total FROM clicks GROUP BY page"
COUNT_IN = "SELECT window_end, count(*) AS total FROM {} GROUP BY ALL"


@pytest.fixture(autouse=True)
def _inputs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in "clicks.jsonl", "pages.jsonl":
        (tmp_path / name).touch()


def shout(text: str) -> str:
    return text.upper()


def write_script(select, sink=TO_FILES):
    return f"{TABLES} CREATE TABLE results WITH ({sink}); INSERT INTO results {select}"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("select", "expected"),
    [
        (COUNT, True),
        ("SELECT max(seen) AS newest FROM clicks", True),
        (COUNT_IN.format("TUMBLE(clicks, seen, INTERVAL 1 HOUR)"), True),
        (COUNT_IN.format("HOP(clicks, seen, INTERVAL 1 MINUTE, INTERVAL 1 HOUR)"), False),
        ("SELECT page FROM HOP(clicks, seen, INTERVAL 1 MINUTE, INTERVAL 1 HOUR)", False),
        ("SELECT page FROM clicks", False),
        ("SELECT list(page) AS pages FROM TUMBLE(clicks, seen, INTERVAL 1 HOUR) GROUP BY window_end", False),
        ("SELECT string_agg(page, ',') AS pages FROM TUMBLE(clicks, seen, INTERVAL 1 HOUR) GROUP BY window_end", False),
        ("SELECT max(tag) AS tag FROM (SELECT unnest(tags) AS tag FROM clicks)", False),
        ("SELECT max(tag) AS tag FROM clicks, unnest(tags) AS items(tag)", False),
        ("SELECT max(title) AS title FROM clicks JOIN pages USING (page)", False),
        ("SELECT max(page) AS page FROM (FROM clicks UNION ALL FROM clicks)", False),
    ],
)
def test_a_light_query_aggregates_rows_and_multiplies_none(select, expected):
    assert is_light(Query(write_script(select))._script) == expected


@pytest.mark.slow
def test_a_function_a_server_or_a_bolt_may_be_slow():
    assert is_light(Query(write_script(COUNT, "connector = 'sqlite', url = 'sqlite:///out.db'"))._script)
    assert not is_light(Query(write_script(COUNT, "connector = 'http', url = 'http://127.0.0.1:1'"))._script)
    assert not is_light(Query(write_script(COUNT.replace("*", "shout(page)")), functions=[shout])._script)
    assert not is_light(Query(TABLES + COUNT)._script)


@pytest.mark.slow
@pytest.mark.parametrize(("column", "calls"), [("page", 3), ("undeclared", 1)])
def test_a_backlog_with_wide_columns_is_read_in_the_usual_calls(tmp_path, monkeypatch, column, calls):
    sizes = []
    read_backlog = reading.TableSource.read_backlog

    def note_size(source, *arguments):
        read_backlog(source, *arguments)
        sizes.append(source.size)

    monkeypatch.setattr(reading.TableSource, "read_backlog", note_size)
    line = json.dumps({"page": "/", "seen": "2026-05-01T10:00:00", column: "x" * 1000})
    (tmp_path / "clicks.jsonl").write_text(f"{line}\n" * 10_000)
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(Query(write_script(COUNT)).topology()).wait_drained(60)
    assert len([size for size in sizes if size > reading.BATCH_BYTES // 2]) == calls


@pytest.mark.slow
def test_only_a_light_script_reads_with_the_larger_limit(monkeypatch):
    limits = set()
    read_backlog = reading.TableSource.read_backlog

    def note_limit(source, read_batch, size_max):
        limits.add(size_max)
        read_backlog(source, read_batch, size_max)

    monkeypatch.setattr(reading.TableSource, "read_backlog", note_limit)
    for select, expected in (COUNT, reading.LIGHT_CALL_BYTES), ("SELECT page FROM clicks", reading.CALL_BYTES):
        limits.clear()
        with LocalCluster(virtual_clock=True) as cluster:
            cluster.submit(Query(write_script(select)).topology()).wait_drained(60)
        assert limits == {expected}
