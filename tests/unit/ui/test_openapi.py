"""The document of the REST API says all there is."""

from __future__ import annotations

import json
from pathlib import Path

import jsonschema
import pytest
from starlette.applications import Starlette
from starlette.routing import Mount, Route

from rainband import LocalCluster
from rainband.core.clock import SystemClock
from rainband.ui.access import Role
from rainband.ui.app import Served, make_app
from rainband.ui.audit import AuditLog
from rainband.ui.cluster_view import ClusterView
from rainband.ui.openapi import DOCUMENT


def test_every_route_is_documented_and_says_who_may_use_it(tmp_path: Path) -> None:
    with LocalCluster(virtual_clock=True) as cluster:
        audit = AuditLog(tmp_path / "audit.log", SystemClock())
        app = make_app(Served(ClusterView(cluster), audit, lambda _: None, False, lambda: True))
    assert isinstance(app, Starlette)
    found = {}
    todo = [("", route) for route in app.routes]
    while todo:
        prefix, route = todo.pop()
        if isinstance(route, Mount) and route.routes:
            todo += [(prefix + route.path, inner) for inner in route.routes]
            continue
        if isinstance(route, Mount):
            assert route.path in ("", "/monitoring")  # files, which anybody with a token may read
            continue
        assert isinstance(route, Route)
        (method,) = (route.methods or set()) - {"HEAD"}
        operation = DOCUMENT["paths"][prefix + route.path][method.lower()]
        found[prefix + route.path, method] = operation["x-role"]
        assert operation["summary"]
    assert {role for (_, method), role in found.items() if method == "POST"} == {Role.OPERATE, Role.QUERY}
    assert {role for (_, method), role in found.items() if method == "GET"} == {Role.READ}
    assert len(found) == sum(len(methods) for methods in DOCUMENT["paths"].values())


@pytest.mark.parametrize("record", ["Statistics", "ComponentStatistics", "TaskStatistics", "ErrorRecord"])
def test_every_field_of_a_record_has_a_description(record) -> None:
    properties = DOCUMENT["components"]["schemas"][record]["properties"]
    assert [name for name, schema in properties.items() if not schema.get("description")] == []


@pytest.mark.slow
def test_all_that_is_referred_to_is_there() -> None:
    text = json.dumps(DOCUMENT)
    for name, schema in DOCUMENT["components"]["schemas"].items():
        jsonschema.Draft202012Validator.check_schema(schema)
        assert f'"#/components/schemas/{name}"' in text
    assert text.count('"#/components/schemas/') == sum(
        text.count(f'"#/components/schemas/{name}"') for name in DOCUMENT["components"]["schemas"]
    )


@pytest.mark.parametrize(("name", "field"), [("Statistics", "failed"), ("Diagnosis", "cure"), ("Problem", "fix")])
def test_answers_have_every_field(name: str, field: str) -> None:
    schema = DOCUMENT["components"]["schemas"][name]
    assert field in schema["required"]
    assert "type" not in schema["properties"]
