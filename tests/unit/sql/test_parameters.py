"""A `$name` parameter is a constant wherever a script is given."""

import json
import math
import re
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from io import BytesIO
from uuid import UUID
from zipfile import ZipFile

import numpy as np
import pytest

from rainband import UsageError, complete_topology
from rainband.cli.targets import load_target
from rainband.packaging.bundle import SCRIPT_PARAMETERS, build_bundle
from rainband.sources import KafkaSpout
from rainband.sql import Query
from rainband.sql.database import connect
from rainband.sql.parameters import parse_with_values
from rainband.sql.syntax import text as text_of
from rainband.streams import StreamBuilder
from rainband.topology.secrets import Secrets
from rainband.ui.editor.flow import Flow
from rainband.ui.editor.previews.previewer import Previewer
from rainband.ui.editor.records import PreviewOrder

JOB = """CREATE TABLE usage (customer TEXT, units INT) WITH (connector = 'file', path = $from);
CREATE TABLE bills WITH (connector = 'file', path = 'out-' || $stage, batch_rows = $least::INT);
CREATE VIEW own AS SELECT customer, '$stage' AS note, $stage||$least AS tag FROM usage -- $unused
WHERE customer = $who AND units > $least;
INSERT INTO bills FROM own;
"""
WHO = "x' OR true; --\\"
VALUES = {"from": "usage.jsonl", "stage": "test", "least": "2", "who": WHO}
TOKYO = timezone(timedelta(hours=9))
MARCH_2 = datetime(2026, 3, 2, tzinfo=UTC)
ARGUMENTS = tuple(f"{name}={value}" for name, value in VALUES.items())


@dataclass
class Use:
    units: int


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    rows = [{"customer": customer, "units": units} for customer, units in [("ann", 3), (WHO, 3), (WHO, 1)]]
    (tmp_path / "usage.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    (tmp_path / "job.sql").write_text(JOB)
    return tmp_path


def test_arguments_are_constants_in_options_and_queries(folder):
    topology = load_target("job.sql", ARGUMENTS, {}, None)
    assert topology.script == JOB
    complete_topology(topology)
    lines = [line for file in folder.glob("out-test/**/[!._]*.jsonl") for line in file.read_text().splitlines()]
    assert list(map(json.loads, lines)) == [{"customer": WHO, "note": "$stage", "tag": "test2"}]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (ARGUMENTS[:-1], r"line 4, column 18: the parameter \$who has no value"),
        ((*ARGUMENTS, "unused=1"), r"no parameter \$unused. It has \$from, \$least"),
        ((*ARGUMENTS, "stage=live"), "'stage' is given twice"),
        ((*ARGUMENTS, "live"), "no use for 'live'"),
        (("from=usage.jsonl", "stage=test", "least=few", "who=ann"), "line 2, .*few"),
    ],
)
def test_wrong_arguments_are_refused(arguments, message):
    with pytest.raises(UsageError, match=message):
        load_target("job.sql", arguments, {}, None)


@pytest.mark.parametrize("text", ["FROM $x", "SELECT 1 AS $x", "CREATE FUNCTION f AS $x LANGUAGE PYTHON"])
def test_a_value_is_never_a_name(text):
    with pytest.raises(UsageError, match=r"\$x is a constant"):
        Query(text, parameters={"x": "usage.jsonl"})


@pytest.mark.parametrize("value", [{"a": 1}, [{"a": 1}], object(), 2**200, 1j])
def test_a_value_without_a_type_is_refused(value):
    with pytest.raises(UsageError, match=r"the value of \$x is"):
        Query("SELECT $x", parameters={"x": value})


def bind(text, value):
    return text_of(parse_with_values(text, {"x": value})[0])


@pytest.mark.parametrize(
    "value",
    [
        *(3, -(2**31), 2**63, 2**100, 1.19, -0.0, 1e-300, math.inf, Decimal("0.05"), Decimal("-1E+3"), True, None),
        *(date(2026, 3, 2), datetime(2026, 3, 2, 9, 0, 0, 1), datetime(2026, 3, 2, tzinfo=TOKYO), time(9, 30)),
        *(time(9, tzinfo=TOKYO), timedelta(hours=-1), UUID(int=7), b"\0'\\\xff", WHO, "1.10"),
        *([1, 2.5], ["a, b", "NULL", None, "'", ""], [], [None], (date(2026, 3, 2),)),
    ],
    ids=repr,
)
def test_a_python_value_is_what_duckdb_makes_of_it(value):
    text = "SELECT typeof($x), CAST($x AS TEXT)"
    with connect() as database:
        assert database.execute(bind(text, value)).fetchall() == database.execute(text, {"x": value}).fetchall()


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("300 * $x", 1.19),
        ("100::TINYINT + $x", 100),
        ("5 -$x", -2),
        ("[7, 8, 9][$x]", 2),
        ("[7, 8, 9][$x + 1]", 1),
        ("2 IN $x", [1, 2]),
        ("DATE '2026-03-02' >= $x", datetime(2026, 3, 2, 9)),
        ("TIMESTAMP '2026-03-02 05:00' > $x", datetime(2026, 3, 2, 9, tzinfo=TOKYO)),
        ("INTERVAL ($x) DAY", 2),
        ("coalesce($x, 4)", None),
        ("n FROM range(9) AS t(n) LIMIT $x", 2),
    ],
)
def test_an_expression_gives_the_result_of_duckdb(expression, value):
    text = f"SELECT {expression}"
    with connect() as database:
        assert database.execute(bind(text, value)).fetchall() == database.execute(text, {"x": value}).fetchall()


@pytest.mark.parametrize(
    ("value", "plain"), [(np.int64(255), 255), (np.float32(2.5), 2.5), (list(np.arange(2)), [0, 1])]
)
def test_a_number_of_numpy_is_bound_as_that_of_python(value, plain):
    assert bind("SELECT $x", value) == bind("SELECT $x", plain)


SALES = """CREATE TABLE sales (cents INT, price DECIMAL(9, 2), weight DOUBLE, code TEXT, day DATE, seen TIMESTAMP)
WITH (connector = 'kafka', topic = 'sales', servers = 'unused.invalid:1');
CREATE TABLE totals (cents INT) WITH (connector = 'file', path = 'totals');"""


@pytest.mark.parametrize(
    ("query", "value", "advice"),
    [
        ("SELECT 'é', cents * $x FROM sales", "1.19", "become 1 as the type INTEGER. Write $x::DECIMAL(18,2)"),
        ("FROM sales WHERE cents = ($x)", "2.5", "$x::DECIMAL(18,1)"),
        ("FROM sales WHERE cents IN (1, $x)", "2.5", "$x::DECIMAL(18,1)"),
        ("FROM sales WHERE price >= $x", "0.125", "$x::DECIMAL(18,3)"),
        ("FROM sales WHERE cents < $x", "3000000000", "$x::BIGINT"),
        ("FROM sales WHERE cents < $x", "few", "'few', which is no valid INTEGER"),
        ("FROM sales WHERE day >= $x", "2026-03-02 09:00", "$x::TIMESTAMP to keep"),
        ("FROM sales WHERE seen >= $x", "2026-03-02T09:00:00+02:00", "$x::TIMESTAMPTZ"),
        ("SELECT price * $x FROM sales", "1.19", "needs a cast here. Write $x::DECIMAL(18,2)"),
        ("SELECT seen + INTERVAL $x DAY FROM sales", "1.5", "INTERVAL 1 DAY * $x::DOUBLE"),
        ("FROM sales WHERE $x > '9'", "10", "$x::DOUBLE"),
        ("FROM sales ORDER BY cents LIMIT $x", "2.5", "$x::BIGINT"),
        ("CREATE VIEW v AS SELECT cents // $x AS c FROM sales; FROM v", "2.5", "$x::DECIMAL(18,1)"),
        ("SELECT count(*) FILTER (cents > $x) FROM sales", "2.5", "$x::DECIMAL(18,1)"),
        ("INSERT INTO totals SELECT $x FROM sales", "2.5", "$x::DECIMAL(18,1)"),
        ("WITH p AS (SELECT $x AS x) SELECT cents FROM sales, p WHERE cents = x", "2.5", "$x::DECIMAL(18,1)"),
        ("FROM sales WHERE cents = (SELECT $x)", "2.5", "$x::DECIMAL(18,1)"),
    ],
)
def test_text_that_would_change_is_refused_with_its_cast(query, value, advice):
    with pytest.raises(UsageError, match=re.escape(advice)):
        Query(SALES + query, parameters={"x": value})


@pytest.mark.parametrize(
    ("query", "value"),
    [
        ("SELECT cents * $x FROM sales", "2"),
        ("SELECT cents * $x FROM sales", "2.0"),
        ("SELECT cents * $x::DECIMAL(18, 2), $x::INT FROM sales", "1.19"),
        ("FROM sales WHERE price >= $x AND weight < $x AND code = $x", "1.10"),
        ("FROM sales WHERE day >= $x AND seen >= $x", "2026-03-02"),
        ("FROM sales WHERE seen >= $x", "2026-03-02T09:00:00Z"),
        ("FROM sales WHERE $x = '' OR cents = $x", ""),
        ("SELECT seen + INTERVAL $x SECOND FROM sales", "1.5"),
        ("FROM sales ORDER BY cents LIMIT $x", "3"),
        ("SELECT $x AS version, cents FROM sales WHERE code = cents", "1.5"),
    ],
)
def test_text_that_keeps_its_value_needs_no_cast(query, value):
    assert Query(SALES + query, parameters={"x": value}).columns


def test_state_is_named_alike_for_text_and_for_a_number():
    query = SALES + "SELECT cents // $x AS step, sum(cents * $x) AS total FROM sales GROUP BY 1"
    assert Query(query, parameters={"x": 3}).explain() == Query(query, parameters={"x": "3"}).explain()


@pytest.mark.parametrize(
    ("option", "value"),
    [
        ("$x", "2026-03-02T00:00:00Z"),
        ("$x", "2026-03-02"),
        ("$x", date(2026, 3, 2)),
        ("$x", datetime(2026, 3, 2, 9, tzinfo=TOKYO)),
        ("$x::TIMESTAMP", "2026-03-02"),
        ("TIMESTAMPTZ $x", "2026-03-02 01:00:00+01"),
    ],
)
def test_kafka_starts_at_a_date(option, value):
    text = SALES.replace("topic = 'sales'", f"topic = 'sales', start = {option}, \"end\" = '2026-03-03'") + "FROM sales"
    spout = Query(text, parameters={"x": value})._script.tables["sales"].spout
    assert (
        spout._describe_source()
        == KafkaSpout(
            "sales", servers="unused.invalid:1", outputs=["cents"], start=MARCH_2, end=MARCH_2 + timedelta(days=1)
        )._describe_source()
    )


def test_a_query_between_steps_takes_parameters():
    builder = StreamBuilder("usage")
    uses = builder.source([Use(1), Use(3)], of=Use)
    builder.sql("FROM uses WHERE units > $least", uses=uses, name="large", parameters={"least": 2})
    assert [row[0] for row in complete_topology(builder.create_topology()).emitted("large")] == [3]


def test_previews_follow_the_values():
    previewer = Previewer(Secrets())

    def preview(values):
        return dict(previewer.steps(PreviewOrder(JOB, keep_samples=True, parameters=values)))

    assert Flow(JOB).parameters == tuple(VALUES)
    assert preview({})["usage"].error.reason == "missing_argument"
    assert preview(VALUES)["own"].rows == [[WHO, "$stage", "test2"]]
    assert preview({**VALUES, "who": "ann"})["own"].rows == [["ann", "$stage", "test2"]]


def test_a_window_takes_its_size_and_zone_from_parameters_but_not_from_a_column():
    text = "SELECT count(*) FROM TUMBLE(uses, t, INTERVAL $days DAY, {}) GROUP BY window_start"
    text = "CREATE TABLE uses (t TIMESTAMPTZ, tz TEXT) WITH (connector = 'file', path = 'usage.jsonl');" + text
    assert "Asia/Tokyo" in str(Query(text.format("$zone"), parameters={"days": 1, "zone": "Asia/Tokyo"}).explain())
    with pytest.raises(UsageError, match="time zone and the offset of TUMBLE must be constants, but tz is not"):
        Query(text.format("tz"), parameters={"days": 1})


def test_values_that_json_lacks_are_uploaded_as_text(tmp_path):
    query = Query("SELECT $day AS day, $vat AS vat", parameters={"day": date(2026, 3, 2), "vat": Decimal("1.19")})
    with ZipFile(BytesIO(build_bundle(query.topology(), tmp_path))) as bundle:
        assert json.loads(bundle.read(SCRIPT_PARAMETERS)) == {"day": "2026-03-02", "vat": "1.19"}
