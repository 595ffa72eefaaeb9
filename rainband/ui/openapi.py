"""The OpenAPI 3.1 document of the REST API, generated from the table of endpoints and the types of their answers."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import msgspec

from rainband.build import VERSION
from rainband.records.descriptions import describe_fields
from rainband.records.record import Record
from rainband.ui.access import JSON, Role
from rainband.ui.answers import Problem
from rainband.ui.endpoints import ENDPOINTS, EVENTS, Endpoint, Question

REFERENCE = "#/components/schemas/{name}"
USERS_OWN = ("gauges", "counters")  # they may contain NaN, which becomes null in JSON
FAULTS = {
    "400": "Invalid request", "401": "A token is needed", "403": "Not allowed", "404": "Not found",
    "409": "Rejected by the cluster", "500": "Internal error", "503": "Nimbus is unreachable", "504": "Timeout",
}  # fmt: skip


def document(endpoints: Sequence[Endpoint]) -> dict[str, Any]:
    """The OpenAPI document for `endpoints`."""
    answers = [endpoint.answer for endpoint in endpoints if endpoint.answer is not str]
    schemas = msgspec.json.schema_components([*answers, Problem], ref_template=REFERENCE)[1]
    for name, schema in schemas.items():
        _as_answered(name, schema)
    _add_field_descriptions(schemas)
    paths: dict[str, dict[str, Any]] = {}
    for endpoint in endpoints:
        paths.setdefault(endpoint.path, {})[endpoint.method.lower()] = _operation(endpoint)
    return {
        "openapi": "3.1.0",
        "info": {"title": "rainband", "version": VERSION, "summary": "Observe and control topologies"},
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    }


def _as_answered(name: str, schema: dict[str, Any]) -> None:
    """Adapt the schema of a record: answers have all fields and, unlike messages between processes, no tag."""
    properties = schema.get("properties")
    if properties is None:
        return
    if list(properties.get("type", ())) == ["enum"]:
        del properties["type"]
    schema["required"] = ["states"] if name == "FoundStates" else list(properties)
    for field, found in properties.items():
        if field in USERS_OWN or name == "Distribution":
            properties[field] = _or_null(found)


def _add_field_descriptions(schemas: dict[str, Any]) -> None:
    """Give the properties of each record the descriptions that the API reference shows."""
    for record in Record.__subclasses__():
        if record.__name__ in schemas and record.__module__.startswith("rainband.records."):
            properties = schemas[record.__name__].get("properties", {})
            for field, description in describe_fields(record).items():
                if field in properties:
                    properties[field]["description"] = description


def _or_null(schema: Any) -> Any:
    """The schema, with null allowed for each number that may be fractional."""
    if isinstance(schema, list):
        return [_or_null(part) for part in schema]
    if not isinstance(schema, dict):
        return schema
    return {
        key: ["number", "null"] if (key, part) == ("type", "number") else _or_null(part) for key, part in schema.items()
    }


def _operation(endpoint: Endpoint) -> dict[str, Any]:
    """One method of one path."""
    _, types = msgspec.json.schema_components([endpoint.given], ref_template=REFERENCE)
    wanted = types[endpoint.given.__name__]
    named = re.findall(r"{(\w+)}", endpoint.path)
    parameters = [{"name": name, "in": "path", "required": True, "schema": {"type": "string"}} for name in named]
    with_token = {"token": [role.value for role in Role if role.includes(endpoint.role)]}
    found: dict[str, Any] = {
        "summary": endpoint.summary,
        "operationId": "_".join([endpoint.method.lower(), *re.findall(r"\w+", endpoint.path)]),
        "security": [with_token] if endpoint.path.startswith("/api") else [{}, with_token],
        "x-role": endpoint.role.value,
    }
    if endpoint.method == "GET":
        parameters += [
            {"name": name, "in": "query", "required": False, "schema": schema}
            for name, schema in wanted["properties"].items()
        ]
    else:
        found["requestBody"] = {"required": True, "content": {JSON: {"schema": _written_out(wanted, types)}}}
    if parameters:
        found["parameters"] = parameters
    problem = {JSON: {"schema": {"$ref": REFERENCE.format(name=Problem.__name__)}}}
    content = {endpoint.media.partition(";")[0]: _content(endpoint)}
    found["responses"] = {"200": {"description": endpoint.summary, "content": content}}
    found["responses"] |= {status: {"description": text, "content": problem} for status, text in FAULTS.items()}
    return found


def _written_out(schema: Any, types: dict[str, Any]) -> Any:
    """The schema of a body, with those of its parts in place of references: the document lists only answers."""
    if isinstance(schema, list):
        return [_written_out(part, types) for part in schema]
    if not isinstance(schema, dict):
        return schema
    if "$ref" in schema:
        return _written_out(types[schema["$ref"].rpartition("/")[2]], types)
    return {key: _written_out(part, types) for key, part in schema.items() if key != "discriminator"}


def _content(endpoint: Endpoint) -> dict[str, Any]:
    """The content of an answer. The schema of a stream describes one event, whose data is JSON."""
    if endpoint.answer in (str, dict):
        return {"schema": {"type": "string" if endpoint.answer is str else "object"}}
    reference = {"$ref": REFERENCE.format(name=endpoint.answer.__name__)}
    if endpoint.media == EVENTS:
        problem = {"$ref": REFERENCE.format(name=Problem.__name__)}
        data = {"type": "string", "contentMediaType": JSON, "contentSchema": {"anyOf": [reference, problem]}}
        return {"schema": {"type": "object", "properties": {"event": {"type": "string"}, "data": data}}}
    return {"schema": reference}


def _answer(_view: object, _asked: Question) -> object:
    return DOCUMENT


DESCRIPTION = Endpoint("/api/openapi.json", "This document", dict, _answer)
DESCRIBED = (*ENDPOINTS, DESCRIPTION)
DOCUMENT = document(DESCRIBED)


def described(more: Sequence[Endpoint]) -> tuple[Endpoint, ...]:
    """All endpoints, those in `more` among them, and the one that describes them."""
    whole = document([*DESCRIBED, *more])
    return (*ENDPOINTS, *more, replace(DESCRIPTION, respond=lambda _view, _asked: whole))
