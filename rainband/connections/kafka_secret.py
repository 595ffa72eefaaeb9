"""Reads the settings in a Kafka secret, which may have comments and quotes like a `.env` file.

Quotes and " #" may also be part of a value, and earlier releases took them so. A value that works that way stays whole.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from importlib import import_module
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
# Any text is a valid name, and brokers keep offsets and quotas under it.
NAMES = {"client.id", "client.rack", "group.id", "group.instance.id", "transactional.id"}
KEY_PASSWORDS = {"ssl.key.password", "ssl.keystore.password"}
LOGIN = re.compile(r"sasl\.(.+\.)?(username|password|passphrase|secret|id|config|extensions|scope|principal|cmd)")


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


def _list_logins(written: Mapping[str, str]) -> list[dict[str, str]]:
    """Return the different ways to read the SASL login, the most likely first."""
    literal = {name: value for name, value in written.items() if LOGIN.fullmatch(name)}
    parsed = {name: _parse_value(value) for name, value in literal.items()}
    unquoted = {name: parsed[name] if QUOTED.fullmatch(value) else value for name, value in literal.items()}
    logins = [unquoted, literal, parsed]
    return [login for index, login in enumerate(logins) if login not in logins[:index]]


def _opens_key(settings: Mapping[str, Any]) -> bool:
    """Whether the passwords in `settings` decrypt their TLS key. A client without brokers connects to nothing."""
    kafka = import_module("confluent_kafka")
    tls = {name: value for name, value in settings.items() if name.startswith("ssl.")}
    try:
        kafka.Producer(tls | {"security.protocol": "ssl", "log_level": 0})
    except kafka.KafkaException:
        return False
    return True


class KafkaSecret:
    """The secret `name`, or none if that is "". It is read again for each new client, which also has `settings`.

    Only a broker can tell how a login is meant. So after a refusal, the next client reads it in another way.
    """

    def __init__(self, context: TopologyContext, name: str, settings: Mapping[str, Any]) -> None:
        self.context = context
        self.name = name
        self.settings = settings
        self.logins: list[dict[str, str]] = []
        self.refused: dict[str, str] = {}  # the last of them that a broker has refused

    def read(self) -> dict[str, str]:
        written = _split_settings(self.context.secret(self.name) if self.name else "")
        values = {}
        for name, value in written.items():
            is_path = name.endswith(("location", "file", "keytab")) and os.path.exists(value)
            values[name] = value if name in NAMES or is_path else _parse_value(value)
        passwords = {name: written[name] for name in KEY_PASSWORDS & written.keys() if written[name] != values[name]}
        if passwords and _opens_key({**self.settings, **values, **passwords}):
            values |= passwords
        self.logins = logins = _list_logins(written)
        turn = logins.index(self.refused) + 1 if self.refused in logins else 0
        return values | logins[turn % len(logins)]

    def note_refusal(self, settings: Mapping[str, Any]) -> None:
        """Record that a broker has refused the login of a client with these `settings`."""
        for login in self.logins:
            if login.items() <= settings.items():
                self.refused = login
