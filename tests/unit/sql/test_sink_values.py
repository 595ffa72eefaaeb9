"""JSON is embedded without being parsed, and intervals keep their months. The type matrix has the ordinary values."""

import json
from datetime import timedelta
from decimal import Decimal

import pytest

from kit.queries import run, table, topology_of
from rainband import LocalCluster
from rainband.formats import json_value, text_of
from rainband.formats.intervals import parse_interval
from rainband.formats.json.writing import json_lines
from rainband.messaging.codec.values import decode_rows, encode_rows
from rainband.messaging.json_text import JsonText
from rainband.sql.database import connect
from rainband.sql.running.tables import TableMaker


def write_json(folder, query, **how):
    outcome = run(f"CREATE TABLE out WITH (connector = 'file', path = '{folder}/out'); INSERT INTO out {query}", **how)
    assert outcome.dead == []
    return [line for file in folder.glob("out/*.jsonl") for line in file.read_text().splitlines()]


@pytest.mark.parametrize(
    ("text", "embedded"),
    [
        ('{\n  "a": 1.10,\r\n  "b": 1e400\n}', '{"a":1.10,"b":1e400}'),
        ("null", "null"),
        ('[1, {"a": ",]", }, ]', '[1,{"a":",]"}]'),
        ('[NaN, -Infinity, "nan"]', '["nan","-inf","nan"]'),
    ],
)
def test_a_document_is_embedded_in_one_line_of_standard_json(text, embedded):
    assert json_lines({"v": [JsonText(text)]}, None).decode() == f'{{"v":{embedded}}}\n'
    assert text_of({"v": [JsonText(text)]}) == f'{{"v": [{embedded}]}}'
    assert text_of(JsonText(text)) == text


def test_a_library_that_needs_values_gets_them_exactly_or_not_at_all():
    assert json_value([JsonText('{"a": 0.5}')]) == [{"a": 0.5}]
    with pytest.raises(ValueError, match="rounded"):
        json_value(JsonText("0.10000000000000000001"))


@pytest.mark.slow  # only the full suite has pymongo
def test_a_document_is_a_document_in_mongodb():
    bson = pytest.importorskip("bson")
    from rainband.formats.bson_values import bson_value

    long = "0.10000000000000000001"
    assert bson_value(JsonText(f'{{"a": [1, 0.5, {long}]}}')) == {"a": [1, 0.5, bson.Decimal128(Decimal(long))]}


def test_json_text_is_sent_to_another_worker():
    ((text, (item,)),) = decode_rows(encode_rows([(JsonText("1"), [JsonText("2")])]))
    assert [(type(each), each) for each in (text, item)] == [(JsonText, "1"), (JsonText, "2")]


@pytest.mark.parametrize(
    ("text", "parts"),
    [
        ("1 year 2 mons -3 days +00:00:01.5", (14, -3, 1_500_000)),
        ("-1 month -100:00:00", (-1, 0, -360_000_000_000)),
        ("3 days, 0:00:00", (0, 3, 0)),
        ("", None),
        ("3 weeks", None),
    ],
)
def test_intervals_are_parsed(text, parts):
    assert parse_interval(text) == parts


@pytest.mark.slow
def test_rare_nested_types_keep_their_parts(tmp_path):
    query = """SELECT row('{}'::JSON, INTERVAL 1 MONTH) AS pair, MAP {[1]: '2'::JSON} AS by_list,
        MAP {INTERVAL 1 YEAR: [INTERVAL 1 HOUR, NULL]} AS by_term, {'a "b"': INTERVAL 2 MONTHS} AS quoted,
        union_value(term := INTERVAL 3 MONTHS) AS either"""
    assert list(map(json.loads, write_json(tmp_path, query, workers=2))) == [
        {
            "pair": [{}, "1 month"],
            "by_list": {"key": [[1]], "value": [2]},
            "by_term": {"1 year": ["1:00:00", None]},
            "quoted": {'a "b"': "2 months"},
            "either": "3 months",
        }
    ]


def test_a_users_own_sink_gets_the_usual_values_but_no_months(tmp_path):
    terms = [{"term": "30 days"}, {"term": "1 month"}]
    result = run(table(tmp_path, "a", terms, columns="term INTERVAL", delay_s=None) + "SELECT '[1]'::JSON, term FROM a")
    assert [(type(text), term) for text, term in result.rows] == [(str, timedelta(30))]
    assert ["Cast the column term to VARCHAR" in letter.error for letter in result.dead] == [True]


def test_a_users_own_sink_is_warned_that_python_cuts_nanoseconds():
    (warning,) = topology_of("SELECT '2026-03-01'::TIMESTAMP_NS AS t").warnings
    assert "writes t without its nanoseconds" in warning


@pytest.mark.parametrize(
    ("options", "written"),
    [
        ("", ["2026-03-01 10:00:00.500000", "2026-03-01 10:00:00.123456780"]),
        (", times = 'iso'", ["2026-03-01T10:00:00.500000", "2026-03-01T10:00:00.123456780"]),
        (", times = 'ms'", [1772359200500]),
    ],
)
def test_nanoseconds_are_written_or_dead_lettered(tmp_path, options, written):
    ticks = [{"t": "2026-03-01T10:00:00.5"}, {"t": "2026-03-01T10:00:00.12345678"}]
    script = table(tmp_path, "ticks", ticks, columns="t TIMESTAMP_NS", delay_s=None)
    script += f"""CREATE TABLE out WITH (connector = 'file', path = '{tmp_path}/out', format = 'json'{options});
        INSERT INTO out SELECT t, [t] AS nested, '10:00:00.000000001'::TIME_NS AS clock FROM ticks"""
    result = run(script, workers=2)
    rows = [json.loads(line) for file in tmp_path.glob("out/*.jsonl") for line in file.read_text().splitlines()]
    assert rows == [{"t": each, "nested": [each], "clock": "10:00:00.000000001"} for each in written]
    assert ["nanoseconds" in letter.error for letter in result.dead] == [True] * (2 - len(written))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("value", "count"),
    [
        ("day", 3),
        ("day", 300),  # so many rows may travel as a table
        ("{'n': 1, 'days': [[day::TIMESTAMP]]}", 3),
        ("MAP {1: union_value(at_day := day)}", 3),
    ],
)
def test_infinity_that_a_sink_cannot_keep_gets_a_notice(tmp_path, value, count):
    (tmp_path / "in.csv").write_text("id,ends\n0,infinity\n1,never\n" + "2,9999-12-31\n" * count)
    script = f"""CREATE TABLE given (id INT, ends TEXT) WITH (connector = 'file', path = '{tmp_path}/in.csv');
        CREATE TABLE out WITH (connector = 'file', path = '{tmp_path}/out');
        INSERT INTO out SELECT {value} AS until, DATE '9999-12-31' AS last_day
        FROM (SELECT ends::DATE AS day FROM given)"""
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(topology_of(script))
        running.wait_until(lambda statistics: statistics.drained, 30)
        notices = [each.error for each in running.errors() if "year 9999" in each.error]
        assert [letter.values["ends"] for letter in running.dead_letters().letters] == ["never"]
    assert ["infinity in the column until" in notice for notice in notices] == [True]
    rows = [json.loads(line) for file in tmp_path.glob("out/*.jsonl") for line in file.read_text().splitlines()]
    assert [list(row) for row in rows] == [["until", "last_day"]] * (count + 1)


def test_a_duration_of_mariadb_that_is_no_time_of_day_is_a_dead_letter():
    _, problems = TableMaker(connect(), {"opens": "TIME"}).table([[timedelta(hours=9)], [timedelta(hours=25)]])
    assert ["Declare the column as INTERVAL" in problem for problem in problems.values()] == [True]
    assert list(problems) == [1]
