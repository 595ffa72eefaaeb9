"""An inferred type changes no value, and a job with state keeps the types that it began with."""

import json
from dataclasses import replace
from functools import partial

import pytest

from kit import queries
from rainband import InvalidTopology, LocalCluster, TopologyBuilder
from rainband.connectors.files.source.spout import FileSpout
from rainband.sql import Query, add_query
from rainband.sql.planning.inference import samples
from rainband.topology.graph import Topology
from rainband.topology.kept_types import with_kept_types

DAILY = """
    CREATE TABLE sales (WATERMARK FOR paid AS paid) WITH (connector = 'file', path = '{path}');
    SELECT {selected} AS total FROM TUMBLE(sales, paid, INTERVAL 1 DAY) GROUP BY window_start"""


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.fixture
def short_sample(monkeypatch):
    monkeypatch.setattr(samples, "SAMPLE_FILES", 1)


def write_csv(*files):
    for number, cells in enumerate(files):
        with open(f"{number}.csv", "w") as file:
            file.write("id,v\n" + "".join([f"{at},{cell}\n" for at, cell in enumerate(cells)]))


def write_json(name, *records):
    with open(name, "w") as file:
        file.writelines([json.dumps(record) + "\n" for record in records])


def infer_type(query, source="*.csv", column="v"):
    (types,) = Query(query.replace("FROM t", f"FROM '{source}'"))._script.inferred_types.values()
    return types[column]


@pytest.mark.parametrize(
    ("first", "later", "query", "kind"),
    [
        ("20", "19.75", "SELECT sum(v) FROM t", "DOUBLE"),
        ("20", "5.0", "SELECT sum(v // 2) FROM t", "BIGINT"),
        ("20", "19.75", "SELECT sum(v & 1) FROM t", "BIGINT"),
        (str(2**53 + 1), "0.5", "SELECT max(v) FROM t", "BIGINT"),
        ("20", "free", "SELECT sum(v) FROM t", "BIGINT"),
        ("", "99.5", "SELECT max(v) FROM t", "DOUBLE"),
        ("", "99.5", "SELECT sum(v) FROM t", "DOUBLE"),
        ("", "99.5", "SELECT max(km) FROM t AS trips(id, km)", "DOUBLE"),
        ("", "99.5", "WITH legs(km) AS (SELECT v FROM t) SELECT max(km) FROM legs", "DOUBLE"),
        ("", "99.5", "CREATE VIEW legs(id, km) AS SELECT * FROM t; SELECT max(km) FROM legs", "DOUBLE"),
        ("", "99.5", "SELECT max(km) FROM (SELECT NULL AS km UNION ALL SELECT v FROM t)", "DOUBLE"),
        ("", "404", "SELECT count(*) FROM t WHERE v <> ''", "VARCHAR"),
        ("", "2026-03-01", "SELECT max(v) FROM t WHERE v LIKE '2026%'", "VARCHAR"),
    ],
)
def test_later_rows_change_a_type_only_if_that_saves_them(first, later, query, kind):
    write_csv([first], [later])
    assert infer_type(query) == kind


@pytest.mark.parametrize(
    ("query", "kind"),
    [
        ("SELECT * FROM t", "VARCHAR"),
        ("SELECT v, count(*) FROM t GROUP BY ALL", "VARCHAR"),
        ("SELECT code FROM t AS places(id, code)", "VARCHAR"),
        ("SELECT places FROM t AS places", "VARCHAR"),
        ("SELECT count(DISTINCT v) FROM t", "VARCHAR"),
        ("SELECT arg_max(v, id) FROM t", "VARCHAR"),
        ("SELECT list(v ORDER BY id) FROM t", "VARCHAR"),
        ("SELECT lag(v) OVER (ORDER BY id) FROM t", "VARCHAR"),
        ("SELECT row_number() OVER (PARTITION BY v ORDER BY id) FROM t", "VARCHAR"),
        ("SELECT {'code': v} FROM t", "VARCHAR"),
        ("SELECT concat('US-', v), count(v) FROM t GROUP BY ALL", "VARCHAR"),
        ("SELECT v FROM t WHERE v = 2134", "VARCHAR"),
        ("SELECT sum(v) FROM t", "BIGINT"),
        ("SELECT max(v) FROM t", "BIGINT"),
        ("SELECT v::BIGINT FROM t", "BIGINT"),
        ("SELECT arg_max(id, v) FROM t", "BIGINT"),
        ("SELECT arg_max(v, id) + 1 FROM t", "BIGINT"),
        ("SELECT count(*) FROM (SELECT * FROM t)", "BIGINT"),
    ],
)
def test_a_later_code_is_a_number_only_if_the_script_computes_with_it_or_drops_it(query, kind):
    write_csv(["94103"], ["02134"])
    assert infer_type(query) == kind


def test_a_code_keeps_its_zero_beside_a_padded_number():
    with open("trips.csv", "w") as file:
        file.write("zip,minutes\n94103,12\n02134,07\n94103,30\n")
    assert Query("SELECT zip, sum(minutes) AS n FROM 'trips.csv' GROUP BY zip").columns["zip"] == "VARCHAR"


def test_a_nested_field_gets_its_type_from_a_later_file():
    write_json("1.jsonl", {"trip": {"km": None, "zip": 94103}})
    write_json("2.jsonl", {"trip": {"km": 2.5, "zip": "02134"}})
    kind = infer_type("SELECT trip.zip, max(trip.km) FROM t GROUP BY ALL", "*.jsonl", "trip")
    assert kind == 'STRUCT("km" DOUBLE, "zip" JSON)'


def test_each_file_is_opened_once_and_a_large_sample_ends(monkeypatch):
    write_csv(["1"], ["2"], ["2.5"])
    readings = []
    read = FileSpout._read_first_files
    monkeypatch.setattr(FileSpout, "_read_first_files", lambda *given: readings.append(1) or read(*given))
    assert infer_type("SELECT sum(v) FROM t") == "DOUBLE"
    assert readings == [1]
    monkeypatch.setattr(samples, "SAMPLE_BYTES", 1)
    assert infer_type("SELECT sum(v) FROM t") == "BIGINT"


@pytest.mark.slow
@pytest.mark.usefixtures("short_sample")
@pytest.mark.parametrize("suffix", ["csv", "jsonl"])
@pytest.mark.parametrize(
    ("first", "later", "query", "rows", "advice"),
    [
        (94103, "02134", "SELECT v FROM t", [(94103,)], "would become 2134"),
        (2, "07", "SELECT sum(v) FROM t", [(9,)], None),
        (None, 99.5, "SELECT max(v) FROM t", [(None,)], '"v"::DOUBLE'),
        (None, "late", "SELECT max(v) FROM t", [("late",)], None),
    ],
)
def test_behind_the_sample_a_value_is_right_or_dead_lettered(suffix, first, later, query, rows, advice):
    write_csv(["" if first is None else first], [later])
    write_json("1.jsonl", {"id": 0, "v": first})
    write_json("2.jsonl", {"id": 1, "v": later})
    outcome = queries.run(query.replace("FROM t", f"FROM '*.{suffix}'"))
    assert outcome.rows == rows
    assert [advice in letter.error for letter in outcome.dead] == ([True] if advice else [])


def add_day(day, *amounts):
    write_json(f"{day}.jsonl", *[{"paid": f"2026-01-0{day} 10:00:00", "amount": amount} for amount in amounts])


def build_job(selected="sum(amount)", path="*.jsonl"):
    return Query(DAILY.format(selected=selected, path=path)).topology("job")


def build_between_bolts():
    builder = TopologyBuilder("job")
    add_query(builder, DAILY.format(selected="sum(amount)", path="*.jsonl"), name="result-rows", inputs={})
    return builder.create_topology()


@pytest.fixture
def deploy():
    with LocalCluster(virtual_clock=True, record=True) as cluster:

        def deploy(topology, **options):
            running = cluster.submit(topology, replace=True, **options)
            running.wait_drained(60)
            return [total for (total,) in running.emitted("result-rows")], len(running.dead_letters().letters)

        yield deploy


@pytest.mark.slow
@pytest.mark.parametrize("build", [build_job, build_between_bolts, lambda: build_job().bounded()])
def test_a_job_keeps_its_types_until_its_state_is_dropped(deploy, build):
    add_day(1, 20)
    assert deploy(build()) == ([20], 0)
    add_day(2, 5, 19.75)
    assert deploy(build()) == ([5], 1)
    add_day(3, 7)
    assert deploy(build()) == ([7], 1)
    assert deploy(build(), drop_state=["*"])[0] == [20, 24.75, 7]


@pytest.mark.slow
def test_only_the_types_that_a_job_gets_can_have_it_refused(deploy):
    build = partial(build_job, "first(amount ORDER BY amount)")
    add_day(1, 20, 100)
    assert deploy(build()) == ([20], 0)
    add_day(2, 5, "07")
    assert deploy(build()) == ([5], 1)
    with pytest.raises(InvalidTopology, match="read as text because of '07'"):
        deploy(build(), drop_state=["*"])


@pytest.mark.slow
def test_a_job_keeps_a_wider_type_than_its_next_file_needs(deploy):
    add_day(1, 0.5)
    add_day(2, 3)
    assert [deploy(build_job(path=f"{day}.jsonl")) for day in (1, 2)] == [([0.5], 0), ([3.0], 0)]


@pytest.mark.slow
def test_another_file_has_its_own_types_if_the_state_allows_that(deploy):
    add_day(1, 3)
    add_day(2, 0.5)
    script = "CREATE TABLE sales WITH (connector = 'file', path = '{}.jsonl'); SELECT amount FROM sales"
    topologies = [Query(script.format(day)).topology("job", show=queries.Collect()) for day in (1, 2)]
    assert list(map(deploy, topologies)) == [([3], 0), ([0.5], 0)]


@pytest.mark.slow
def test_text_that_a_job_keeps_never_sorts_numbers(deploy, folder):
    add_day(1, None)
    assert deploy(build_job("max(amount)")) == ([None], 0)
    (folder / "1.jsonl").unlink()
    add_day(2, 99, 250)
    assert deploy(build_job("max(amount)")) == ([], 2)


@pytest.mark.slow
def test_a_job_whose_plan_has_no_types_keeps_those_of_its_first_rows(deploy):
    add_day(1, 20)
    add_day(2, 5, 19.75)
    declaration = with_kept_types(build_job(), {"sales": {}})._declaration
    (spout,) = [declared for declared in declaration.components if declared.id == "sales"]
    spout.basis.inferred.clear()
    assert deploy(Topology(replace(declaration, inferring_queries=()))) == ([20, 5], 1)
    add_day(3, 7)
    assert deploy(build_job()) == ([7], 1)
