"""Checks the addresses and paths in the options of a table, because a preview never connects to a sink."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

from rainband.connectors.registry import usable_connector
from rainband.errors import UsageError
from rainband.ui.editor.flow import Step

SQLITE_SCHEME = re.compile(r"sqlite3?(\+\w+)?:/{0,2}", re.IGNORECASE)


def read_option(step: Step, option: str, parameters: Mapping[str, str]) -> str:
    """Return the text of an option that is one constant or one parameter, or ""."""
    tokens = step.options.get(option, ())
    if len(tokens) != 1:
        return ""
    return tokens[0].value if tokens[0].kind == "string" else parameters.get(tokens[0].text.removeprefix("$"), "")


def check_address(step: Step, parameters: Mapping[str, str]) -> None:
    """Raises UsageError for the address of a database with which a worker would fail again and again."""
    connector, url = usable_connector(step.connector), read_option(step, "url", parameters).strip()
    if not (connector and connector.is_database and url):
        return
    scheme = SQLITE_SCHEME.match(url)
    if scheme or (step.connector == "sqlite" and "://" not in url):
        if not re.match(r"sqlite(\+\w+)?:///[^?]*[^?/](\?|$)", url):
            path = Path(url[scheme.end() if scheme else 0 :].rstrip("/") or "results.db").absolute()
            raise UsageError("this is not the address of a SQLite file", f"Enter `sqlite:///{path}`")
    elif "://" not in url:
        raise UsageError("this is not the address of a database", "Enter one such as `postgresql://ann@host/shop`")
    else:
        from rainband.connectors.database.connection import parse_url  # SQLAlchemy is slow to import

        parse_url(step.name, url)


def describe_output(step: Step, parameters: Mapping[str, str]) -> str:
    """Return where a sink will write if its path would mislead, or ""."""
    if not step.is_sink:
        return ""
    if advice := find_embedded_parameter(step, "path"):
        return f"The path is used as it stands. {advice.replace('`', '')}."
    url, path = read_option(step, "url", parameters).strip(), read_option(step, "path", parameters)
    if file := re.match(r"(sqlite(?:\+\w+)?:///)([^?:]+)(\?|$)", url):
        prefix, path = file[1], file[2]
    elif step.connector == "file" and ":" not in path:
        prefix = ""
    else:
        return ""
    if not path or path.startswith(("/", "~")):
        return ""
    return (
        f"The path {path} is relative, so it will be in the state folder of the supervisor, as "
        f"outputs/TOPOLOGY/{path}. To write to the flows folder instead, enter {prefix}{Path(path).absolute()}"
    )


def find_embedded_parameter(step: Step, option: str) -> str:
    """Return advice for an option whose text has a `$name`, which is a parameter only by itself, or ""."""
    if not (match := re.search(r"\$[^\W\d]\w*", text := read_option(step, option, {}))):
        return ""
    parts = [f"'{text[: match.start()]}'", match[0], f"'{text[match.end() :]}'"]
    joined = " || ".join([part for part in parts if part != "''"])
    return f"A parameter must fill its whole field. Enter only `{match[0]}`, or write `{joined}` in the SQL"
