"""The form of each connector. Its fields are the arguments of its classes, so a new connector needs no code here.

The options that a connector describes come first. The others are described in `wording` and `option_help` or, for a
connector of another package, by the docstring of its class.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Collection, Iterator
from functools import cache
from typing import Any

from msgspec.structs import replace

from rainband.connectors.description import Connector, Option
from rainband.connectors.registry import connector_named, usable_connectors
from rainband.sql.connectors import DELIVERIES, FORMAT_OPTIONS, FORMATS, FROM_COLUMNS, OWN_OPTIONS, arguments_of
from rainband.ui.editor.forms.fields import Field, FieldKind, Form
from rainband.ui.editor.forms.labels import GROUPS, OF_CONNECTORS, OF_FORMATS, OF_KEYS, SHARED, plain_label
from rainband.ui.editor.forms.option_help import HELP
from rainband.ui.editor.forms.option_values import LEFT_OUT, OFFERED, OFFERED_BY_FORMATS, offered_formats

OPTION = "option."  # begins the names of the fields that stand for options
USUAL = ("url", "secret")  # of a connector that describes no options
TYPES = ("TEXT", "BIGINT", "DOUBLE", "BOOLEAN", "TIMESTAMPTZ", "DATE", "DECIMAL(18,2)", "TEXT[]", "JSON")
# These belong to SQL, and not to a class. Each has its kind, and the role of the classes that it goes with.
OF_SQL: dict[str, tuple[FieldKind, str]] = {
    "cache_s": ("number", "table"),
    "cache_rows": ("number", "table"),
    "batch_s": ("number", "spout"),
    "batch_rows": ("number", "spout"),
    "idle_s": ("number", "spout"),
    "outage_hold_s": ("number", "spout"),
    "ttl_s": ("number", "spout"),
    "delete_if": ("pairs", "spout"),
    "op_field": ("text", "sink"),
    "parallelism": ("number", ""),
    "state_name": ("text", ""),
}
KINDS_BY_TYPE: dict[str, FieldKind] = {
    "bool": "flag",
    **dict.fromkeys(("int", "float", "Seconds", "timedelta"), "number"),
    **dict.fromkeys(("Sequence", "list", "tuple"), "list"),
    **dict.fromkeys(("Mapping", "dict"), "pairs"),
}
ONLY_FOR_WRITING = ("delete_if", "truncate_if", "owns_table", "vectors", "wal")
ONLY_FOR_READING = ("each", "envelope")
COLUMNS = Field(
    "columns", "Columns", "rows", "A type may also be a formula, such as `AS epoch_ms(millis)`.", "Add a column",
    fields=(Field("name", "Name", placeholder="name"), Field("type", "Type", "sql", placeholder="type", choices=TYPES)),
)  # fmt: skip
KEY = Field("key", "Key", "columns", "A row replaces the earlier row with the same key.", of="")
ORDERED = Field(f"{OPTION}ordered", OF_KEYS["ordered"].label, "flag", OF_KEYS["ordered"].help, "true", is_rare=True)
KEY_OF_CHANGES = "An update replaces the row with its key. Without a key, each change is a row, with its type in `op`."
KEY_OF_COMMITS = "With a key, it follows updates and deletions too. Without one, it stops at the first of them."
EVENT_TIME = (
    Field("time", "Event time", "column", "When the event occurred. Windows require it.", of="", family="time"),
    Field("delay", "Wait for late rows for", "duration", when={"time": ()}),
)


@cache
def connector_forms() -> dict[tuple[str, str], Form]:
    """By connector, and "source" or "sink", in the order of the menu."""
    forms = {}
    groups = {name: _group_of(name, connector) for name, connector in usable_connectors().items()}
    places = [name for group, names in GROUPS.items() for name in (*names, *groups) if groups.get(name) == group]
    for name in dict.fromkeys(places):
        connector = connector_named(name)
        form = Form("", connector.title or name.capitalize(), "", (), name, groups[name])
        sink = connector.load("sink")
        if source := connector.load("spout") or (sink if connector.is_database else connector.load("table")):
            fields = _source_fields(name, source)
            about = connector.description or "".join(_documented(source)[:1])
            forms[name, "source"] = replace(form, kind="source", help=about, fields=fields)
        if sink:
            about = connector.sink_description or connector.description or "".join(_documented(sink)[:1])
            forms[name, "sink"] = replace(form, kind="sink", help=about, fields=_sink_fields(name, sink))
    return forms


def missing_option(connector: str, side: str, given: Collection[str]) -> Field | None:
    """The first field of its form that must be filled in, and is not among the `given` options."""
    form = connector_forms().get((connector, side))
    for field in form.fields if form else ():
        option = field.name.removeprefix(OPTION)
        is_address = option == "url" and not (field.is_rare or field.placeholder)
        spellings = {option, "secret" if is_address else connector_named(connector).for_sink.get(option)}
        if (field.is_required or is_address) and spellings.isdisjoint(given):
            return field
    return None


def _group_of(name: str, connector: Connector) -> str:
    other = "Databases" if connector.table or connector.gives_changes else "Others"
    return next((group for group, names in GROUPS.items() if name in names), other)


def _source_fields(name: str, kind: type) -> tuple[Field, ...]:
    connector = connector_named(name)
    options, rare_key = _options(name, kind, "source"), replace(KEY, is_rare=True)
    if not connector.spout:
        unused = ONLY_FOR_WRITING if connector.is_database else {*list(arguments_of(kind))[:1], "columns"}
        options = [one for one in options if one.name.removeprefix(OPTION) not in {*unused} - {connector.named}]
        return (*options, COLUMNS, KEY if connector.needs_key else rare_key)
    if connector.takes_key:
        return (*options, replace(KEY, help=KEY_OF_COMMITS), *EVENT_TIME, COLUMNS)
    if connector.gives_changes:
        return (*options, replace(KEY, help=KEY_OF_CHANGES), COLUMNS, *[replace(t, is_rare=True) for t in EVENT_TIME])
    return (*options, *EVENT_TIME, COLUMNS, rare_key)


def _sink_fields(name: str, kind: type) -> tuple[Field, ...]:
    return (
        Field("input", "Input", "input", when={"_is_plain": ()}),
        Field("query", "Rows to write", "query", when={"query": ()}),
        *_options(name, kind, "sink"),
        *([KEY, ORDERED] if "key" in arguments_of(kind) else []),
        replace(COLUMNS, help="If you list none, the table has the columns of its input.", is_rare=True),
    )


def _options(name: str, kind: type, side: str) -> list[Field]:
    connector = connector_named(name)
    outer = {inner: option for option, inner in connector.for_sink.items()} if side == "sink" else {}
    if connector.named and kind is connector.load("table"):  # whose first argument gets that option
        outer = dict.fromkeys(list(arguments_of(kind))[:1], connector.named)
    fields = {outer.get(field.name, field.name): field for field in _parameters(kind)}
    if "format" in fields:
        _add_format_fields(fields, offered_formats(name, kind, side), side)
    roles = {"", "sink"} if side == "sink" else {"", *[role for role in ("spout", "table") if getattr(connector, role)]}
    for option, (field_kind, role) in OF_SQL.items():
        if role in roles:
            fields.setdefault(option, Field(option, "", field_kind, placeholder=f"{OWN_OPTIONS.get(option, '')}"))
    if side == "sink" and getattr(kind, "allows_at_least_once", False):
        fields["delivery"] = Field("delivery", "", "choice", choices=("", *DELIVERIES), placeholder="exactly-once")
    if connector.named in fields:
        named = replace(fields[connector.named], is_required=False, placeholder="the name of this step")
        fields[connector.named] = named
    described = connector.sink_options if side == "sink" else connector.source_options
    usual = [*described, *[option for option, field in fields.items() if field.is_required]]
    usual += [] if described else [connector.named, *USUAL]
    return [
        _worded(name, option, fields[option], described.get(option), is_rare=option not in usual)
        for option in dict.fromkeys([*usual, *fields])
        if option in fields and option not in LEFT_OUT.get((name, side), ())
    ]


def _add_format_fields(fields: dict[str, Field], formats: list[str], side: str) -> None:
    """Add the choice of a format, and the options of each, which are shown once it is chosen."""
    choices = ("", *formats, "debezium") if side == "source" else ("", *formats)
    fields["format"] = Field("format", "", "choice", choices=choices, placeholder="automatic")
    for format_name in formats:
        for field in _parameters(FORMATS[format_name]):
            option = FORMAT_OPTIONS.get(field.name, field.name)
            if side == "sink" and option in ONLY_FOR_READING:
                continue
            known = fields.setdefault(option, replace(field, when={f"{OPTION}format": ()}))
            is_shared = format_name == "json" and side == "source" and option.startswith("registry")
            names = (format_name, "debezium") if is_shared else (format_name,)
            when = {key: (*earlier, *names) for key, earlier in known.when.items()}
            fields[option] = replace(known, when=when)


def _worded(connector: str, option: str, field: Field, words: Option | None, is_rare: bool) -> Field:
    words = words or (OF_FORMATS if field.when else OF_CONNECTORS.get(connector, {})).get(option)
    if words is None:
        shared = SHARED.get(option, Option(plain_label(option)))
        words = Option(shared.label, shared.help or HELP.get(connector, {}).get(option, field.help))
    offered = OFFERED_BY_FORMATS.get(option) if field.when else OFFERED.get((connector, option))
    field = replace(field, **(offered or {}))
    return replace(field, name=OPTION + option, label=words.label, help=words.help, is_rare=is_rare)


def _parameters(kind: type) -> Iterator[Field]:
    sentences = _documented(kind)[1:]
    for name, parameter in arguments_of(kind).items():
        if name not in (*FROM_COLUMNS, "key"):
            default, is_required = parameter.default, parameter.default is parameter.empty
            shown = "" if is_required or default in (None, "", ()) else _shown(default)
            text = " ".join([sentence for sentence in sentences if re.search(rf"`{name}\b", sentence)][:2])
            field = _field_for(name, str(parameter.annotation))
            yield replace(field, help=text, placeholder=shown, is_required=is_required)


def _documented(kind: type) -> list[str]:
    """Return the sentences in the docstring of another package's class, up to its first example."""
    if kind.__module__.startswith("rainband."):
        return []
    text = inspect.cleandoc(kind.__doc__ or "").partition(">>>")[0]
    return re.split(r"(?<=\.) (?=[A-Z`\"])", " ".join(text.split()))


def _shown(default: Any) -> str:
    return (
        ", ".join(map(str, default))
        if isinstance(default, tuple)
        else str(default).lower()
        if isinstance(default, bool)
        else str(default)
    )


def _field_for(name: str, annotation: str) -> Field:
    """Return a field for the first type that an annotation allows. A `Literal` of strings gives a list of choices."""
    bare = re.sub(r"<class '|\b(collections\.abc|typing|datetime)\.|\b(Optional|Union)\[|^None \| ", "", annotation)
    types = [re.split(r"\W", part)[0] for part in re.split(r" \| |, ", bare)]
    if types[0] == "Literal" and (choices := re.findall(r"'([^']+)'", bare)):
        return Field(name, "", "choice", choices=("", *choices))
    kind = KINDS_BY_TYPE.get(types[0], "text")
    if kind in ("text", "number") and "str" in types and {"int", "float"} & set(types):
        kind = "text_or_number"
    return Field(name, "", kind)
