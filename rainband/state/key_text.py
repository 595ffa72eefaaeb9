"""Spells keys for people and for JSON, and reads them back. The command line, REST and the web UI all use it. Pure.

A part of a key has one JSON form, which is text for a UUID, a date or a decimal. Its word is that form, without the
quotes where they add nothing. The form does not say which type the part has, so reading gives all values that have it.
A word stands for a number, a date or the like first, and else for text. So text that reads as one keeps its quotes.
"""

from __future__ import annotations

import json
import math
import re
import shlex
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from itertools import islice, product
from typing import Any
from uuid import UUID

import msgspec

from rainband.models import family_of, field_names

TYPES_IN_TEXT = (UUID, date, datetime, time, timedelta, bytes)
DECIMAL = re.compile(r"-?(\d+\.\d+|[\d.]+E[+-]\d{1,6}|Infinity)")
# The repr of an enum's member, and of the other types that `groupings/hashing.py` accepts and JSON lacks.
OBJECT_REPR = re.compile(
    r"<\w+(\.[\w|]+)?: .+>|(IPv[46]\w+|\w*(Path|Url|Dsn)|Fraction|Timestamp|Timedelta)\(.+\)", re.DOTALL
)
BYTES_REPR = re.compile(r"""b(['"])([^\\]|\\[\\'tnr]|\\x[0-9a-f]{2})*\1""")
READINGS_MAX = 256

Key = tuple[Any, ...]


def to_json_form(part: Any) -> Any:
    """Return a key, or a part of one, in the types of JSON. A value that is in that form stays as it is."""
    if isinstance(part, Enum) and not isinstance(part, str | int):
        return repr(part)
    if isinstance(part, tuple | list):
        return list(map(to_json_form, part))
    if isinstance(part, frozenset):
        return sorted(map(to_json_form, part), key=json.dumps)
    if family_of(type(part)):
        return {name: to_json_form(getattr(part, name, None)) for name in field_names(type(part))}
    if isinstance(part, float) and not math.isfinite(part):
        return json.dumps(part)
    if isinstance(part, Decimal) and not DECIMAL.fullmatch(str(part)):
        return int(part)
    return msgspec.to_builtins(part, enc_hook=repr)


def freeze_form(form: Any) -> Any:
    """Return a JSON form that can be hashed: arrays become tuples, and objects become their JSON text."""
    if isinstance(form, list | tuple):
        return tuple(map(freeze_form, form))
    return json.dumps(form, sort_keys=True, default=repr) if isinstance(form, dict) else form


def spell_key(key: Sequence[Any], is_bare: bool) -> str:
    """Return the key as the arguments of a command. If it `is_bare`, its first part may be a tuple of fields."""
    return " ".join(map(_spell_part, split_key(key, is_bare)))


def split_key(key: Sequence[Any], is_bare: bool) -> Key:
    """Return the parts of a key that each get a word. A stream keeps several fields as one tuple."""
    has_fields = is_bare and key and isinstance(key[0], tuple | list) and len(key[0]) > 1
    return (*key[0], *key[1:]) if has_fields else tuple(key)


def _spell_part(part: Any) -> str:
    form = to_json_form(part)
    if isinstance(part, bytes):
        word = repr(part)
    elif isinstance(form, str) and _may_be_bare(form) and not (isinstance(part, str) and find_twins(form)):
        word = form
    else:
        word = json.dumps(form, ensure_ascii=False, separators=(",", ":"))
        word = word if word.isprintable() else json.dumps(form, separators=(",", ":"))
    if not isinstance(form, str) or "'" in word:
        return f'"{word}"' if "'" in word and not re.search(r'["$`!\\]', word) else shlex.quote(word)
    return f"'{word}'"


def _may_be_bare(text: str) -> bool:
    """Whether a word needs no double quotes. With a dash in front, it would be taken for an option."""
    return text.isprintable() and text[:1] not in ("", "-") and parse_word(text) == text


def find_twins(text: str) -> list[Any]:
    """Return the values of other types whose word is this text, such as a date. Bytes have a word of their own."""
    return [value for value in _read_typed(text) if not isinstance(value, bytes) and to_json_form(value) == text]


def parse_word(word: str) -> Any:
    """Return what a word stands for in the first place: a JSON value or bytes if it can be, and otherwise text."""
    with suppress(ValueError, RecursionError):
        if BYTES_REPR.fullmatch(word):
            return word[2:-1].encode("ascii").decode("unicode_escape").encode("latin-1")
        return msgspec.json.decode(word)
    return word


def read_form(form: Any) -> list[Any]:
    """Return all values that have this JSON form, beginning with the form itself. A JSON object gives none."""
    if isinstance(form, dict):
        return []
    if isinstance(form, list | tuple):
        tuples = list(islice(product(*map(read_form, form)), READINGS_MAX))
        return [*tuples, *[frozenset(items) for items in tuples if to_json_form(frozenset(items)) == list(form)]]
    return [form, *_read_typed(form)] if isinstance(form, str) else [form]


def _read_typed(text: str) -> Iterator[Any]:
    if DECIMAL.fullmatch(text):
        with suppress(ArithmeticError):
            yield Decimal(text)
    for kind in TYPES_IN_TEXT:
        with suppress(ValueError):
            yield msgspec.convert(text, kind)


def needs_scan(form: Any) -> bool:
    """Whether a JSON form may stand for an object that only the job's code can make, so that no reading finds it."""
    if isinstance(form, list | tuple):
        return any(map(needs_scan, form))
    return isinstance(form, dict) or (isinstance(form, str) and bool(OBJECT_REPR.fullmatch(form)))
