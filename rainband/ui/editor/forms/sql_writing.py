"""Writes what people enter into forms as SQL. Names and values stay text, whatever they contain."""

from __future__ import annotations

import re
from functools import cache

from rainband.errors import UsageError
from rainband.sql.database import connect
from rainband.sql.syntax import Streaming, quote
from rainband.ui.editor.lexing import CLAUSES, Tokens, is_path, match, tokens_of

MISSING = '"?"'  # stands for an input or a column that is not chosen yet
NUMBER = re.compile(
    r"(?P<sign>[-+\N{MINUS SIGN}]?)\s*(?=\.?[0-9])(?P<whole>[0-9]+(_[0-9]+)*)?(\.(?P<fraction>[0-9]*))?"
    r"(?P<exponent>[eE][-+]?[0-9]+)?"
)
NUMBER_FIX = "Enter only digits and a decimal point, such as 0.5"
DURATION = re.compile(r"(\d+) *((?:millisecond|second|minute|hour|day)s?)", re.IGNORECASE | re.ASCII)


@cache
def _needs_quotes(name: str) -> bool:
    """Both parsers must take it for a name."""
    reserved = (
        "SELECT 1 FROM duckdb_keywords() WHERE keyword_name = ? AND keyword_category IN ('reserved', 'type_function')"
    )
    kind, parser = Streaming.Tokenizer.KEYWORDS.get(name.upper()), Streaming.Parser
    is_keyword = kind is not None and (kind not in parser.TABLE_ALIAS_TOKENS or kind in parser.NO_PAREN_FUNCTIONS)
    is_special = name in CLAUSES or name.upper() in parser.NO_PAREN_FUNCTION_PARSERS or name in ("interval", "values")
    return is_keyword or is_special or bool(connect().execute(reserved, [name]).fetchall())


def name_of(name: str) -> str:
    """With quotes if it needs them."""
    if not name:
        return MISSING
    return name if re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]*", name) and not _needs_quotes(name.lower()) else quote(name)


def column_of(path: str) -> str:
    """A column as the page names it, such as `author.name` or `"first name"`. Anything else is taken for one name."""
    tokens = tokens_of(path)
    is_plain = is_path(tokens) and "".join([token.text for token in tokens]) == path
    return ".".join([name_of(token.value) for token in tokens[::2]]) if is_plain else name_of(path)


def path_in(tokens: Tokens) -> str:
    """The reverse of `column_of`."""
    path = "".join([name_of(token.value) if token.is_name else token.text for token in tokens])
    return "" if path == MISSING else path


def name_in(tokens: Tokens) -> str:
    return "" if tokens[0].text == MISSING else tokens[0].value


def text_of(value: str) -> str:
    return "'" + value.replace("'", "''") + "'"


def is_parameter(value: str) -> bool:
    """Whether a field holds just a `$name`, which stands for a parameter and is not text."""
    return [token.kind for token in tokens_of(value)] == ["parameter"] and tokens_of(value)[0].text == value


def is_cast_parameter(value: str) -> bool:
    """Whether a field holds a `$name` with a type, as in `$rate::INT`."""
    name, cast, kind = value.partition("::")
    return is_parameter(name.strip()) and bool(cast and re.fullmatch(r"\s*[A-Za-z]+(\([0-9, ]+\))?\s*", kind))


def write_number(value: str) -> str:
    """Return the SQL for a number in any usual spelling, such as `.5`, `+5` or `1e3`, or "" for other text."""
    if not (match := NUMBER.fullmatch(value.strip())):
        return ""
    sign = "" if match["sign"] in ("", "+") else "-"
    whole = (match["whole"] or "").replace("_", "").lstrip("0") or "0"
    fraction = f".{match['fraction']}" if match["fraction"] else ""
    return f"{sign}{whole}{fraction}{match['exponent'] or ''}"


def guess_number(value: str) -> str:
    """Return the same for a field that also takes text. There, `007`, `+4930` and `1e5` are taken for codes."""
    is_plain = "." in value or re.fullmatch(r"-?(0|[1-9][0-9]*)", value.strip())
    return write_number(value) if is_plain and not re.match(r"\s*0[0-9]", value) else ""


def number_of(value: str, what: str) -> str:
    """Raises UsageError."""
    if not (number := write_number(value)):
        raise UsageError(f"{what} is {value!r:.60}", NUMBER_FIX)
    return number


def interval_of(duration: str, what: str) -> str:
    """Raises UsageError."""
    if not (found := DURATION.fullmatch(duration.strip())):
        raise UsageError(f"{what} is {duration!r:.60}", "Enter a whole number and a unit, such as 10 seconds")
    return f"INTERVAL {found[1]} {found[2].upper()}"


def duration_in(tokens: Tokens) -> str:
    found = match(tokens, "INTERVAL {number} {unit:name}")
    return f"{found['number'][0].text} {found['unit'][0].word}" if found else ""
