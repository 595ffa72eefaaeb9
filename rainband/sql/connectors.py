"""The connectors of CREATE TABLE. Their options are the arguments of their classes, and of their format."""

from __future__ import annotations

import inspect
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from math import ceil
from pkgutil import resolve_name
from typing import Annotated, Any, Required

from rainband import Sink, UsageError, formats
from rainband.sinks.earlier_rows import EarlierRows
from rainband.sql.database import connect, empty
from rainband.sql.plan import Columns, JsonForm, Table
from rainband.sql.types import python_type
from rainband.tables import RedisTable, SqlTable


@dataclass(frozen=True)
class Connector:
    """Classes of `rainband.sources` and `rainband.sinks`. The option `named` defaults to the name of the table.

    `for_sink` renames options for the sink. A database is read whole, as a static table. With `has_schema`, a column
    that the source lacks is an error instead of NULL. `defaults` replace those of the spout.
    """

    spout: str = ""
    sink: str = ""
    named: str = ""
    for_sink: Mapping[str, str] = field(default_factory=dict)
    is_database: bool = False
    has_schema: bool = False
    defaults: Mapping[str, object] = field(default_factory=dict)


CONNECTORS = {
    "file": Connector("FileSpout", "FileSink", for_sink={"path": "folder"}),
    "kafka": Connector("KafkaSpout", "KafkaSink", named="topic"),
    "postgres": Connector(sink="SqlSink", named="table", is_database=True),
    "sqlite": Connector(sink="SqlSink", named="table", is_database=True),
    "postgres-changes": Connector(
        "PostgresChanges", named="table", has_schema=True, defaults={"fetch_unchanged": True}
    ),
    "sql": Connector("SqlSpout", "SqlSink", named="table", has_schema=True),
    "redis": Connector("RedisStreamSpout", "RedisSink", named="stream", for_sink={"stream": "name"}),
    "rabbitmq": Connector("RabbitSpout", "RabbitSink", named="queue"),
    "mqtt": Connector("MqttSpout", "MqttSink", named="topic"),
    "webhook": Connector("WebhookSpout"),
    "socket": Connector("SocketSpout"),
    "sse": Connector("SseSpout"),
    "websocket": Connector("WebSocketSpout"),
    "http": Connector(sink="HttpSink"),
    "print": Connector(sink="PrintSink"),
}
FORMATS: dict[str, Any] = {
    name.lower(): getattr(formats, name) for name in ("Json", "Csv", "Lines", "Raw", "Parquet", "Avro")
}
OWN_OPTIONS = {"batch_s": 1.0, "batch_rows": 200_000, "idle_s": 30.0, "parallelism": 1}
READING_OPTIONS = ("delete_if", "ttl_s")  # which some sinks have too, with their own meaning
OTHER_OPTIONS = ("op_field", "state_name", "cache_s", "cache_rows")
FROM_COLUMNS = ("of", "outputs", "event_time")


def option_names(table: Table) -> list[str]:
    connector = CONNECTORS[table.connector]
    classes = [_class("sources", connector.spout), _class("sinks", connector.sink), _format_class(table)]
    names = {name for kind in classes if kind for name in inspect.signature(kind).parameters}
    return sorted(names.union(OWN_OPTIONS, READING_OPTIONS, OTHER_OPTIONS).difference(FROM_COLUMNS))


def own_option(table: Table, name: str) -> Any:
    return table.options.get(name, OWN_OPTIONS[name])


def poll_ms(table: Table) -> int:
    """How long a source may wait for rows. It collects them for `batch_s` anyway, and each look costs CPU."""
    most_ms = 250 if table.connector == "kafka" else 100  # which fetches meanwhile, and has no sender that waits
    return ceil(most_ms * min(1.0, float(own_option(table, "batch_s"))))


def spout_of(table: Table) -> Any:
    """The spout that would read the table row by row. Raises UsageError."""
    connector = CONNECTORS[table.connector]
    kind = _class("sources", connector.spout)
    if kind is None:
        raise UsageError(f"the connector '{table.connector}' cannot be read", "Use this table after INSERT INTO")
    columns = {name: own for name, own in table.stored.items() if name not in table.options.get("metadata", ())}
    # As in DuckDB, any value of JSON can be read as text.
    untyped = ("JSON", "VARCHAR") if _format_class(table) is formats.Json else ("JSON",)
    model = model_of(columns, untyped, required=connector.has_schema) if columns else None
    options = {connector.named: table.name, **connector.defaults, **table.options, "of": model}
    if is_debezium(table):
        options["format"] = "json"
    if table.connector == "kafka" and isinstance(given := options.get("settings", {}), dict):
        options["settings"] = {"fetch.min.bytes": 65_536, "fetch.wait.max.ms": poll_ms(table), **given}
    return _made(kind, table, options)


def server_table(table: Table, keys: Sequence[str]) -> SqlTable | RedisTable:
    """What a lookup join asks for the rows with certain values in the columns `keys`. Raises UsageError."""
    options = table.options
    name = options.get(CONNECTORS[table.connector].named, options.get("name", table.name))
    if table.connector == "redis":
        return RedisTable(name, **_accepted(RedisTable, {key: options[key] for key in options.keys() - {"name"}}))
    name = f"{options['schema']}.{name}" if "schema" in options else name
    return SqlTable(name, key=keys, columns=list(table.columns), **_accepted(SqlTable, options))


def takes_deletions(table: Table) -> bool:
    return bool(table.key) and CONNECTORS[table.connector].sink in ("SqlSink", "RedisSink", "KafkaSink")


def sink_of(table: Table, columns: Columns, *, is_endless: bool = False) -> Sink:
    """Raises UsageError."""
    connector = CONNECTORS[table.connector]
    kind = _class("sinks", connector.sink)
    if kind is None:
        raise UsageError(f"the connector '{table.connector}' cannot be written", "Use this table after FROM")
    if is_debezium(table):
        raise UsageError(f"{table.name} cannot be written in Debezium's format", "Write format = 'json'")
    for name in READING_OPTIONS:
        if name in table.options and name not in inspect.signature(kind).parameters:
            raise UsageError(f"'{table.connector}' has no option {name} for writing", "Leave it out")
    given = {connector.named: table.name, **table.options}
    options = {connector.for_sink.get(name, name): value for name, value in given.items()}
    sink: Sink = _made(kind, table, {**options, "key": table.key, "of": _written_model(columns)})
    if isinstance(sink, EarlierRows):
        sink._is_result = is_endless
    return sink


def place_of(table: Table) -> dict[str, Any]:
    """Equal for tables of a script that are written into the same rows, whatever their names are."""
    options = {CONNECTORS[table.connector].named: table.name, **table.options}
    names = options.keys() - {*OWN_OPTIONS, *OTHER_OPTIONS, "delete_if", "owns_table"}
    return {"connector": table.connector, "key": table.key, **{name: options[name] for name in names}}


def is_debezium(table: Table) -> bool:
    return "debezium" in str(table.options.get("format", "")).lower()


def json_form(table: Table) -> JsonForm:
    """How its source gives the values of JSON columns. A file without a known format is taken for JSON."""
    connector, format_class = CONNECTORS[table.connector], _format_class(table)
    if is_debezium(table):
        return "either"
    if connector.is_database or connector.has_schema or (table.connector == "redis" and "format" not in table.options):
        return "either"
    return "values" if format_class in (formats.Json, None) else "either" if format_class is formats.Avro else "text"


def _class(room: str, name: str) -> Any:
    return resolve_name(f"rainband.{room}:{name}") if name else None


def _format_class(table: Table) -> Any:
    """That of the option `format`, or else the one that the path suggests."""
    name = str(table.options.get("format", "")).lower()
    if is_debezium(table):
        return formats.Json
    if name and name not in FORMATS:
        raise UsageError(f"there is no format {name!r}", f"Write one of {', '.join(FORMATS)}")
    path = table.options.get("path", ".json") if table.connector == "file" else ".json"
    suggested = [known for known in FORMATS if f".{known}" in str(path).lower()]
    return FORMATS.get(name or "".join(suggested[:1]))


def _made(kind: Any, table: Table, options: dict[str, Any]) -> Any:
    format_class = _format_class(table)
    for name, parameter in inspect.signature(kind).parameters.items():
        if parameter.default is parameter.empty and name not in options:
            raise UsageError(f"the option {name} is missing", f"Add {name} = '...' to its WITH")
    try:
        if "format" in inspect.signature(kind).parameters and format_class:
            if (own := _accepted(format_class, options)) or "format" in options:
                options["format"] = format_class(**own)
        return kind(**_accepted(kind, options))
    except (TypeError, AttributeError) as error:
        fix = "Write text in 'quotes', and numbers without"
        raise UsageError(f"an option of {table.name} has the wrong type: {error}", fix) from error


def _accepted(kind: Any, options: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in options.items() if name in inspect.signature(kind).parameters}


def model_of(columns: Columns, untyped: Collection[str] = ("JSON",), *, required: bool = False) -> Any:
    """For reading. Values for the types in `untyped` stay as they are."""
    types = {name: Any if kind in untyped else python_type(kind) for name, kind in columns.items()}
    return _model({name: Required[kind | None] for name, kind in types.items()} if required else types)


def _written_model(columns: Columns) -> Any:
    """Where Python's type leaves open how Parquet stores a column, it is annotated with Arrow's."""
    types = {name: python_type(kind) for name, kind in columns.items()}
    if vague := {name: kind for name, kind in columns.items() if types[name] is Decimal or kind == "TIMESTAMP"}:
        for column in connect().sql(empty(vague)).to_arrow_table().schema:
            types[column.name] = Annotated[types[column.name], column.type]
    return _model(types)


def _model(types: dict[str, Any]) -> Any:
    """Like a TypedDict, whose names need not be identifiers. A real one that is made here cannot be unpickled."""
    return type("Row", (), {"__annotations__": types, "__required_keys__": frozenset()})
