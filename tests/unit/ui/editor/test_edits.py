"""What each action of the page does to the text, and what it leaves alone."""

from __future__ import annotations

import codecs
import re
from pathlib import Path
from random import Random

import pytest

from rainband import UsageError
from rainband.connectors import Connector, Option
from rainband.connectors.registry import connector_named, load_built_in
from rainband.sources import SourceSpout
from rainband.sql.syntax import parse
from rainband.ui.editor import starters
from rainband.ui.editor.edits import Add, Connect, Delete, FieldRefused, Fill, Rename, Type
from rainband.ui.editor.flow import Flow
from rainband.ui.editor.folder import Folder
from rainband.ui.editor.forms import labels as wording
from rainband.ui.editor.forms.connector_forms import OPTION, connector_forms
from rainband.ui.editor.forms.fields import Column
from rainband.ui.editor.forms.option_help import HELP
from rainband.ui.editor.forms.step_forms import ANY_SQL, KINDS
from rainband.ui.editor.lexing import comments_in, tokens_of

ROOT = Path(__file__).resolve().parents[4]
ODD = [
    "<b>x</b>",
    "it's",
    'a "b"',
    "x'); DROP TABLE t; --",
    "/* é",
    "order",
    "temp",
    "a.b",
    "$$",
    "back\\",
    "{0}",
    "日本",
]
SOURCE = "CREATE TABLE t (a TEXT, n BIGINT) WITH (connector = 'kafka', servers = 'broker:9092');\n"
COLUMNS = (Column("a", family="text"), Column("n", family="number"), Column("ts", family="time"))


def edited(text, *edits):
    for edit in edits:
        text, _ = edit.apply(Flow(text))
    return text


def every_kind():
    adds = [Add(kind, after="t", columns=COLUMNS) for kind in KINDS]
    return edited(SOURCE, *adds, *[Add(side, connector, after="t") for connector, side in connector_forms()])


def scripts():
    for folder in ("benchmarks", "docs", "examples", "tests/unit/whole_jobs/sql"):
        yield from [file.read_text() for file in sorted((ROOT / folder).rglob("*.sql"))]
    for page in [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]:
        yield from re.findall(r"```sql\n(.*?)```", page.read_text(), re.DOTALL)
    yield from [text.format(database="'sqlite:///x.db'") for text, _ in starters.STARTERS.values()]
    yield every_kind()


def disguised(text, random):
    """The same script, with comments between its tokens, and the line ends of any system."""
    tokens, parts = tokens_of(text), []
    for number, token in enumerate(tokens):
        comment = random.choice([f" /* {number}; 'é /* inner */ */ ", f' -- {number} "; \n'])
        parts += [token.gap, comment * (bool(token.gap) and random.random() < 0.08), token.text]
    return ("".join(parts) + text[tokens[-1].end :]).replace("\n", random.choice(["\n", "\r\n", "\r\n", "\r"]))


def any_value(field, random):
    if field.kind == "rows":
        return [{one.name: any_value(one, random) for one in field.fields} for _ in range(random.randrange(3))]
    if field.kind in ("columns", "inputs"):
        return random.sample(ODD, random.randrange(3))
    choices = {
        "choice": [one for one in field.choices if one != ANY_SQL],
        "number": ["7", "12"],
        "flag": ["true", ""],
        "duration": ["3 seconds", "1 hour"],
        "pairs": ["a=1\nb'=c"],
        "sql": field.choices or ["n + 1", "a || ';' -- why"],
        "query": ["SELECT 1 AS one -- why"],
    }
    return random.choice(choices.get(field.kind, ODD))


@pytest.mark.slow
def test_opening_and_saving_changes_no_byte(tmp_path):
    folder, random = Folder(tmp_path), Random(1)
    encodings = [(b"", "utf-8"), (codecs.BOM_UTF8, "utf-8"), (codecs.BOM_UTF16_LE, "utf-16-le")]
    files = [
        mark + disguised(text, random).encode(name, "replace")
        for text in scripts()
        for mark, name in random.sample(encodings, 2)
    ]
    for data in [*files, b""]:
        (tmp_path / "flow.sql").write_bytes(data)
        opened = folder.open("flow")
        typed, _ = Type(re.sub(r"\r\n?", "\n", opened.text)).apply(Flow(opened.text))  # as a text area gives it back
        changed = folder.save("flow", typed + " ", opened.version, overwrite=False)
        folder.save("flow", typed, changed.version, overwrite=False)
        assert (tmp_path / "flow.sql").read_bytes() == data
    (tmp_path / "flow.sql").write_bytes("-- café".encode("cp1252"))
    with pytest.raises(UsageError, match="is not UTF-8"):
        folder.open("flow")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_a_form_rewrites_only_its_own_statement_and_keeps_its_comments(seed):
    random, filled = Random(seed), set()
    for script in scripts():
        flow = Flow(text := disguised(script, random))
        steps = list(flow.steps.values())
        sample = steps if len(text) < 6000 else random.sample(steps, min(4, len(steps)))
        for step in steps:
            kind, values = step.form
            if kind in filled and step not in sample:
                continue
            form = KINDS[kind].form if step.is_view else connector_forms().get((values.get("connector"), kind))
            fields = [one for one in (form.fields if form else ()) if one.name in values or one.name.startswith(OPTION)]
            fields = [one for one in fields if one.kind != "input"]
            if not fields or not step.first.definition:
                continue
            assert (
                edited(text, Fill(step.name, {one.name: values[one.name] for one in fields if one.name in values}))
                == text
            )
            field = random.choice(fields)
            new = edited(text, Fill(step.name, {field.name: any_value(field, random)}))
            own = step.statements[-1] if field.kind == "query" else step.first
            before, after = text[: own.start], text[own.tokens[-1].end :]
            assert new.startswith(before)
            assert new.endswith(after)
            statement = new[len(before) : len(new) - len(after)]
            assert len(Flow(new).statements) == len(flow.statements)
            assert set(re.findall(r"\r\n?|\n", new)) <= {flow.newline}
            if field.kind != "query":
                assert set(comments_in(text[own.start : own.end])) <= set(comments_in(statement))
                assert len(parse(re.sub(r"\r\n?", "\n", statement))) == 1
            filled.add(kind)
    assert filled == {*KINDS, "source", "sink"}


@pytest.mark.slow
def test_each_new_step_comes_back_as_its_own_form():
    steps = list(Flow(every_kind()).steps.values())[1:]
    assert [step.form[0] for step in steps] == [*KINDS, *[side for _, side in connector_forms()]]
    assert not any("definition" in step.form[1] for step in steps)


def test_an_edit_keeps_the_layout_and_the_case_of_its_statement():
    view = "create view big as\n    select *   from t -- all\n    where n>{} /* why */ and a = 'x';"
    conditions = Flow(SOURCE + view.format(5)).steps["big"].form[1]["conditions"]
    conditions[0]["value"] = "70"
    assert edited(SOURCE + view.format(5), Fill("big", {"conditions": conditions})) == SOURCE + view.format(70)


@pytest.mark.parametrize("odd", ODD)
def test_names_and_values_stay_text(odd):
    condition = {"column": "a", "test": "is", "value": odd}
    text = edited(SOURCE, Add("filter", after="t"), Fill("filtered", {"conditions": [condition]}), Rename("t", odd))
    table, view = parse(text)
    assert (table.this.this.name, view.expression.args["from_"].name) == (odd, odd)
    assert view.expression.args["where"].this.right.name == odd
    assert Flow(text).steps["filtered"].form[1]["conditions"][0]["value"] == odd


@pytest.mark.parametrize("formula", ["1; DROP TABLE t", "'open", "1) FROM (t", "1 /* open"])
def test_a_formula_cannot_run_on_into_the_rest(formula):
    with pytest.raises(UsageError, match="the expression"):
        edited(SOURCE, Add("compute", after="t"), Fill("computed", {"columns": [{"name": "x", "expression": formula}]}))


def test_a_half_filled_form_stays_in_the_text_and_a_result_is_named_after_its_column():
    text = edited(SOURCE, Add("total", after="t"), Fill("totals", {"results": [{"function": "sum"}]}))
    (result,) = Flow(text).steps["totals"].form[1]["results"]
    assert ('sum("?")' in text, result) == (True, {"function": "sum", "column": "", "name": ""})
    assert "sum(n) AS sum_n" in edited(text, Fill("totals", {"results": [{**result, "column": "n"}]}))
    condition = {"column": "n", "test": "is above", "value": "", "family": ""}
    text = edited(SOURCE, Add("filter", after="t"), Fill("filtered", {"conditions": [condition]}))
    assert Flow(text).steps["filtered"].form[1]["conditions"] == [condition]


@pytest.mark.parametrize(
    ("kind", "values", "field"),
    [
        ("window", {"window": "hopping", "size": "1.5 minutes", "by": ["a"]}, "size"),
        ("window", {"step": "x", "window": "hopping", "size": "2 minutes"}, "step"),
        ("window", {"size": "0.5 hours", "window": "hopping", "step": "x"}, "size"),
        ("sql", {"query": "SELECT (a FROM t"}, "query"),
        *[("top", {"count": count, "order": "lowest"}, "count") for count in ("0", "-1", "2.5")],
    ],
)
def test_a_refusal_names_its_field(kind, values, field):
    text, name = Add(kind, after="t", columns=COLUMNS).apply(Flow(SOURCE))
    with pytest.raises(FieldRefused) as refusal:
        edited(text, Fill(name, values))
    assert refusal.value.subcode == field


def test_a_rename_follows_the_option_after():
    live = "CREATE TABLE live (a TEXT) WITH (connector = 'kafka', servers = 'broker:9092', after = '{}');"
    assert edited(SOURCE + live.format("t"), Rename("t", "history")).endswith(live.format("history"))


def test_what_fits_no_form_is_free_sql():
    for query in [
        "SELECT * FROM typo",
        "SELECT * FROM t WHERE n > 1 LIMIT 3",
        "SELECT DISTINCT a FROM t",
        "SELECT a, FROM",
        "FROM t SELECT a",
    ]:
        assert Flow(f"{SOURCE}CREATE VIEW v AS {query};").steps["v"].form == ("sql", {"query": query})


def test_a_rename_follows_references_and_writes_out_what_was_named_after_the_step():
    views = """-- t
    CREATE VIEW v AS SELECT t.a, 't' AS t FROM T JOIN t AS u USING (a);
    CREATE VIEW w AS SELECT t.n FROM TUMBLE(t, ts, INTERVAL 1 DAY);
    CREATE VIEW x AS WITH t AS (SELECT * FROM t) SELECT extract(year FROM t) FROM t;"""
    assert edited(SOURCE + views, Rename("t", "new", is_running=True)) == (
        """CREATE TABLE new (a TEXT, n BIGINT) WITH (connector = 'kafka', servers = 'broker:9092', topic = 't', """
        """state_name = 't');\n-- t
    CREATE VIEW v AS SELECT t.a, 't' AS t FROM new AS T JOIN new AS u USING (a);
    CREATE VIEW w AS SELECT t.n FROM TUMBLE(new, ts, INTERVAL 1 DAY) AS t;
    CREATE VIEW x AS WITH t AS (SELECT * FROM new) SELECT extract(year FROM t) FROM t;"""
    )
    for name in ("V", "", "two\nlines"):
        with pytest.raises(UsageError):
            edited(SOURCE + views, Rename("t", name))


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_deleting_an_inserted_step_gives_the_text_back(newline):
    text = f"{SOURCE[:-1]} -- in\n\n-- out\nCREATE VIEW v AS SELECT a FROM t;\n".replace("\n", newline)
    for kind in KINDS:
        added, name = Add(kind, after="t", before=("v",), columns=COLUMNS).apply(Flow(text))
        assert [step.name for step in Flow(added).steps["v"].inputs] == [name]
        assert edited(added, Delete(name)) == text


def test_connecting_moves_a_later_input_up_with_its_comments_and_refuses_a_loop():
    other = "\n\n-- about u\nCREATE TABLE u WITH (connector = 'file', path = 'u.csv')"
    text = edited(edited(SOURCE, Add("join", after="t")).rstrip() + other, Connect("u", "joined"))
    assert text.startswith(f"{SOURCE.rstrip()}{other};\n\nCREATE VIEW joined")
    assert [step.name for step in Flow(text).steps["joined"].inputs] == ["t", "u"]
    with pytest.raises(UsageError, match="cannot contain loops"):
        edited(text, Add("filter", after="joined"), Connect("filtered", "joined"))


@pytest.mark.parametrize(
    ("connector", "option", "value"),
    [
        ("postgres", "url", "postgresql://shop:hunter2@db/shop"),
        ("postgres", "url", "postgresql://db/shop?password=hunter2"),
        ("kafka", "settings", "sasl.password=hunter2"),
        ("http", "headers", "Authorization=Bearer hunter2"),
    ],
)
def test_a_password_does_not_enter_the_file(connector, option, value):
    with pytest.raises(UsageError, match="secret") as refused:
        edited(SOURCE, Add("sink", connector, after="t"), Fill("output", {OPTION + option: value}))
    assert "hunter2" not in str(refused.value)


class PigeonSpout(SourceSpout):
    """Reads what pigeons bring to `loft`. With `is_urgent`, they fly at night."""

    def __init__(self, loft: str, *, birds: int = 3, is_urgent: bool = False, of: type | None = None) -> None:
        pass


def test_a_new_connector_gets_its_form_from_its_signature_and_docstring(monkeypatch):
    monkeypatch.setattr("rainband.sources.PigeonSpout", PigeonSpout, raising=False)
    monkeypatch.setitem(load_built_in(), "pigeon", Connector(spout="rainband.sources:PigeonSpout"))
    loft, birds, is_urgent, *_ = connector_forms.__wrapped__()["pigeon", "source"].fields
    assert (loft.label, loft.is_required, birds.kind, birds.placeholder) == ("Loft", True, "number", "3")
    assert (is_urgent.kind, is_urgent.help) == ("flag", "With `is_urgent`, they fly at night.")


def test_each_built_in_form_has_a_description_and_no_help_is_unused():
    forms = connector_forms()
    assert [key for key, form in forms.items() if key[0] in load_built_in() and not form.help] == []
    shown = {(name, field.help) for (name, _), form in forms.items() for field in form.fields}
    assert {(name, text) for name, texts in HELP.items() for text in texts.values()} <= shown


def test_the_options_that_a_connector_describes_come_first_and_in_its_words(monkeypatch):
    monkeypatch.setattr("rainband.sources.PigeonSpout", PigeonSpout, raising=False)
    options = {"birds": Option("Flock", "How many fly.")}
    pigeon = Connector(
        title="Pigeons", description="By air.", spout="rainband.sources:PigeonSpout", source_options=options
    )
    monkeypatch.setitem(load_built_in(), "pigeon", pigeon)
    form = connector_forms.__wrapped__()["pigeon", "source"]
    assert (form.title, form.help, form.group) == ("Pigeons", "By air.", "Others")
    assert [(one.label, one.is_rare) for one in form.fields[:3]] == [
        ("Flock", False),
        ("Loft", False),
        ("Is urgent", True),
    ]
    assert form.fields[0].help == "How many fly."


@pytest.mark.parametrize("name", ["generated", "file", "kafka", "postgres", "postgres-changes", "sqlite", "sql"])
def test_the_common_connectors_have_written_words_for_every_option(name):
    connector = connector_named(name)
    for side, described in (("source", connector.source_options), ("sink", connector.sink_options)):
        fields = connector_forms()[name, side].fields if (name, side) in connector_forms() else ()
        options = [one.name.removeprefix(OPTION) for one in fields if one.name.startswith(OPTION)]
        assert options[: len(described)] == list(described)
        shared = {*wording.SHARED, *wording.OF_FORMATS, *wording.OF_KEYS}
        assert set(options) <= {*described, *shared, *wording.OF_CONNECTORS[name]}
        assert sum([not one.is_rare for one in fields]) <= 7


@pytest.mark.parametrize(
    ("query", "key"),
    [
        ("SELECT * FROM lines WHERE n > 1", ["id", '"Line No"']),
        ("SELECT id, n FROM lines", []),
        ("SELECT *, unnest(tags) AS tag FROM lines", []),
        ("SELECT a.*, b.* FROM lines AS a JOIN orders AS b ON a.buyer = b.number", ["id", '"Line No"']),
        ("SELECT a.*, b.* FROM orders AS a JOIN lines AS b ON a.number = b.id", []),
        ("SELECT * FROM totals QUALIFY row_number() OVER (ORDER BY n DESC) <= 3", ["city"]),
        ("SELECT * FROM lines QUALIFY row_number() OVER (PARTITION BY id ORDER BY n DESC) <= 1", ["id"]),
        ("SELECT lower(a) AS b, c, quantile(n, 0.9) FROM lines GROUP BY ALL HAVING true", ["b", "c"]),
        ("SELECT lower(a) AS b, l.c, sum(n) + 1 FROM lines AS l GROUP BY 1, l.c", ["b", "c"]),
        ("SELECT a, sum(n) + 1 FROM lines GROUP BY a, hidden", []),
        ("SELECT FROM WHERE (", []),
    ],
)
def test_a_new_sink_gets_the_key_that_the_rows_above_it_have(query, key):
    text = f"""
        CREATE TABLE lines (id INT, "Line No" INT, PRIMARY KEY (id, "Line No")) WITH (connector = 'postgres-changes');
        CREATE TABLE orders (number INT PRIMARY KEY) WITH (connector = 'postgres-changes');
        CREATE VIEW totals AS SELECT buyer.city, count(*) AS n FROM lines GROUP BY ALL;
        CREATE VIEW v AS {query};
    """
    assert Flow(edited(text, Add("sink", "sqlite", after="v"))).steps["output"].form[1]["key"] == key
