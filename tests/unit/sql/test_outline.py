"""A job is shown with the names that its author wrote, whatever components it runs as."""

from types import SimpleNamespace

import msgspec
import pytest

from rainband import LocalCluster
from rainband.cli import options
from rainband.cli.main import run
from rainband.cli.text.failures import describe_error
from rainband.cli.text.monitor_text import explanations
from rainband.records.heartbeats import ErrorRecord
from rainband.sql import Query
from rainband.topology.plan import Plan

TABLES = """
CREATE TABLE orders (id INT, customer INT, cents VARCHAR) WITH (connector = 'file', path = 'o.csv', follow = true);
CREATE TABLE customers (id INT, name VARCHAR) WITH (connector = 'file', path = 'c.csv');
CREATE TABLE output (PRIMARY KEY (name)) WITH (connector = 'sqlite', url = 'sqlite:///out.db');
"""
SHOP = f"""{TABLES}
CREATE VIEW paid AS SELECT customer, cents::INT AS cents FROM orders WHERE id > 0;
CREATE VIEW known AS SELECT * FROM customers WHERE id > 0;
CREATE VIEW Named AS SELECT name, cents FROM paid JOIN known ON customer = known.id;
CREATE VIEW totals AS WITH inner_one AS (SELECT * FROM named) SELECT name, sum(cents) AS n FROM inner_one GROUP BY ALL;
CREATE VIEW unused AS SELECT * FROM totals;
INSERT INTO output SELECT * FROM totals;
"""
CHANGES = """CREATE TABLE {0} (id INT PRIMARY KEY, name VARCHAR)
WITH (connector = 'postgres-changes', url = 'postgresql://127.0.0.1/shop', slot = 's');"""
MIRROR = "CREATE TABLE {0} (PRIMARY KEY (name)) WITH (connector = 'sqlite', url = 'sqlite:///out.db');"
OTHERS = {
    "select": "SELECT name, count(*) FROM 'c.csv' GROUP BY name ORDER BY 2 LIMIT 1",
    "no input": "CREATE VIEW one AS SELECT 1 AS n; CREATE VIEW two AS SELECT n FROM one; SELECT * FROM two",
    "replaced view": f"""{TABLES} CREATE VIEW v AS SELECT id FROM orders;
        CREATE OR REPLACE VIEW v AS SELECT * FROM v JOIN customers USING (id); SELECT * FROM v""",
    "subqueries": f"""{TABLES} CREATE VIEW big AS SELECT * FROM orders WHERE id > 5; CREATE TABLE middle (id INT);
        INSERT INTO middle SELECT id FROM orders; CREATE VIEW every AS SELECT * FROM middle;
        SELECT id FROM every a WHERE EXISTS (SELECT 1 FROM big b WHERE b.customer = a.id)""",
    "run as a whole": """CREATE VIEW a AS SELECT * FROM 'c.csv'; CREATE VIEW b AS SELECT * FROM a;
        SELECT COLUMNS('n.*') FROM b""",
    "two inserts": f"""{TABLES} CREATE VIEW n AS SELECT cents AS name, count(*) AS n FROM orders GROUP BY ALL;
        INSERT INTO output SELECT * FROM n WHERE n > 1; INSERT INTO output SELECT * FROM n WHERE n = 1""",
    "changes": f"""{CHANGES.format("a")} {MIRROR.format("x")} CREATE VIEW v AS SELECT name, count(*) FROM a GROUP BY 1;
        INSERT INTO x SELECT * FROM v""",
    "transactions": f"""SET consistency = 'transaction'; {CHANGES.format("a")} {CHANGES.format("b")}
        {MIRROR.format("x")} {MIRROR.format("y")} INSERT INTO x SELECT name FROM a; INSERT INTO y SELECT name FROM b""",
}


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "o.csv").write_text("id,customer,cents\n1,1,5\n2,1,many\n")
    (tmp_path / "c.csv").write_text("id,name\n1,ann\n")


def test_steps_have_all_their_inputs_and_say_where_their_rows_are_counted():
    outline = Query(SHOP).topology().plan.outline
    assert {step.name: (step.kind, step.inputs, step.counted_at, step.shared_with) for step in outline.steps} == {
        "orders": ("source", (), "orders", ()),
        "paid": ("view", ("orders",), "output-totals-input", ("Named", "totals")),
        "customers": ("static", (), "", ()),
        "known": ("static", ("customers",), "", ()),
        "Named": ("view", ("paid", "known"), "output-totals-input", ("paid", "totals")),
        "totals": ("view", ("Named",), "output-totals-input", ("paid", "Named")),
        "output": ("sink", ("totals",), "output", ()),
    }
    assert outline.labels == {
        "output-totals-input": "paid, Named → totals",
        "output-totals": "state of totals",
        "output-rows": "totals → output",
        "result-static-start": "start of customers",
        "result-static": "check of customers",
    }


@pytest.mark.parametrize("text", OTHERS.values(), ids=OTHERS)
def test_each_component_has_a_name_of_the_user_and_each_step_that_flows_has_a_rate(text):
    plan = Query(text).topology().plan
    steps = {step.name: step for step in plan.outline.steps}
    own = {name for name in plan.components if not name.startswith("__")}
    assert own - steps.keys() <= plan.labels.keys() <= own
    assert len(set(plan.labels.values())) == len(plan.labels)
    for step in steps.values():
        assert set(step.inputs) <= steps.keys()
        assert set(step.components) <= own
        assert step.counted_at in ([""] if step.kind == "static" else step.components)


def test_a_view_that_begins_a_join_in_parentheses_does_not_hide_the_other_table():
    text = f"""{CHANGES.format("a")} {CHANGES.format("b")} {CHANGES.format("c")} CREATE VIEW v AS FROM b WHERE id > 0;
        SELECT a.id, c.name FROM a LEFT JOIN (v JOIN c ON v.id = c.id) ON a.id = v.id"""
    inputs = {step.name: set(step.inputs) for step in Query(text).topology().plan.outline.steps}
    assert (inputs["result"], inputs["v"]) == ({"a", "v", "c"}, {"b"})


def test_tables_that_change_are_counted_where_they_are_read_and_written():
    steps = Query(OTHERS["changes"]).topology().plan.outline.steps
    assert {step.name: step.counted_at for step in steps} == {"a": "a", "v": "x-aggregate-input", "x": "x"}


def test_a_sink_says_how_its_rows_replace_and_delete_earlier_ones():
    text = f"""{TABLES} {CHANGES.format("a")} INSERT INTO output SELECT name, id AS op FROM a;
    CREATE TABLE log WITH (connector = 'print', op_field = 'change'); INSERT INTO log SELECT * FROM a;
    CREATE TABLE audit WITH (connector = 'print'); INSERT INTO audit SELECT 'delete' AS op FROM orders"""
    steps = Plan.decode(Query(text).topology().plan.encode()).steps
    assert {step.name: (step.key, step.delete_if) for step in steps if step.kind == "sink"} == {
        "output": (("name",), {"op_1": "delete"}),
        "log": ((), {"change": "delete"}),
        "audit": ((), {}),
    }


def test_the_outline_is_stored_without_changing_the_digest_and_without_the_text():
    plan = Query(f"{SHOP} -- a remark").topology().plan
    bare = msgspec.structs.replace(plan, outline=msgspec.UNSET)
    assert Plan.decode(plan.encode()).outline == plan.outline
    assert ("outline" in msgspec.msgpack.decode(bare.encode()), b"a remark" in plan.encode()) == (False, False)
    assert (Plan.decode(bare.encode()).labels, bare.digest()) == ({}, plan.digest())


def test_the_errors_of_a_view_are_found_by_its_name(monkeypatch, capsys):
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(Query(SHOP).topology("shop"))
        errors = [ErrorRecord(name, 1, "host", 6700, 0.0, "no") for name in ("orders", "output-totals")]
        monkeypatch.setattr(running, "errors", lambda: errors)
        monkeypatch.setattr(options, "connect", lambda *_: SimpleNamespace(topology=lambda _: running))
        assert run(["errors", "shop", "totals"]) == 0
    assert capsys.readouterr().out.split(" ", 2)[2] == "state of totals task 1 on host:6700: no\n"


@pytest.mark.slow
def test_health_and_errors_name_the_views():
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(Query(SHOP).topology("shop"))
        now = running.wait_until(lambda now: any(found.component for found in now.health.findings), 60)
    assert now.health.findings[0].component == "output-totals-input"
    assert explanations(now)[0].startswith("`paid, Named → totals` has dead-lettered 1 row")
    error = ErrorRecord("output-rows", 1, "host", 6700, 0.0, "no")
    assert describe_error(error, labels=now.labels) == "totals → output: no"
