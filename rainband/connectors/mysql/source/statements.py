"""Finds out what a statement in the binlog has done to which tables. Pure.

The server has accepted each statement, so this only looks for names, and checks no syntax.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from enum import Enum, auto
from itertools import pairwise
from typing import NamedTuple

NAME = r"`(?:[^`]|``)+`|\"(?:[^\"\\]|\\.|\"\")*\"|[\w$\x80-\uffff]+"
# The contents of /*!50100 ... */ are executed, so only its markers are skipped.
SKIPPED = r"'(?:[^'\\]|\\.)*'|/\*M?!\d*|/\*.*?\*/|(?:--\s|#)[^\n]*"
TOKEN = re.compile(rf"{SKIPPED}|(?:({NAME})\s*\.\s*)?({NAME}|[(),])", re.DOTALL)
FILLERS = {"IF", "NOT", "EXISTS", "COLUMN", "LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED", "INTO", "FROM"}  # all reserved
NOT_COLUMNS = {"INDEX", "KEY", "PRIMARY", "UNIQUE", "FULLTEXT", "SPATIAL", "FOREIGN", "CONSTRAINT", "CHECK"}
NOT_COLUMNS |= {"PARTITION"}
REWRITES = {(verb, "PARTITION") for verb in ("DROP", "TRUNCATE", "EXCHANGE", "CONVERT", "DISCARD", "IMPORT")}
REWRITES |= {("CONVERT", "TABLE"), ("DISCARD", "TABLESPACE"), ("IMPORT", "TABLESPACE"), ("SYSTEM", "VERSIONING")}
# The types that the catalog spells as a statement does.
PLAIN_TYPE = re.compile(
    r"((tiny|small|medium|big)?int(\(\d+\))?|decimal\(\d+,\d+\)|float|double)( unsigned)?|(var)?(char|binary)\(\d+\)"
    r"|(tiny|medium|long)?(text|blob)|date|(datetime|time|timestamp)(\([1-6]\))?"
)
GENERATED = "generated"

TableName = tuple[str, str]


class Kind(Enum):
    """What has happened to a table."""

    TRUNCATED = auto()
    DROPPED = auto()  # or renamed to something else
    REPLACED = auto()  # another table has taken its name
    REWRITTEN = auto()  # some rows have appeared or vanished
    MIGRATED = auto()  # gh-ost or pt-online-schema-change has swapped in its copy
    ALTERED = auto()
    WRITTEN = auto()  # by an INSERT, UPDATE or DELETE that was logged without its rows


class Effect(NamedTuple):
    """A statement's effect on one table, or on all tables of a database if the table's name is ""."""

    table: TableName
    kind: Kind
    added: tuple[str, ...] = ()
    dropped: tuple[str, ...] = ()
    renamed: tuple[str, ...] = ()
    """The new names of renamed columns."""
    redefined: tuple[tuple[str, str], ...] = ()
    """Columns with the type that they are given, if that is a PLAIN_TYPE, or with GENERATED."""
    renamed_from: tuple[str, ...] = ()
    """The old names of the `renamed` columns."""
    adds_foreign_key: bool = False


class Token(NamedTuple):
    """`word` is in upper case, and keeps its quotes, so that a quoted name is never taken for a keyword."""

    word: str
    table: TableName

    @property
    def name(self) -> str:
        return self.table[1]


def effects_of(text: str, database: str) -> list[Effect]:
    """The effects of a statement that ran with `database` as its default."""
    tokens = [
        Token("" if prefix else name.upper(), (_unquote(prefix) or database, _unquote(name)))
        for prefix, name in TOKEN.findall(text)
        if name and (prefix or name.upper() not in FILLERS)
    ]
    if [token.word for token in tokens[:2]] == ["SET", "STATEMENT"]:  # MariaDB's SET STATEMENT a = 1 FOR ...
        tokens = tokens[len(_before(tokens, "FOR")) + 1 :]
    return list(_effects(tokens[0].word, tokens[1:])) if len(tokens) > 1 else []


def _effects(verb: str, tokens: list[Token]) -> Iterator[Effect]:
    modifiers = set()
    while len(tokens) > 1 and verb != "TRUNCATE" and tokens[0].word in ("OR", "REPLACE", "IGNORE", "ONLINE"):
        modifiers.add(tokens.pop(0).word)
    subject, rest = tokens[0].word, tokens[1:]
    drops = verb == "DROP" or (verb == "CREATE" and "REPLACE" in modifiers)
    if verb == "TRUNCATE":
        yield Effect((rest if subject == "TABLE" else tokens)[0].table, Kind.TRUNCATED)
    elif verb in ("INSERT", "REPLACE"):
        yield Effect(tokens[0].table, Kind.WRITTEN)
    elif verb in ("UPDATE", "DELETE", "WITH", "SELECT"):  # a SELECT is logged if it calls a function that writes
        targets = _before(tokens, "WHERE" if verb == "DELETE" else "SET")
        yield from [Effect(token.table, Kind.WRITTEN) for token in targets]
    elif subject in ("DATABASE", "SCHEMA") and drops:
        yield Effect((rest[0].name, ""), Kind.DROPPED)
    elif subject not in ("TABLE", "TABLES"):
        return
    elif verb == "CREATE" and any(token.word == "SELECT" for token in rest):
        yield Effect(rest[0].table, Kind.WRITTEN)
    elif drops:
        yield from [Effect(clause[0].table, Kind.DROPPED) for clause in _clauses(rest if verb == "DROP" else rest[:1])]
    elif verb == "CREATE":
        yield Effect(rest[0].table, Kind.ALTERED, adds_foreign_key=_has_foreign_key(rest))
    elif verb == "RENAME":
        yield from _renames([(clause[0].table, clause[-1].table) for clause in _clauses(rest)])
    elif verb == "ALTER":
        yield from _alterations(rest[0].table, rest[1:], drops_duplicates="IGNORE" in modifiers)


def _renames(pairs: list[tuple[TableName, TableName]]) -> Iterator[Effect]:
    kinds: dict[TableName, Kind] = {}
    for old, new in pairs:
        is_copy = old[0] == new[0] and re.fullmatch(rf"_+{re.escape(new[1])}_(gho|new)", old[1], re.IGNORECASE)
        kinds[new] = Kind.MIGRATED if is_copy and new in kinds else Kind.REPLACED
        kinds[old] = Kind.DROPPED if old != new else Kind.ALTERED
    return (Effect(table, kind) for table, kind in kinds.items())


def _alterations(table: TableName, tokens: list[Token], *, drops_duplicates: bool) -> Iterator[Effect]:
    phrases = set(pairwise([token.word for token in tokens]))
    may_omit_values = phrases >= {("REORGANIZE", "PARTITION"), ("VALUES", "IN")}  # which deletes their rows
    if drops_duplicates or may_omit_values or phrases & REWRITES:
        partners = [after.table for token, after in pairwise(tokens) if token.word == "TABLE"]
        yield from [Effect(name, Kind.REWRITTEN) for name in (table, *partners)]
    added: list[str] = []
    dropped: list[str] = []
    renames: dict[str, str] = {}
    redefined: list[tuple[str, str]] = []
    if tokens and tokens[0].word in ("WAIT", "NOWAIT"):
        tokens = tokens[2 if tokens[0].word == "WAIT" else 1 :]
    for verb, *rest in _clauses(tokens):
        if not rest or rest[0].word in NOT_COLUMNS:
            continue
        if verb.word == "ADD":
            definitions = _clauses(rest[1:-1]) if rest[0].word == "(" else [rest]
            added += [first.name for first, *_ in definitions if first.word not in NOT_COLUMNS]
        elif verb.word == "DROP":
            dropped.append(rest[0].name)
        elif verb.word in ("CHANGE", "MODIFY"):
            column, *definition = rest[1:] if verb.word == "CHANGE" else rest
            if column.name != rest[0].name:
                renames[rest[0].name] = column.name
            if stated_type := _type_in(definition):
                redefined.append((column.name, stated_type))
        elif verb.word == "RENAME" and len(rest) > 2:
            renames[rest[0].name] = rest[2].name
        elif verb.word == "RENAME":
            yield from _renames([(table, rest[-1].table)])
    yield Effect(
        table=table,
        kind=Kind.ALTERED,
        added=tuple(added),
        dropped=tuple(dropped),
        renamed=tuple(renames.values()),
        redefined=tuple(redefined),
        renamed_from=tuple(renames),
        adds_foreign_key=_has_foreign_key(tokens),
    )


def _has_foreign_key(tokens: list[Token]) -> bool:
    return any(token.word == "REFERENCES" for token in tokens)


def _type_in(definition: list[Token]) -> str:
    words = [token.word.lower() for token in definition]
    if ("as", "(") in pairwise(words):
        return GENERATED
    text = "".join(words[: words.index(")") + 1 if words[1:2] == ["("] else 1])
    if "unsigned" in words or "zerofill" in words:
        text += " unsigned"
    return text if PLAIN_TYPE.fullmatch(text) else ""


def _before(tokens: list[Token], word: str) -> list[Token]:
    return tokens[: next((at for at, token in enumerate(tokens) if token.word == word), len(tokens))]


def _clauses(tokens: list[Token]) -> list[list[Token]]:
    """Split at the commas that are not in parentheses."""
    clauses: list[list[Token]] = [[]]
    depth = 0
    for token in tokens:
        depth += {"(": 1, ")": -1}.get(token.word, 0)
        if token.word == "," and not depth:
            clauses.append([])
        else:
            clauses[-1].append(token)
    return [clause for clause in clauses if clause]


def _unquote(name: str) -> str:
    quote = name[:1]
    return name[1:-1].replace(2 * quote, quote) if quote in ("`", '"') else name
