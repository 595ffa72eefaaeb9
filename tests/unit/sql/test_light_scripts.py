"""A backlog is read in larger calls only by a script that gains from it, and that it cannot hold up."""

import json

import pytest

from rainband import LocalCluster
from rainband.sql import Query
from rainband.sql.light_scripts import ROWS_WITH_KEYS, ROWS_WITHOUT_KEYS, choose_call_rows, is_light
from rainband.sql.running.scan import spout as reading

TABLES = """
CREATE TABLE clicks (page TEXT, tags TEXT[], seen TIMESTAMP, WATERMARK FOR seen AS seen)
    WITH (connector = 'file', path = 'clicks.jsonl');
CREATE TABLE pages (page TEXT, title TEXT) WITH (connector = 'file', path = 'pages.jsonl');"""
TO_FILES = "connector = 'file', path = 'out'"
COUNT = "SELECT page, count(*) AS total FROM clicks GROUP BY page"
NEWEST = "SELECT max(seen) AS newest FROM clicks"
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
        (NEWEST, True),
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
@pytest.mark.parametrize(
    ("select", "rows"),
    [
        (NEWEST, ROWS_WITHOUT_KEYS),
        (f"SELECT max(total) AS most FROM ({COUNT})", ROWS_WITHOUT_KEYS),
        (COUNT, ROWS_WITH_KEYS),
        (f"SELECT page FROM ({COUNT}) WHERE total > 1", ROWS_WITH_KEYS),
        (f"SELECT page, sum(total) OVER () AS everything FROM ({COUNT})", ROWS_WITH_KEYS),
        (COUNT_IN.format("TUMBLE(clicks, seen, INTERVAL 1 HOUR)"), ROWS_WITH_KEYS),
        ("SELECT page FROM clicks", 0),
    ],
)
def test_a_larger_call_has_few_rows_if_each_may_change_a_result(select, rows):
    assert choose_call_rows(Query(write_script(select))._script) == rows


@pytest.mark.slow
@pytest.mark.parametrize(
    ("select", "column", "width", "call_mb"),
    [
        (COUNT, "undeclared", 1100, 12),
        (COUNT, "page", 1100, 4),
        (COUNT, "undeclared", 220, 4),
        (NEWEST, "undeclared", 220, 12),
        (NEWEST, "undeclared", 30, 4),
        ("SELECT page FROM clicks", "undeclared", 1100, 4),
    ],
)
def test_a_call_is_larger_only_for_few_and_narrow_rows(tmp_path, monkeypatch, select, column, width, call_mb):
    sizes = []
    read_backlog = reading.TableSource.read_backlog

    def note_size(source, *arguments):
        read_backlog(source, *arguments)
        sizes.append(source.size)

    monkeypatch.setattr(reading.TableSource, "read_backlog", note_size)
    line = json.dumps({"page": "/", "seen": "2026-05-01T10:00:00", column: "x" * width}) + "\n"
    (tmp_path / "clicks.jsonl").write_text(line * (15_000_000 // len(line)))
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(Query(write_script(select)).topology()).wait_drained(60)
    assert call_mb * 1e6 <= max(sizes) < call_mb * 1e6 + reading.BATCH_BYTES
