"""Connectors and formats give their fixes as arguments in Python. In SQL, these are options of CREATE TABLE."""

from __future__ import annotations

import re

from rainband.errors.kinds import CAUSES_MAX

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
    "ambiguous_number": f"Name the decimal mark with decimal = ',' or decimal = '.' {IN_WITH}",
    "bad_header": f"If there is no header, pass header = false {IN_WITH}",
    "lost_field": "List the columns in CREATE TABLE",
    "unknown_encoding": "Save that file as UTF-8. Or name its encoding, which then applies to all files of the "
    f"table, such as encoding = 'cp1252' {IN_WITH}",
    "no_files": "Correct the path. Pass follow = true to wait for files, or check = false if only the workers have "
    f"them {IN_WITH}",
    "no_files_on_worker": f"Correct the path, or pass follow = true {IN_WITH}",
    "no_avro_schema": f"Set schema, or registry = 'URL' if the messages use one {IN_WITH}",
    "no_registry": f"pass registry = 'URL' {IN_WITH}",
    "wrapped_rows": f"For a row per item, write {{options}} {IN_WITH}",
    "json_array": "Write each item as a record of its own",
    "unencrypted_registry": f"Write registry = 'https://HOST:PORT' {IN_WITH}",
    "bad_registry_secret": f"Store https://USER:PASSWORD@HOST in it, or USER:PASSWORD with registry = 'URL' {IN_WITH}",
    "no_url": f"Write url = '{{example}}' {IN_WITH}",
    "no_group": f"Specify it with group = 'NAME' {IN_WITH}",
    "no_token": f"Write secret = 'NAME' {IN_WITH}",
    "op_field_in_use": f"Write op_field = 'change' {IN_WITH}",
    "needs_snapshot": f"To read the current rows, write snapshot = true {IN_WITH}",
    "invalid_key": f"Correct that row, which may have a zero date, or pass snapshot = false {IN_WITH}",
    "no_replica_identity": f"Give it a primary key, or set REPLICA IDENTITY FULL and write snapshot = false {IN_WITH}",
}
MESSAGES = {"unknown_time_unit": "it is {value!r:.80}, which is too large for seconds since 1970"}
CLASS_NAME = re.compile(r"^\w+(?:Spout|Sink): ")  # a label that means nothing in SQL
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
    return CLASS_NAME.sub("", text)


def error_in_sql(error: Exception) -> Exception:
    message = in_sql(str(error), error)
    return error if message == str(error) else ValueError(message)
