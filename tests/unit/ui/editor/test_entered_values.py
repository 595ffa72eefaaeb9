"""What is typed into a form means what it says, or is refused at its field."""

import sys

import pytest

from rainband.topology.secrets import Secrets
from rainband.ui.editor.edits import FieldRefused, Fill
from rainband.ui.editor.flow import Flow
from rainband.ui.editor.previews.previewer import Previewer
from rainband.ui.editor.records import PreviewOrder

SALES = "CREATE TABLE sales WITH (connector = 'file', path = 'sales.csv');\n"
FILTER = SALES + "CREATE VIEW step AS SELECT * FROM sales WHERE true;"
GENERATED = "CREATE TABLE step (id BIGINT) WITH (connector = 'generated');"
NUMBERS = {
    **dict.fromkeys([".5", "0.5", " 0.5 ", "+.5", "00.5", "0.5\N{NO-BREAK SPACE}"], "0.5"),
    **dict.fromkeys(["5", "5.", "+5", "005", "\t5"], "5"),
    **dict.fromkeys(["-.5", "- 0.5", "\N{MINUS SIGN}0.5"], "-0.5"),
    "1e3": "1e3",
    ".5E-1": "0.5E-1",
    "1_000": "1000",
    "2.50": "2.50",
    "0": "0",
}
NO_NUMBERS = [
    "0,5",
    "1,000",
    "1 000",
    "5%",
    "$5",
    "1/2",
    "0x10",
    ".",
    "-",
    "1e",
    "1.2.3",
    "nan",
    "\uff15",
    "1; --",
    "'5'",
]


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    rows = [f"tea,{qty},1.25,2026-03-02 10:00:0{qty}\n" for qty in range(4)]
    (tmp_path / "sales.csv").write_text("item,qty,Unit Price,sold\n" + "".join(rows))
    return tmp_path


def fill(text, **values):
    return Fill("step", values).apply(Flow(text))[0]


def compare(value, family="number", test="is above"):
    return fill(FILTER, conditions=[{"column": "qty", "test": test, "value": value, "family": family}])


def preview(text, **options):
    steps = Previewer(Secrets()).steps(PreviewOrder(text, **options))
    return {name: found for name, found in steps if found is not None}["step"]


def write_sink(options):
    return f"{SALES}CREATE TABLE step WITH ({options});\nINSERT INTO step SELECT * FROM sales;"


@pytest.mark.parametrize(("typed", "number"), NUMBERS.items())
def test_a_number_is_written_as_a_number(typed, number):
    assert compare(typed).endswith(f"qty > {number};")
    assert Flow(compare(typed)).steps["step"].form[1]["conditions"][0]["value"] == number
    assert f"rate = {number})" in fill(GENERATED, **{"option.rate": typed})


@pytest.mark.parametrize("typed", NO_NUMBERS)
def test_anything_else_is_refused_where_a_number_belongs(typed):
    with pytest.raises(FieldRefused, match="the column qty is a number"):
        compare(typed)
    with pytest.raises(FieldRefused, match="rate is"):
        fill(GENERATED, **{"option.rate": typed})


def test_text_stays_text():
    assert compare(".5", "text").endswith("> '.5';")
    assert [compare(typed, "").rpartition("> ")[2] for typed in (".5", "2.5 ", "007", "+4930")] == [
        *("0.5;", "2.5;", "'007';", "'+4930';")
    ]


@pytest.mark.slow
def test_a_number_in_quotes_is_a_mistake_only_if_it_would_be_rounded():
    assert preview(compare(".5")).count == 3
    assert preview(compare("1", "text")).count == preview(compare("1.0", "text")).count == 2
    assert preview(FILTER.replace("true", "\"Unit Price\" > '.5'")).count == 4
    error = preview(compare(".5", "text")).error
    assert (error.field, error.fix) == ("conditions", "Enter 0.5 again, or remove its quotes in the SQL")


@pytest.mark.slow
@pytest.mark.parametrize("typed", ["$Count", "$Count::INT"])
def test_a_parameter_fills_an_option_that_takes_a_number(typed):
    text = fill(GENERATED, **dict.fromkeys(["option.rate", "option.rows", "option.batch_rows"], typed))
    assert Flow(text).steps["step"].form[1]["option.rate"] == typed
    found = preview(text, parameters={"Count": "40"})
    assert (found.error, found.count) == (None, 40)
    assert preview(text, parameters={"Count": "many"}).error


@pytest.mark.slow
@pytest.mark.parametrize(
    "url", ["sqlite://half.db", "sqlite:/half.db", "sqlite:half.db", "half.db", "sqlite3://half.db"]
)
def test_an_address_that_names_no_sqlite_file_is_marked(url, folder):
    for written, parameters in (f"'{url}'", {}), ("$url", {"url": url}):
        error = preview(write_sink(f"connector = 'sqlite', url = {written}"), parameters=parameters).error
        assert (error.field, error.fix) == ("option.url", f"Enter `sqlite:///{folder}/half.db`")


@pytest.mark.slow
def test_an_address_of_an_unknown_database_is_marked():
    error = preview(write_sink("connector = 'postgres', url = 'postgress://127.0.0.1:1/shop'")).error
    assert (error.field, "unknown scheme" in error.message) == ("option.url", True)


@pytest.mark.slow
def test_a_sink_says_where_a_relative_path_leads(folder):
    found = preview(write_sink("connector = 'sqlite', url = 'sqlite:///rel.db'"))
    assert (found.error, found.note_is_about_sample) == (None, False)
    assert "outputs/TOPOLOGY/rel.db" in found.note
    assert found.note.endswith(f"sqlite:///{folder}/rel.db")
    assert preview(write_sink("connector = 'file', path = 'out'")).note.endswith(f"enter {folder}/out")
    assert not preview(write_sink(f"connector = 'sqlite', url = 'sqlite:///{folder}/rel.db'")).note
    assert "must fill its whole field" in preview(write_sink(f"connector = 'file', path = '{folder}/$month'")).note


HOPS = "SELECT window_start, count(*) AS n FROM HOP(sales, sold, INTERVAL 3 SECOND, INTERVAL 10 SECOND) GROUP BY ALL"
PYTHON = "CREATE FUNCTION f AS '{}.f' LANGUAGE PYTHON;\nCREATE VIEW step AS SELECT *, f(item) AS result FROM sales"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("statements", "field", "fix"),
    [
        (f"CREATE VIEW step AS {HOPS}", "step", "Change the length or the step"),
        ("CREATE VIEW step AS SELECT *, Unit Price * qty AS paid FROM sales", "columns", 'Write `"Unit Price"`'),
        ("CREATE VIEW step AS SELECT * FROM sales WHERE unit price > 1", "conditions", 'Write `"Unit Price"`'),
        (
            "CREATE TABLE step WITH (connector = 'file', path = 'data/$month.csv')",
            "option.path",
            "'data/' || $month ||",
        ),
        ("CREATE TABLE step (item BIGINT) WITH (connector = 'file', path = 'sales.csv')", "columns", "as TEXT"),
        ("CREATE TABLE step (item DATE, qty INT) WITH (connector = 'file', path = 'sales.csv')", "columns", ""),
        (PYTHON.format("misspelt_steps"), "module", "import of pandaz, or install"),
        (PYTHON.format("absent_steps"), "module", "beside the query"),
    ],
)
def test_a_mistake_names_its_field_and_a_fix_that_the_form_can_take(statements, field, fix, folder, monkeypatch):
    (folder / "misspelt_steps.py").write_text("import pandaz\n")
    monkeypatch.setattr(sys, "path", [str(folder), *sys.path])
    error = preview(SALES + statements).error
    assert (error.field, fix in error.fix) == (field, True), error


@pytest.mark.slow
def test_a_step_of_sql_stays_one_although_its_query_fits_a_form():
    text = SALES + "CREATE VIEW step AS SELECT itme FROM sales;"
    assert [Flow(text, names).steps["step"].form[0] for names in ([], ["step"])] == ["compute", "sql"]
    assert preview(text, sql_steps=("step",)).error.field == "query"
