"""Recognizes the ways in which a URL asks for TLS, so that no connector overlooks one."""

from __future__ import annotations

import re
from collections.abc import Iterable
from urllib.parse import unquote

from rainband.errors import UsageError

TLS_SUFFIXES = {"ssl", "tls", "https"}
TLS_OPTION = re.compile(r"ssl|tls|https|secur|encrypt|cert|verify|(?:key|trust).?store|^ca(?:$|[_.-]|file|path)")
TLS_SWITCH = re.compile(r"(?:use|enable)?[_.-]?(?:ssl|tls|https|secure)[_.-]?(?:enabled)?")
ON = ("true", "1", "yes", "on")
OFF = ("false", "0", "no", "off")
STRICT_MODES = ("require", "verify-ca", "verify-full")
VERIFY_SWITCH = re.compile(r"(?:socket\.|transport\.)?verify(?:host|hostname)?")


def split_scheme(scheme: str) -> tuple[str, list[str], bool]:
    """Split a scheme such as `stomp+nio+ssl` into its name, its other suffixes, and whether one asks for TLS."""
    name, *suffixes = scheme.lower().split("+")
    others = [suffix for suffix in suffixes if suffix not in TLS_SUFFIXES]
    return name, others, others != suffixes


def find_tls_options(query: str) -> list[tuple[str, str]]:
    """Return the names and values of the options in a URL's query that are about TLS."""
    options = [unquote(option).partition("=") for option in re.split("[&;]", query)]
    return [(name, value) for name, _, value in options if TLS_OPTION.search(name.lower())]


def refuse_tls_options(who: str, options: Iterable[tuple[str, str]], fix: str, *, has_tls: bool) -> None:
    """Raise UsageError for these options, which the client would ignore, unless they only confirm `has_tls`."""
    for name, value in options:
        if not _confirms(name.lower(), value.lower(), has_tls):
            raise UsageError(f"{who}: its URL has the option {name:.40}, which would be ignored", fix)


def _confirms(name: str, value: str, has_tls: bool) -> bool:
    """Whether an option says only what the connection does anyway. One with TLS always verifies the server."""
    if name == "sslmode":
        return value in (STRICT_MODES if has_tls else ("disable",))
    is_switch = TLS_SWITCH.fullmatch(name) or VERIFY_SWITCH.fullmatch(name)
    return bool(is_switch) and value in (ON if has_tls else OFF)
