"""Reads the settings in a Kafka secret, which may have comments and quotes like a `.env` file."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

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
# In these settings, " #" may be part of the value. Any other takes a number, a keyword or addresses.
FREE_TEXT = re.compile(r"(password|passphrase|secret|username|\.id|rack|location|config|cmd|keytab|principal|scope)$")
LOGIN = re.compile(r"sasl\.(.+\.)?(username|password|secret|id)")


def parse_settings(text: str, *, keeps_login_quotes: bool = False) -> dict[str, str]:
    """Parse `name=value` lines. With `keeps_login_quotes`, quotes around a user name or password are part of it."""
    settings = {}
    for line in SETTING.finditer("\n".join(text.removeprefix("\ufeff").splitlines())):
        name = (line["pem"] or line["name"]).strip()
        value = (line["lines"] or line["value"]).strip()
        if keeps_login_quotes and LOGIN.fullmatch(name):
            settings[name] = value
        elif quoted := QUOTED.fullmatch(value):
            settings[name] = _unquote(quoted)
        elif FREE_TEXT.search(name):
            settings[name] = value
        else:
            settings[name] = re.sub(r"\s+#.*", "", value)
    return settings


def _unquote(quoted: re.Match[str]) -> str:
    if quoted["double"] is None:
        return quoted["single"]
    return re.sub(r"\\.", lambda escape: ESCAPES.get(escape[0], escape[0]), quoted["double"])


class KafkaSecret:
    """The secret `name`, or none if that is "". It is read again for each new client.

    A password may really begin and end with a quote. So after a refused login, the next client tries the other reading.
    """

    def __init__(self, context: TopologyContext, name: str) -> None:
        self.context = context
        self.name = name
        self.unquoted: dict[str, str] = {}
        self.keeps_login_quotes = False

    def read(self) -> dict[str, str]:
        text = self.context.secret(self.name) if self.name else ""
        self.unquoted = parse_settings(text)
        return parse_settings(text, keeps_login_quotes=self.keeps_login_quotes)

    def note_refusal(self, settings: Mapping[str, Any]) -> None:
        """Record that a broker has refused the login of a client with these `settings`."""
        logins = filter(LOGIN.fullmatch, self.unquoted)
        self.keeps_login_quotes = all(settings.get(name) == self.unquoted[name] for name in logins)
