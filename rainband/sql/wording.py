"""Connectors and formats give their fixes as arguments in Python. In SQL, these are options of CREATE TABLE."""

from __future__ import annotations

import re

from rainband.error_kinds import CAUSES_MAX

# Only CSV has options for times, so the fix that suits every format comes first.
PARSE_TIME = "Declare it as TEXT, and add a column such as moment AS strptime(text, '%d/%m/%Y %H:%M'). Or read CSV with"
IN_WITH = "(in the WITH of CREATE TABLE)"
TIME_FUNCTIONS = {"ms": "epoch_ms", "us": "make_timestamp", "ns": "make_timestamp_ns"}
# What replaces the fix and the message of an error, by its reason. Braces name attributes of the error.
FIXES = {
    "unknown_fields": "List its columns in CREATE TABLE",
    "missing_field": "Correct the name",
    "too_many_fields": f"Name one field, or pass another format, such as format = 'csv' or format = 'json' {IN_WITH}",
    "unknown_time_unit": "Declare it as BIGINT, and add a column such as moment AS {function}({column})",
    "unknown_time_format": f"{PARSE_TIME} time_format = '%d/%m/%y %H:%M' {IN_WITH}",
    "ambiguous_date": f"{PARSE_TIME} day_first = true or day_first = false {IN_WITH}",
}
MESSAGES = {"unknown_time_unit": "it is {value!r:.80}, which is too large for seconds since 1970"}
# Any other advice is kept, and only the Python syntax in it is translated.
FORMAT_CALL = re.compile(r"(?:format=)?(?:Csv|Json|Avro)\((\w+=[^()]*)\)")
CLASS_NAME = re.compile(r"^\w+(?:Spout|Sink): ")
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


def in_sql(text: str, error: BaseException) -> str:
    """Reword the message or the fix of `error` for SQL users."""
    cause: BaseException | None = error
    for _ in range(CAUSES_MAX):  # the error of a field or a row quotes the one that has the reason
        if cause is None:
            break
        details, reason = vars(cause), getattr(cause, "subcode", "")
        for part, replacements in (("message", MESSAGES), ("fix", FIXES)):
            if reason in replacements:
                function = TIME_FUNCTIONS.get(details.get("unit", ""))
                text = text.replace(details[part], replacements[reason].format(**details, function=function))
        cause = cause.__context__
    text = CLASS_NAME.sub("", FORMAT_CALL.sub(r"\1", text))
    reworded = ARGUMENT.sub(_option, text)
    return text if reworded == text else f"{reworded} {IN_WITH}"


def error_in_sql(error: Exception) -> Exception:
    message = in_sql(str(error), error)
    return error if message == str(error) else ValueError(message)


def _option(argument: re.Match[str]) -> str:
    name, value = argument.groups()
    return f"{name} = " + VALUES.get(value, value).replace('"', "'") if name else argument[0]
