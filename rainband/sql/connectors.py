"""The connectors of CREATE TABLE. Their options are the arguments of their classes, and of their format."""

from __future__ import annotations

import inspect
from collections.abc import Mapping
from dataclasses import dataclass, field
from pkgutil import resolve_name
from typing import Any

from rainband import Sink, UsageError, formats
from rainband.sql.plan import Columns, Table
from rainband.sql.types import python_type


@dataclass(frozen=True)
class Connector:
    """Classes of `rainband.sources` and `rainband.sinks`. The option `named` defaults to the name of the table.

    `for_sink` renames options for the sink. A database is read whole, as a static table.
    """

    spout: str = ""
    sink: str = ""
    named: str = ""
    for_sink: Mapping[str, str] = field(default_factory=dict)
    is_database: bool = False


CONNECTORS = {
    "file": Connector("FileSpout", "FileSink", for_sink={"path": "folder"}),
    "kafka": Connector("KafkaSpout", "KafkaSink", named="topic"),
    "postgres": Connector(sink="SqlSink", named="table", is_database=True),
    "sqlite": Connector(sink="SqlSink", named="table", is_database=True),
    "print": Connector(sink="PrintSink"),
}
FORMATS: dict[str, Any] = {
    name.lower(): getattr(formats, name) for name in ("Json", "Csv", "Lines", "Raw", "Parquet", "Avro")
}
OWN_OPTIONS = {"batch_s": 1.0, "batch_rows": 200_000, "idle_s": 30.0, "parallelism": 1}
FROM_COLUMNS = ("of", "outputs", "event_time")


def option_names(table: Table) -> list[str]:
    connector = CONNECTORS[table.connector]
    classes = [_class("sources", connector.spout), _class("sinks", connector.sink), _format_class(table)]
    names = {name for kind in classes if kind for name in inspect.signature(kind).parameters}
    return sorted(names.union(OWN_OPTIONS).difference(FROM_COLUMNS))


def own_option(table: Table, name: str) -> Any:
    return table.options.get(name, OWN_OPTIONS[name])


def spout_of(table: Table) -> Any:
    """The spout that would read the table row by row. Raises UsageError."""
    kind = _class("sources", CONNECTORS[table.connector].spout)
    if kind is None:
        raise UsageError(f"the connector '{table.connector}' cannot be read", "Use this table after INSERT INTO")
    columns = {name: own for name, own in table.stored.items() if name not in table.options.get("metadata", ())}
    return _made(kind, table, {**table.options, "of": model_of(columns) if columns else None})


def sink_of(table: Table, columns: Columns) -> Sink:
    """Raises UsageError."""
    connector = CONNECTORS[table.connector]
    kind = _class("sinks", connector.sink)
    if kind is None:
        raise UsageError(f"the connector '{table.connector}' cannot be written", "Use this table after FROM")
    options = {connector.for_sink.get(name, name): value for name, value in table.options.items()}
    sink: Sink = _made(kind, table, {**options, "key": table.key, "of": model_of(columns, json=str)})
    return sink


def _class(room: str, name: str) -> Any:
    return resolve_name(f"rainband.{room}:{name}") if name else None


def _format_class(table: Table) -> Any:
    """That of the option `format`, or else the one that the path suggests."""
    name = str(table.options.get("format", "")).lower()
    if "debezium" in name:
        raise UsageError("inputs with updates or deletions are not supported", "Read each change as a row of JSON")
    if name and name not in FORMATS:
        raise UsageError(f"there is no format {name!r}", f"Write one of {', '.join(FORMATS)}")
    suggested = [known for known in FORMATS if f".{known}" in str(table.options.get("path", ".json")).lower()]
    return FORMATS.get(name or "".join(suggested[:1]))


def _made(kind: Any, table: Table, options: dict[str, Any]) -> Any:
    options = {CONNECTORS[table.connector].named: table.name, **options}
    format_class = _format_class(table)
    if "format" in inspect.signature(kind).parameters and format_class:
        if (own := _accepted(format_class, options)) or "format" in options:
            options["format"] = format_class(**own)
    for name, parameter in inspect.signature(kind).parameters.items():
        if parameter.default is parameter.empty and name not in options:
            raise UsageError(f"the option {name} is missing", f"Add {name} = '...' to its WITH")
    return kind(**_accepted(kind, options))


def _accepted(kind: Any, options: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in options.items() if name in inspect.signature(kind).parameters}


def model_of(columns: Columns, json: Any = Any) -> Any:
    """Like a TypedDict, whose names need not be identifiers. A real one that is made here cannot be unpickled."""
    types = {name: json if kind == "JSON" else python_type(kind) for name, kind in columns.items()}
    return type("Row", (), {"__annotations__": types, "__required_keys__": frozenset()})
