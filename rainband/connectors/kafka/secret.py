"""Reads the settings in a Kafka secret, which may have comments and quotes like a `.env` file."""

from __future__ import annotations

import re

from rainband import TopologyContext

# Only a PEM value may span lines, so a password that begins with a quote cannot swallow the settings after it.
SETTING = re.compile(
    r"""^[ \t]*(?:export[ \t]+)?(?:
        (?P<pem>[\w.]+\.pem)[ \t]*=[ \t]*(?P<lines>"[^"]*"|'[^']*')
        | (?P<name>[^\#=\s][^=\n]*)=(?P<value>.*)
    )""",
    re.MULTILINE | re.VERBOSE,
)
QUOTED = re.compile(r"""(?:"(?P<double>(?:[^"\\]|\\.)*)"|'(?P<single>[^']*)')(?:\s+#.*)?""", re.DOTALL)
ESCAPES = {"\\n": "\n", '\\"': '"', "\\\\": "\\"}


def _split_settings(text: str) -> dict[str, str]:
    """Return the values of `name=value` lines as they are written."""
    lines = SETTING.finditer("\n".join(text.removeprefix("\ufeff").splitlines()))
    return {(line["pem"] or line["name"]).strip(): (line["lines"] or line["value"]).strip() for line in lines}


def _parse_value(written: str) -> str:
    """Return a value without its quotes and its comment."""
    quoted = QUOTED.fullmatch(written)
    if quoted is None:
        return re.sub(r"\s+#.*", "", written)
    if quoted["double"] is None:
        return quoted["single"]
    return re.sub(r"\\.", lambda escape: ESCAPES.get(escape[0], escape[0]), quoted["double"])


def read_secret_settings(context: TopologyContext, secret: str) -> dict[str, str]:
    """Return the settings that the named secret has now, or none if the name is ""."""
    written = _split_settings(context.secret(secret) if secret else "")
    return {name: _parse_value(value) for name, value in written.items()}
