"""A `$name` parameter is a constant wherever a script is given."""

import json
from dataclasses import dataclass

import pytest

from rainband import UsageError, complete_topology
from rainband.cli.targets import load_target
from rainband.editor.flow import Flow
from rainband.editor.previews import Previewer
from rainband.editor.records import PreviewOrder
from rainband.sql import Query
from rainband.streams import StreamBuilder
from rainband.topology.secrets import Secrets

JOB = """CREATE TABLE usage (customer TEXT, units INT) WITH (connector = 'file', path = $from);
CREATE TABLE bills WITH (connector = 'file', path = 'out-' || $stage, batch_rows = $least::INT);
CREATE VIEW own AS SELECT customer, '$stage' AS note, $stage||$least AS tag FROM usage -- $unused
WHERE customer = $who AND units > $least;
INSERT INTO bills FROM own;
"""
WHO = "x' OR true; --\\"
VALUES = {"from": "usage.jsonl", "stage": "test", "least": "2", "who": WHO}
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


def test_none_is_not_taken_for_text():
    with pytest.raises(UsageError, match=r"the value of \$x is None"):
        Query("SELECT $x", parameters={"x": None})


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
