"""Previews give the rows that a run gives, step by step, and say where a flow is wrong."""

from __future__ import annotations

import json
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from rainband import complete_topology
from rainband.sql import Query
from rainband.topology.secrets import Secrets
from rainband.ui.editor import starters
from rainband.ui.editor.edits import Add, Connect, Fill
from rainband.ui.editor.flow import Flow
from rainband.ui.editor.folder import Folder
from rainband.ui.editor.previews.previewer import Previewer
from rainband.ui.editor.records import PreviewOrder

QUEUE = """CREATE TABLE t (k TEXT, n BIGINT, ts TIMESTAMP{})
WITH (connector = 'rabbitmq', url = 'amqp://127.0.0.1:1');
"""
TIMED = QUEUE.format(", WATERMARK FOR ts AS ts - INTERVAL 1 SECOND")
ROWS = [["a", 1, "2025-01-01 00:00:10"], ["b", 2, "2025-01-01 00:01:10"], ["a", 4, "2025-01-01 00:01:20"]]


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return tmp_path


def preview(text, previewer=None, **options):
    steps = (previewer or Previewer(Secrets())).steps(PreviewOrder(text, **options))
    return {name: found for name, found in steps if found is not None}


@pytest.mark.slow
@pytest.mark.parametrize("starter", [starter.name for starter in starters.STARTERS])
def test_a_starting_flow_writes_what_its_preview_shows(starter, folder):
    text = starters.start(Folder(folder), starter).text.replace("rate = 50", "rows = 1000")
    steps, files = preview(text), sorted(folder.rglob("*"))
    assert not any(step.error for step in steps.values())
    assert sorted(folder.rglob("*")) == files
    assert not (folder / "results.db").exists()
    done = complete_topology(Query(text).topology(), check_values=False)
    for sink in [step.name for step in Flow(text).steps.values() if step.is_sink]:
        written, shown = [
            sorted([(row[1], round(row[2], 6)) for row in rows])
            for rows in (done.emitted(f"{sink}-rows"), steps[sink].rows)
        ]
        assert written
        assert written == shown
    assert done.statistics.dead_letters == sum([len(step.bad) for step in steps.values()])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "values", "rows"),
    [
        ("filter", {"conditions": [{"column": "n", "test": "is above", "value": "1"}]}, [["b", 2], ["a", 4]]),
        ("filter", {"conditions": [{"column": "k", "test": "is", "value": "1", "family": "text"}]}, []),
        ("compute", {"keep": ["k"], "columns": [{"name": "m", "expression": "2 * n"}]}, [["a", 2], ["b", 4], ["a", 8]]),
        ("total", {"by": ["k"], "results": [{"function": "sum", "column": "n"}]}, [["a", 5], ["b", 2]]),
        ("top", {"count": "1", "column": "n"}, [["a", 4]]),
        ("window", {"time": "ts", "window": "session", "size": "30 seconds"}, [[1], [2]]),
        ("window", {"time": "ts", "window": "hopping", "size": "2 minutes"}, [[1], [3], [2]]),
        ("lookup", {"other": "u", "keys": [{"left": "k", "right": "k"}]}, [["a", 1, 7], ["b", 2, None], ["a", 4, 7]]),
        ("join", {"other": "u", "keys": [{"left": "k", "right": "k"}], "take": ["x"]}, [["a", 1, 7], ["a", 4, 7]]),
    ],
)
def test_the_form_of_a_step_does_what_it_says(kind, values, rows, folder):
    with closing(sqlite3.connect(folder / "u.db")) as database:
        database.executescript("CREATE TABLE u (k TEXT, x INT); INSERT INTO u VALUES ('a', 7)")
    text, name = Add(kind, after="t").apply(
        Flow(TIMED + "CREATE TABLE u WITH (connector = 'sqlite', url = 'sqlite:///u.db');")
    )
    step = preview(Fill(name, values).apply(Flow(text))[0], samples={"t": ROWS})[name]
    assert step.error is None
    assert [[cell for cell in row if not str(cell).startswith("202")] for row in step.rows] == rows


@pytest.mark.slow
def test_bad_and_late_rows_belong_to_the_step_that_sets_them_aside():
    text = f"""{TIMED}CREATE VIEW cast_ AS SELECT *, k::INT AS i FROM t;
    CREATE VIEW w AS SELECT window_start, sum(i) AS total FROM TUMBLE(cast_, ts, INTERVAL 1 MINUTE) GROUP BY ALL;"""
    rows = [["1", 1, "2025-01-01 00:02:00"], ["x", 1, "2025-01-01 00:02:00"], ["3", "many", None], ["4", 1, None]]
    steps = preview(text, samples={"t": [*rows, {"k": "5", "ts": "2025-01-01 00:00:00"}]})
    assert [[one.row for one in steps["t"].bad], steps["t"].count] == [[rows[2]], 4]
    assert [(one.row["k"], "Could not convert" in one.reason) for one in steps["cast_"].bad] == [("x", True)]
    assert [(one.row["k"], "time is NULL" in one.reason) for one in steps["w"].bad] == [("4", True)]
    assert ([one.row["k"] for one in steps["w"].late], steps["w"].rows) == (["5"], [["2025-01-01T00:02:00", 1]])


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_an_error_marks_its_step_and_place_and_the_other_branches_go_on(newline):
    text = f"""{TIMED}CREATE VIEW wrong AS
      SELECT nope FROM t; CREATE VIEW broken AS SELECT (k FROM t;
    CREATE VIEW below AS SELECT * FROM wrong;
    CREATE VIEW fine AS SELECT k FROM t; SET nonsense = 1;"""
    steps = preview(text.replace("\n", newline), samples={"t": ROWS})
    places = {name: (step.error.line, step.error.column) for name, step in steps.items() if step.error}
    assert places == {"wrong": (4, 14), "broken": (4, 59), "": (6, 46)}
    assert (steps["below"].waits_for, steps["fine"].rows) == ("wrong", [["a"], ["b"], ["a"]])


def test_what_only_finite_input_allows_is_an_error_although_the_sample_ends():
    window = "CREATE VIEW w AS SELECT window_start, count(*) FROM TUMBLE(t, ts, INTERVAL 1 MINUTE) GROUP BY ALL;"
    steps = preview(f"{QUEUE.format('')}{window}\nSELECT * FROM w", samples={"t": ROWS})
    assert "no watermark" in steps["w"].error.message
    assert steps["w"].error.fix.startswith("Choose the event time")
    assert "event time" in steps["w"].error.fix
    assert (steps["w"].error.line, steps["w"].count, steps["result"].error) == (3, 2, None)


def test_a_queue_asks_for_rows_and_a_step_for_what_is_not_chosen():
    text, _ = Add("merge", after="t").apply(Flow(TIMED))
    source = preview(text)["t"]
    assert source.needs_rows
    assert source.columns == ("k", "n", "ts")
    assert "Paste" in source.error.fix
    assert "not been chosen yet" in preview(text, samples={"t": ROWS})["merged"].error.message
    text, _ = Connect("u", "merged").apply(Flow(text + "CREATE VIEW u AS SELECT 9 AS n;"))
    assert sorted([row[1] for row in preview(text, samples={"t": ROWS})["merged"].rows]) == [1, 2, 4, 9]


def condition(column, test, value):
    return {"conditions": [{"column": column, "test": test, "value": value}]}


def formula(name, expression):
    return {"columns": [{"name": name, "expression": expression}]}


@pytest.mark.parametrize(
    ("kind", "values", "field", "says"),
    [
        ("filter", condition("n", "is above", "0,5"), "conditions", "every sample row: the column n is a number, but"),
        ("filter", condition("n", "contains", "5"), "conditions", "is for text, but the column n is a number"),
        ("filter", condition("ts", "is above", "5"), "conditions", "the column ts is a time, but '5' is not"),
        ("filter", condition("n", "is", ""), "conditions", "the value has not been entered yet"),
        ("total", {"results": [{"function": "sum", "column": "k"}]}, "results", "needs numbers, but the column k"),
        ("total", {"by": ["gone"]}, "by", "the input t has no column gone"),
        ("split", {"column": "k", "separator": ""}, "separator", "is text, which needs a separator"),
        ("compute", formula("m", "n *"), "columns", "the formula `n *` is incomplete"),
        ("compute", formula("m", "k * 2"), "columns", "in the formula of m: `*` does not work on"),
        ("compute", formula("N", "2 * n"), "columns", "there already is a column N"),
        ("join", {}, "other", "the input has not been chosen yet"),
        ("sink", {"option.url": "out.db"}, "option.url", "not the address of a SQLite file"),
    ],
)
def test_a_mistake_names_its_field_and_its_fix(kind, values, field, says):
    text, name = Add(kind, "sqlite" * (kind == "sink"), after="t").apply(Flow(TIMED))
    error = preview(Fill(name, values).apply(Flow(text))[0], samples={"t": ROWS})[name].error
    assert error.field == field
    assert says in error.message
    assert error.fix


def test_a_step_that_rejects_only_some_rows_has_no_error_even_if_none_pass():
    steps = preview(f"{TIMED}SELECT * FROM t WHERE k::INT > 5", samples={"t": [*ROWS, ["1", 1, None]]})
    assert (steps["result"].error, steps["result"].count, len(steps["result"].bad)) == (None, 0, 3)


def test_bad_rows_of_a_second_input_do_not_count_against_the_first():
    tables = QUEUE.format("") + QUEUE.format("").replace("TABLE t", "TABLE u")
    steps = preview(f"{tables}SELECT n FROM t UNION ALL SELECT k::INT FROM u", samples={"t": ROWS, "u": ROWS})
    assert (steps["result"].error, steps["result"].count, len(steps["result"].bad)) == (None, 3, 3)


def test_an_unclosed_quote_is_reported_where_it_begins():
    steps = preview("CREATE VIEW a AS SELECT 'x AS k;\nCREATE VIEW b AS SELECT 'y', 'z' FROM a;")
    assert (steps["a"].error.line, steps["a"].error.column) == (1, 25)


def test_a_syntax_error_in_a_module_is_reported_once_at_its_step(folder, monkeypatch):
    (folder / "unparsed_steps.py").write_text("def transform(n: int) -> int\n    return n\n")
    monkeypatch.syspath_prepend(folder)
    steps = preview(Add("python", after="t", module="unparsed_steps").apply(Flow(TIMED))[0], samples={"t": ROWS})
    assert list(steps) == ["t", "python"]
    assert (steps["python"].error.field, steps["python"].error.fix) == ("module", "Correct the module's code")


def test_wrong_arguments_of_a_function_are_explained_with_its_signature(folder, monkeypatch):
    (folder / "previewed_steps.py").write_text("def twice(n: int) -> int:\n    return 2 * n\n")
    monkeypatch.syspath_prepend(folder)
    step = preview("CREATE FUNCTION twice AS 'previewed_steps.twice' LANGUAGE PYTHON; SELECT twice()")["result"]
    assert step.error.message == "the arguments do not match the function twice(n: int) -> int"


def test_a_source_with_a_key_shows_its_current_rows():
    table = QUEUE.format(", PRIMARY KEY (k)").replace("url", "delete_if = {'n': 2}, url")
    assert [row[:2] for row in preview(table, samples={"t": ROWS})["t"].rows] == [["a", 4]]


@pytest.mark.slow
def test_a_sink_warns_of_a_key_that_loses_rows(folder):
    sink = "CREATE TABLE o (PRIMARY KEY ({})) WITH (connector = 'sqlite', url = 'sqlite:////data/o.db');"
    sink += "INSERT INTO o FROM t"
    notes = [preview(TIMED + sink.format(key), samples={"t": ROWS})["o"].note for key in ("k", "n")]
    assert notes[0].startswith("1 of these rows replace an earlier one with the same k")
    assert not notes[1]
    step = preview(TIMED + sink.format("k"), samples={"t": [[None, *ROWS[0][1:]]]})["o"]
    assert step.note.startswith("The key k is NULL in some of these rows")


@pytest.mark.slow
def test_a_database_that_only_lacks_a_key_asks_for_one():
    text, _ = Add("sink", "sqlite", after="v").apply(Flow(f"{TIMED}CREATE VIEW v AS SELECT count(*) AS n FROM t;"))
    assert preview(text, samples={"t": ROWS})["output"].error.fix.startswith("Choose its key in the form")
    text, _ = Fill("output", {"key": ["n"]}).apply(Flow(text))
    assert preview(text, samples={"t": ROWS})["output"].error is None


@pytest.mark.slow
def test_a_sink_that_cannot_hold_a_total_names_the_ways_out_in_the_words_of_forms():
    total = f"{TIMED}CREATE VIEW v AS SELECT k, sum(n)::DECIMAL(9,2) AS n FROM t GROUP BY k;"
    text, _ = Add("sink", "print", after="v").apply(Flow(total))
    steps = preview(text, samples={"t": ROWS}, as_text=True)
    assert sorted(steps["v"].rows) == [["a", "5.00"], ["b", "2.00"]]
    assert steps["output"].error.message.endswith("cannot replace and delete rows")  # by which the page offers a log
    assert "such as SQLite" in steps["output"].error.fix
    text, _ = Fill("output", {"option.op_field": "op"}).apply(Flow(text))
    assert preview(text, samples={"t": ROWS})["output"].error is None


def test_a_lookup_join_is_previewed_with_the_first_rows_of_its_table(folder):
    with closing(sqlite3.connect(folder / "u.db")) as database:
        database.executescript("CREATE TABLE u (k TEXT, x INT); INSERT INTO u VALUES ('a', 7)")
    table = "CREATE TABLE u (k TEXT, x INT) WITH (connector = 'sqlite', url = 'sqlite:///u.db', cache_s = 60);"
    step = preview(f"{TIMED}{table} SELECT n, x FROM t JOIN u USING (k)", samples={"t": ROWS})["result"]
    assert (step.error, step.rows) == (None, [[1, 7], [4, 7]])


@pytest.mark.slow
def test_the_sample_is_the_first_thousand_rows_and_is_kept_only_on_request(folder):
    (folder / "n.jsonl").write_text("".join([json.dumps({"n": n}) + "\n" for n in range(1500)]))
    text = "CREATE TABLE t WITH (connector = 'file', path = 'n.jsonl', follow = true); SELECT {}(n) FROM t"
    previewer = Previewer(Secrets())
    assert preview(text.format("max"), previewer)["result"].rows == [[999]]
    (folder / "n.jsonl").write_text('{"n": 5}\n')
    assert preview(text.format("count"), previewer, keep_samples=True)["result"].rows == [[1000]]
    assert preview(text.format("count"), previewer)["result"].rows == [[1]]


@pytest.mark.slow
def test_an_odd_cell_is_a_bad_row_as_in_a_run(folder):
    (folder / "n.csv").write_text("k,n\na,1\nb,2\nc,oops\n")
    steps = preview("CREATE TABLE t WITH (connector = 'file', path = 'n.csv'); SELECT sum(n) FROM t")
    assert (steps["result"].rows, len(steps["t"].bad)) == ([[3]], 1)


def test_a_database_that_is_missing_is_not_created(folder):
    for columns in ("", "(k TEXT)"):
        step = preview(f"CREATE TABLE t {columns} WITH (connector = 'sqlite', url = 'sqlite:///new/t.db')")["t"]
        assert "there is no file" in step.error.message
    assert list(folder.iterdir()) == []


@pytest.mark.slow
def test_subqueries_windows_and_rows_that_age_out_over_a_table_with_a_key():
    views = {
        "latest": "SELECT n FROM t WHERE NOT EXISTS (FROM t u WHERE u.k = t.k AND u.ts > t.ts) ORDER BY n",
        "before": "SELECT x.* FROM t, LATERAL (SELECT count(*) FROM t u WHERE u.k = t.k AND u.n < t.n) x",
        "minutes": "SELECT sum(n) FROM TUMBLE(t, ts, INTERVAL 1 MINUTE) GROUP BY window_end",
        "old": "SELECT count(*) FROM t JOIN latest ON t.n < latest.n WHERE ts < now() - INTERVAL 7 DAY",
    }
    text = QUEUE.format(", PRIMARY KEY (n)") + "".join([f"CREATE VIEW {v} AS {sql};\n" for v, sql in views.items()])
    steps = preview(text + "FROM old, before, minutes;", samples={"t": ROWS})
    assert [step.error for step in steps.values() if step.error] == []
    assert [sorted([n for (n,) in steps[name].rows]) for name in views] == [[2, 4], [0, 0, 1], [1, 6], [3]]


@pytest.mark.slow
def test_a_flow_of_whole_transactions_is_checked_as_in_a_deploy():
    text = (Path(__file__).parents[4] / "examples/best_regions.sql").read_text()
    samples = {"orders": [[1, 1, 5], [2, 2, 7], [1, 1, 6]], "buyers": [[1, "north"], [2, "south"]]}
    best = preview(text, samples=samples)["best"]
    assert (best.rows, best.error) == ([["south", 7], ["north", 6]], None)
    steps = preview(text.replace("'postgres',", "'postgres', op_field = 'op',"), samples=samples)
    assert "cannot be guaranteed: best is a log" in steps["best"].error.message


@pytest.mark.slow
def test_a_table_of_sqlite_gives_its_key_and_its_declared_types_also_without_rows(folder):
    with closing(sqlite3.connect("shop.db")) as database, database:
        columns = 'n INTEGER, "Shop No" TEXT, price NUMERIC(12,2), sold DATETIME, odd, PRIMARY KEY ("Shop No", n)'
        database.executescript(f"CREATE TABLE empty ({columns}); CREATE TABLE sales ({columns})")
        database.execute("INSERT INTO sales VALUES (1, '007', 10.1, '2025-01-01 10:00:00', 1.5)")
    where = "WITH (connector = 'sqlite', url = 'sqlite:///shop.db');"
    steps = preview("".join([f"CREATE TABLE {name} {where}" for name in ("empty", "sales", "typo")]))
    assert steps["empty"].types == ("BIGINT", "VARCHAR", "DECIMAL(12,2)", "TIMESTAMP", "VARCHAR")
    assert steps["sales"].rows == [[1, "007", 10.1, "2025-01-01T10:00:00", 1.5]]
    assert steps["sales"].key == steps["empty"].key == ('"Shop No"', "n")
    assert steps["typo"].error.fix == "Enter one of empty, sales"
    for end in (";\n", " -- all"):
        where = f"WITH (connector = 'sql', url = 'sqlite:///shop.db', query = 'SELECT n FROM sales{end}')"
        assert preview(f"CREATE TABLE t {where}")["t"].rows == [[1]]


@pytest.mark.slow
def test_new_generated_rows_have_a_sample_that_fills_windows():
    text, _ = Add("source", "generated").apply(Flow(""))
    text, _ = Add("window", after="orders", columns=preview(text)["orders"].paths).apply(Flow(text))
    steps = preview(text)
    assert (steps["orders"].count, sum([count for _, count in steps["windows"].rows])) == (1000, 1000)


def shop(folder, customers):
    (folder / "o.csv").write_text("id,day\n" + "".join([f"{customers - 1 - 7 * n},2025-01-01\n" for n in range(30)]))
    (folder / "c.csv").write_text("id,name\n" + "".join([f"{n},Customer {n}\n" for n in range(customers)]))
    return "".join([f"CREATE TABLE {name} WITH (connector = 'file', path = '{name}.csv');\n" for name in "oc"])


@pytest.mark.slow
def test_a_join_finds_partners_beyond_the_sample_or_says_that_it_may_miss_them(folder, monkeypatch):
    text = f"""{shop(folder, 1500)}
    CREATE VIEW by_on AS SELECT b.name FROM o AS a JOIN c AS b ON b.id = a.id;
    CREATE VIEW by_using AS SELECT name FROM o JOIN c USING (id);
    CREATE VIEW first AS SELECT * FROM c;
    CREATE VIEW by_view AS SELECT name FROM o JOIN first USING (id);
    CREATE VIEW by_in AS SELECT * FROM o WHERE id IN (SELECT id FROM c);
    CREATE VIEW of_few AS SELECT name FROM c JOIN o USING (id);"""
    found = {name: (step.count, "a part of c." in step.note) for name, step in preview(text).items()}
    assert [found[name] for name in ("by_on", "by_using", "first")] == [(30, False), (30, False), (1000, False)]
    assert [found[name] for name in ("by_view", "by_in", "of_few")] == [(0, True), (0, True), (0, False)]
    monkeypatch.setattr("rainband.ui.editor.previews.sample_script.FURTHER_ROWS", 1400)
    step = preview(text.partition("CREATE VIEW by_using")[0])["by_on"]
    assert (step.count, "a part of c." in step.note) == (15, True)


@pytest.mark.slow
def test_values_that_can_never_be_compared_are_an_error_that_names_their_types(folder):
    text = f"""{shop(folder, 300)}
    CREATE VIEW one AS SELECT 1 FROM o AS a JOIN c AS b ON a.id = b.name;
    CREATE VIEW two AS SELECT 1 FROM c LEFT JOIN o ON name = day;
    CREATE VIEW three AS SELECT 1 FROM o, c WHERE day = c.id;
    CREATE VIEW four AS SELECT 1 FROM o WHERE EXISTS (SELECT 1 FROM c WHERE name = o.id);
    CREATE VIEW fits AS SELECT 1 FROM o JOIN c ON o.id = name[10:];"""
    steps = preview(text)
    assert [steps[name].error.message for name in ("one", "two", "three", "four")] == [
        "the types differ: id is BIGINT, but name is VARCHAR",
        "the types differ: name is VARCHAR, but day is DATE",
        "the types differ: day is DATE, but id is BIGINT",
        "the types differ: name is VARCHAR, but id is BIGINT",
    ]
    assert (steps["one"].error.line, steps["fits"].count) == (4, 30)


def test_errors_keep_their_reason_when_the_planner_adds_their_place():
    untyped = "CREATE TABLE t WITH (connector = 'rabbitmq', url = 'amqp://127.0.0.1:1');"
    assert [preview(text)["t"].error.reason for text in (TIMED, untyped)] == ["needs_pasted_rows"] * 2
    expiring = QUEUE.format(", PRIMARY KEY (k)").replace("url =", "ttl_s = 5, url =")
    assert preview(expiring, samples={"t": ROWS})["t"].error.fix.startswith("Choose the event time")


SHOPS = "CREATE TABLE t (shop TEXT, qty INT, ts TIMESTAMP) WITH (connector = 'file', path = 'shops.csv');\n"


@pytest.fixture
def shops(folder):
    (folder / "shops.csv").write_text("shop,qty,ts\nnorth,2,2025-01-01 00:00:10\nsouth,5,2025-01-01 00:00:20\n")


def test_a_table_that_exists_with_other_columns_is_named_and_left_alone(folder, shops):
    text = f"""{SHOPS}CREATE TABLE output WITH (connector = 'sqlite', url = 'sqlite:///{folder}/out.db');
        INSERT INTO output SELECT shop, qty FROM t;"""
    assert not preview(text, checks_tables=True)["output"].table_conflict
    assert not (folder / "out.db").exists()
    with closing(sqlite3.connect(folder / "out.db")) as database:
        database.execute("CREATE TABLE output (name TEXT, qty INT, seen INT DEFAULT 0)")
    conflict = preview(text, checks_tables=True)["output"].table_conflict
    assert conflict.message.endswith("it lacks shop, and this flow does not write its name")
    fitting = text.replace("SELECT shop,", "SELECT shop AS name,")
    assert not preview(fitting, checks_tables=True)["output"].table_conflict


@pytest.mark.slow
@pytest.mark.parametrize(
    ("columns", "stops"),
    [
        ("name TEXT PRIMARY KEY, qty INT", (True, False)),
        ("name TEXT NOT NULL, qty INT", (True, False)),
        ("name TEXT, cents INT", (False, True)),
        ("shop TEXT PRIMARY KEY, cents INT", (False, False)),
        ("Shop TEXT PRIMARY KEY, Qty INT", (False, False)),
        ("name TEXT NOT NULL DEFAULT 'x', qty INT", (False, False)),
    ],
)
def test_only_a_table_that_the_sink_would_refuse_stops_a_deploy(folder, shops, columns, stops):
    with closing(sqlite3.connect(folder / "out.db")) as database:
        database.executescript(f"CREATE TABLE output ({columns}); INSERT INTO output VALUES ('north', 1)")
    text = f"""{SHOPS}CREATE TABLE output WITH (connector = 'sqlite', url = 'sqlite:///{folder}/out.db');
        INSERT INTO output SELECT shop, qty FROM t;"""
    conflict = preview(text, checks_tables=True)["output"].table_conflict
    assert (conflict.stops_any_sink, conflict.stops_new_sink) == stops


def test_a_dollar_name_in_a_form_is_a_parameter(shops):
    text = f"{SHOPS}CREATE VIEW few AS SELECT * FROM t WHERE shop = '$shop';"
    assert preview(text)["few"].count == 0
    condition = {"column": "shop", "test": "is", "value": "$Shop", "family": "text"}
    text, _ = Fill("few", {"conditions": [condition]}).apply(Flow(text))
    text, _ = Fill("t", {"option.path": "$File"}).apply(Flow(text))
    assert Flow(text).steps["t"].form[1]["option.path"] == "$File"
    assert Flow(text).steps["few"].form[1]["conditions"][0]["value"] == "$Shop"
    assert preview(text, parameters={"File": "shops.csv", "Shop": "south"})["few"].count == 1


def test_a_mistake_is_blamed_on_its_own_field(folder, shops, monkeypatch):
    window = "CREATE VIEW w AS SELECT window_start, count(*) AS n FROM TUMBLE(t, ts, INTERVAL 0 MINUTE) GROUP BY ALL;"
    assert preview(SHOPS + window)["w"].error.field == "size"
    assert preview(SHOPS.replace("qty", "qyt"))["t"].error.field == "columns"
    assert preview(SHOPS.replace("shops.csv", "shop.csv"))["t"].error.field == "option.path"
    (folder / "misspelled.py").write_text("def loud(value: str) -> str:\n    return valeu.upper()\n")
    monkeypatch.syspath_prepend(folder)
    python = "CREATE FUNCTION loud AS 'misspelled.loud' LANGUAGE PYTHON;\n"
    python += "CREATE VIEW p AS SELECT *, loud(shop) AS name FROM t;"
    assert "Did you mean 'value'" in preview(SHOPS + python)["p"].error.fix
