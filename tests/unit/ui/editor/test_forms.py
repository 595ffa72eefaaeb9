"""Every field of every form writes SQL that builds a flow. The fields are discovered, so a new option is tested too."""

from __future__ import annotations

import socket
from collections import Counter
from datetime import timedelta
from typing import Literal, Optional

import pytest

from rainband import RainbandError
from rainband.connectors import Connector
from rainband.connectors.registry import load_built_in
from rainband.sources import SourceSpout
from rainband.sql import Query
from rainband.ui.editor.edits import Add, Fill
from rainband.ui.editor.flow import Flow
from rainband.ui.editor.forms.connector_forms import OPTION, connector_forms
from rainband.ui.editor.forms.step_forms import KINDS
from rainband.ui.editor.forms.table_forms import BLANK, write_table

ORDERS = """CREATE TABLE orders (id BIGINT, city TEXT, created TIMESTAMPTZ, WATERMARK FOR created AS created)
WITH (connector = 'generated');
"""
COLUMNS = {"id": "BIGINT", "city": "TEXT", "created": "TIMESTAMPTZ"}
SERVER = "127.0.0.1:PORT"
URLS = {
    "cassandra": f"cassandras://{SERVER}/shop",
    "clickhouse": f"clickhouses://{SERVER}/shop",
    "iceberg": "sqlite:///catalog.db",
    "mongodb": f"mongodb://{SERVER}/shop",
    "mqtt": f"mqtts://{SERVER}",
    "mysql-changes": f"mysql://{SERVER}/shop",
    "nats": f"tls://{SERVER}",
    "postgres": f"postgresql://{SERVER}/shop",
    "postgres-changes": f"postgresql://{SERVER}/shop",
    "pulsar": f"pulsar+ssl://{SERVER}",
    "rabbitmq": f"amqps://{SERVER}",
    "redis": f"rediss://{SERVER}",
    "sql": "sqlite:///shop.db",
    "sqlite": "sqlite:///shop.db",
    "stomp": f"stomps://{SERVER}",
    "websocket": f"wss://{SERVER}",
}
AVRO_SCHEMA = '{"type": "record", "name": "Order", "fields": [{"name": "city", "type": "string"}]}'

# What a user types into a field, by its kind.
TYPED = {
    "column": "created",
    "columns": ["id"],
    "duration": "2 seconds",
    "list": "city",
    "number": "2",
    "pairs": "city=oslo",
    "text": "city",
    "text_or_number": "2",
}
# The same for fields whose values have a certain form, by name or by connector and name.
SPECIAL = {
    "delimiter": ";",
    "encoding": "latin-1",
    "endpoint": f"https://{SERVER}",
    "envelope": "device",
    "host": "127.0.0.1",
    "mapping": '{"mappings": {}}',
    "op_field": "change",
    "refusals": "400, 409",
    "registry": f"https://{SERVER}",
    "registry_tls": "ca=key.pem",
    "schema": AVRO_SCHEMA,
    "servers": SERVER,
    "tls": "cert=key.pem\nkey=key.pem",
    "truncate_if": "city=all",
    "url": f"https://{SERVER}",
    "vectors": "embedding=3",
    ("file", "path"): "orders.jsonl",
    ("generated", "start"): "2025-06-02 09:00",
    ("pubsub", "subscription"): "projects/shop/subscriptions/orders",
    ("pubsub", "topic"): "projects/shop/topics/orders",
    ("sql", "query"): "SELECT * FROM step",
    **{(connector, "url"): url for connector, url in URLS.items()},
}

KEYED = {"key": ["id"]}
CACHED = {**KEYED, "option.cache_s": "60"}
ONE_COLUMN = {"columns": [{"name": "city", "type": "TEXT"}]}
# What a form needs besides its required fields.
BASICS = {("cassandra", "source"): CACHED, ("clickhouse", "source"): CACHED, ("cassandra", "sink"): KEYED}
# The fields that go with a field, or with one of its values.
COMPANIONS = {
    "cache_rows": CACHED,
    "cache_s": KEYED,
    "delay": {"time": "created"},
    "delete_if": KEYED,
    "envelope": {"option.each": "events"},
    "example": {"columns": []},
    "format=avro": {"option.schema": AVRO_SCHEMA},
    "format=debezium": KEYED,
    "format=lines": ONE_COLUMN,
    "format=raw": ONE_COLUMN,
    "ordered": KEYED,
    "owns_table": KEYED,
    "registry_tls": {"option.registry": f"https://{SERVER}"},
    "secret": {"option.url": ""},
    "snapshot": {"option.follow": "true"},
    "start=committed": {"option.group": "city"},
    "truncate_if": {**KEYED, "option.delete_if": "city=oslo"},
    "ttl_s": {**KEYED, "time": "created"},
}


@pytest.fixture
def find_problem(tmp_path, monkeypatch):
    """A function that builds a flow and returns its error. The port of its servers refuses connections."""
    monkeypatch.chdir(tmp_path)
    for name in ("orders.jsonl", "key.pem", "shop.db"):
        (tmp_path / name).touch()

    def build(text):
        try:
            Query(text.replace("PORT", str(reserved.getsockname()[1]))).topology()
        except RainbandError as error:
            return str(error)
        return ""

    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield build


def list_values(connector, field):
    """Return each value that a field offers, and one that a user might type."""
    name, offered = field.name.removeprefix(OPTION), list(filter(None, field.choices))
    if field.kind == "choice":
        return offered
    if field.kind == "flag":
        return ["false" if field.placeholder == "true" else "true"]
    if field.kind == "list" and offered:
        return [", ".join(offered)]
    if field.kind == "text" and offered:
        return offered
    return [SPECIAL.get((connector, name), SPECIAL.get(name, TYPED[field.kind])), *offered]


def list_entries(form):
    """Yield what a user enters for each value of each field: that value, and those that go with it."""
    names = {field.name for field in form.fields}
    for field in form.fields:
        if field.kind in ("input", "query", "rows"):  # `write_flow` has those
            continue
        name = field.name.removeprefix(OPTION)
        for value in list_values(form.connector, field):
            entry = {other: wanted[0] for other, wanted in field.when.items() if wanted}
            entry |= COMPANIONS.get(name, {}) | COMPANIONS.get(f"{name}={value}", {})
            yield {other: entry[other] for other in entry if other in names} | {field.name: value}


def combine(entries):
    """Group the entries that can be in one form, because building a flow for each would take a minute."""
    groups = []
    for entry in entries:
        for group in groups:
            if not any(exclude_each_other(entry, other) for other in group):
                group.append(entry)
                break
        else:
            groups.append([entry])
    return groups


def exclude_each_other(entry, other):
    return any(entry[name] != other[name] for name in entry.keys() & other.keys())


def write_flow(form, entries):
    values = {**BLANK, "connector": form.connector, **BASICS.get((form.connector, form.kind), {})}
    values["columns"] = [{"name": name, "type": kind} for name, kind in COLUMNS.items()]
    for field in form.fields:
        if field.is_required or field.name in ("option.url", "option.endpoint"):
            values[field.name] = list_values(form.connector, field)[0]
    for entry in entries:
        values |= entry
    added = list(filter(None, values.get("option.metadata", "").split(", ")))
    if (form.connector, form.kind) == ("mongodb", "source") and values["key"]:
        values["key"] = ["_id"]
        added = list(dict.fromkeys([*added, "_id"]))
    values["columns"] = [*values["columns"], *[{"name": name, "type": "TEXT"} for name in added]]

    table = f"CREATE TABLE step {write_table(values, form.kind)};"
    if form.kind == "sink":
        names = ", ".join([column["name"] for column in values["columns"]])
        return f"{ORDERS}{table} INSERT INTO step SELECT {names} FROM orders;"
    if values.get("option.cache_s"):
        return f"{ORDERS}{table} SELECT step.city FROM orders JOIN step ON orders.id = step.{values['key'][0]};"
    return f"{table} SELECT * FROM step;"


def find_problems(form, entries, find_problem):
    """Yield the entries that build no flow. Some only conflict with others, so a group that fails is split."""
    problem = find_problem(write_flow(form, entries))
    if problem and len(entries) == 1:
        yield f"{entries[0]}: {problem}"
    elif problem:
        middle = len(entries) // 2
        yield from find_problems(form, entries[:middle], find_problem)
        yield from find_problems(form, entries[middle:], find_problem)


@pytest.mark.slow
@pytest.mark.parametrize(("connector", "side"), connector_forms())
def test_every_field_of_a_connector_builds_a_flow(connector, side, find_problem):
    form = connector_forms()[connector, side]
    groups = combine(list_entries(form))
    assert [problem for group in groups for problem in find_problems(form, group, find_problem)] == []


# A value for each field of a step's form. Lists of fixed values are left out, because all of theirs are tried.
JOINED = {"other": "visits", "keys": [{"left": "id", "right": "visitor"}], "take": ["page"]}
RESULTS = [{"column": "id", "name": "result"}]
STEP_VALUES = {
    "filter": {"conditions": [{"column": "city", "value": "true", "family": "text"}]},
    "split": {"column": "city", "separator": ",", "name": "part"},
    "window": {"time": "created", "size": "2 minutes", "step": "1 minute", "by": ["city"], "results": RESULTS},
    "total": {"by": ["city"], "results": RESULTS},
    "top": {"count": "2", "column": "id", "per": ["city"]},
    "lookup": JOINED,
    "join": {**JOINED, "within": "2 minutes", "time": "created", "other_time": "seen"},
    "merge": {"inputs": ["orders", "visits"]},
    "python": {"arguments": ["city"], "name": "loud"},
    "compute": {"columns": [{"name": "twice", "expression": "2 * id"}], "keep": ["city"]},
    "sql": {"query": "SELECT city FROM orders"},
}
VISITS = """CREATE TABLE visits (visitor BIGINT, page TEXT, seen TIMESTAMPTZ, WATERMARK FOR seen AS seen)
WITH (connector = 'generated');
"""


def vary_choices(fields, values):
    """Yield `values` with each choice of each field, also in rows. The other fields have their first choice."""
    first = values | {field.name: field.choices[0] for field in fields if field.kind == "choice"}
    for field in fields:
        if field.kind == "rows":
            first[field.name] = [next(vary_choices(field.fields, values[field.name][0]))]
    assert first.keys() >= {field.name for field in fields if field.name != "input"}
    yield first
    for field in fields:
        if field.kind == "choice":
            yield from [first | {field.name: choice} for choice in field.choices[1:]]
        elif field.kind == "rows":
            _, *rows = vary_choices(field.fields, values[field.name][0])
            yield from [first | {field.name: [row]} for row in rows]


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_every_field_of_a_step_builds_a_flow(kind, find_problem, tmp_path, monkeypatch):
    (tmp_path / "form_functions.py").write_text("def transform(text: str) -> str:\n    return text.upper()\n")
    monkeypatch.syspath_prepend(tmp_path)
    text, step = Add(kind, after="orders", module="form_functions").apply(Flow(ORDERS + VISITS))
    for values in vary_choices(KINDS[kind].form.fields, STEP_VALUES[kind]):
        filled, _ = Fill(step, values).apply(Flow(text))
        assert find_problem(f"{filled} SELECT * FROM {step};") == "", values


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "warns"),
    [
        ({}, True),
        ({"option.warehouse": "lake"}, False),
        ({"option.settings": "warehouse=lake"}, False),
        ({"option.secret": "lake"}, False),
        ({"option.url": "https://127.0.0.1/catalog"}, False),
    ],
)
def test_a_sql_catalog_without_a_warehouse_gets_a_warning(options, warns):
    table = write_table({**BLANK, "connector": "iceberg", "option.url": URLS["iceberg"], **options}, "sink")
    topology = Query(f"{ORDERS} CREATE TABLE lake {table}; INSERT INTO lake SELECT * FROM orders;").topology()
    assert any("has no warehouse" in warning for warning in topology.warnings) == warns


def test_no_two_fields_of_a_form_share_a_label():
    for form in [*connector_forms().values(), *[kind.form for kind in KINDS.values()]]:
        labels = Counter([field.label for field in form.fields])
        assert [label for label, count in labels.items() if count > 1] == [], form.title


def test_a_sink_with_a_key_can_give_up_the_order():
    for form in connector_forms().values():
        names = [field.name for field in form.fields]
        if form.kind == "sink":
            assert ("option.ordered" in names) == ("key" in names), form.title
    assert "ordered = false" in write_table({**BLANK, "connector": "sqlite", "option.ordered": "false"}, "sink")


@pytest.mark.parametrize(("typed", "written"), [("1700000000", "1700000000"), ("latest", "'latest'")])
def test_a_field_for_text_or_a_number_quotes_only_text(typed, written):
    assert f"start = {written})" in write_table({**BLANK, "connector": "kafka", "option.start": typed}, "source")


class KiteSpout(SourceSpout):
    def __init__(
        self,
        color: Literal["red", "blue"] = "red",
        flight_s: timedelta | float = 1.0,
        tails: Optional[int] = None,  # noqa: UP045
        tags: list[str] | None = None,
    ):
        pass


def test_the_annotations_of_another_package_choose_the_fields(monkeypatch):
    monkeypatch.setattr("rainband.sources.KiteSpout", KiteSpout, raising=False)
    monkeypatch.setitem(load_built_in(), "kite", Connector(spout="rainband.sources:KiteSpout"))
    fields = connector_forms.__wrapped__()["kite", "source"].fields[:4]
    assert [field.kind for field in fields] == ["choice", "number", "number", "list"]
    assert (fields[0].choices, fields[0].placeholder) == (("", "red", "blue"), "red")
