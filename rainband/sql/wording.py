"""Connectors and formats give their fixes as arguments in Python. In SQL, these are options of CREATE TABLE."""

from __future__ import annotations

import re

REWRITES = {
    r"Name the fields with outputs=\[\.\.\.\] or of=Model": "List its columns in CREATE TABLE",
    r", or give the field a default with of=": "",
    r"event_time is (?=-?\d)": "it is ",
    **{
        rf"Say how to read it, for example event_time=EventTime\(.(.+?)., unit=.{unit}.\)": (
            rf"Declare it as BIGINT, and add a column such as moment AS {function}(\1)"
        )
        for unit, function in {"ms": "epoch_ms", "us": "make_timestamp", "ns": "make_timestamp_ns"}.items()
    },
    # Only CSV has options for times, so the fix that suits every format comes first.
    r"(?:Name it, for example|Say which) with (format=Csv.*), or with EventTime\(.*\)(?: or unit=)?": (
        r"Declare it as TEXT, and add a column such as moment AS strptime(text, '%d/%m/%Y %H:%M'). Or read CSV with \1"
    ),
    r"another format=, such as Csv\(\) or Json\(\)": 'another format, such as format="csv" or format="json"',
    r"(?:format=)?(?:Csv|Json|Avro)\((\w+=[^()]*)\)": r"\1",
    r"^\w+(?:Spout|Sink): ": "",
}
# The first choice skips quoted values from the data, which must stay as they are.
ARGUMENT = re.compile(r"""(?<!\w)'[^']*'|(?<= )([a-z_]+)=(True|False|URL|"[^"]*")""")
VALUES = {"True": "true", "False": "false", "URL": "'URL'"}
INTERNAL_NAME = re.compile(r"(?<![\w./-])__(?:table_)?(\w+)")
OF_SUBQUERY = re.compile(r"(subquery|correlated|set)\d+")


def without_internal_names(message: str, script: str) -> str:
    """The planner's names begin with two underscores. Those for tables end in the name that the `script` uses."""
    words = set(re.findall(r"\w+", script.lower()))

    def shown(found: re.Match[str]) -> str:
        if found[0].lower() in words:
            return found[0]
        if OF_SUBQUERY.fullmatch(found[1]):
            return "(SELECT ...)"
        return found[1] if found[1].lower() in words else "..."

    return INTERNAL_NAME.sub(shown, message)


def in_sql(message: str) -> str:
    for pattern, replacement in REWRITES.items():
        message = re.sub(pattern, replacement, message)
    reworded = ARGUMENT.sub(_option, message)
    return message if reworded == message else f"{reworded} (in the WITH of CREATE TABLE)"


def error_in_sql(error: Exception) -> Exception:
    message = in_sql(str(error))
    return error if message == str(error) else ValueError(message)


def _option(argument: re.Match[str]) -> str:
    name, value = argument.groups()
    return f"{name} = " + VALUES.get(value, value).replace('"', "'") if name else argument[0]
