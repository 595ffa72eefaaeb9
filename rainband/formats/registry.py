"""The connection to a schema registry, through the client of confluent-kafka.

A registry that is unreachable, refuses or lacks its credentials raises ConnectionError: no message is to blame.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from importlib import import_module
from typing import Any

from rainband import RainbandError, TopologyContext, UsageError
from rainband.connections.addresses import HTTP, Address, Server, settings_in
from rainband.extras import missing_extra
from rainband.formats.kinds import Avro, Json, Protobuf

TIMEOUT_S = 5
UNKNOWN_SCHEMA = 40403
TLS_SETTINGS = {"ca": "ssl.ca.location", "cert": "ssl.certificate.location", "key": "ssl.key.location"}
CLIENT_SETTING = re.compile(r"^\s*(basic|bearer|ssl)\.[\w.]+\s*=", re.MULTILINE)
Codec = Callable[[Any], Any]


def registry_module(name: str = "") -> Any:
    try:
        return import_module(f"confluent_kafka.schema_registry.{name}".rstrip("."))
    except ImportError:
        raise missing_extra("A schema registry", "confluent-kafka's client for it", "registry") from None


class Registry:
    """The registry of a format. Its secret is read again after each failure, so a changed password takes effect."""

    def __init__(self, format: Avro | Json | Protobuf, context: TopologyContext | None) -> None:
        self.format = format
        self.context = context
        self.client_class = registry_module().SchemaRegistryClient
        self.settings: dict[str, Any] = {}
        self.client: Any = None
        self.codecs: dict[Callable[[Any], Codec], Codec] = {}
        self.is_current = False
        if not (format.secret or format.tls):  # those may exist only on the workers' hosts
            self._configure()

    def codec(self, make: Callable[[Any], Codec]) -> Codec:
        """The function that `make(client)` returns, with the registry's errors told apart from the message's."""

        def call(argument: Any) -> Any:
            if not self.is_current:
                try:
                    self._configure()
                except (RainbandError, OSError, ValueError, TypeError) as error:
                    raise ConnectionError(f"cannot use the schema registry: {error}") from None
            try:
                if make not in self.codecs:
                    self.codecs[make] = make(self.client)
                return self.codecs[make](argument)
            except UsageError:
                raise
            except Exception as error:
                is_unreachable = type(error).__module__.startswith(("httpx", "requests", "ssl", "authlib"))
                if is_unreachable or getattr(error, "error_code", UNKNOWN_SCHEMA) != UNKNOWN_SCHEMA:
                    self.is_current = False
                    address = self.settings["url"].rpartition("@")[2]
                    raise ConnectionError(f"the schema registry at {address}: {error}") from None
                raise ValueError(str(error)) from None

        return call

    def _configure(self) -> None:
        format = self.format
        settings: dict[str, Any] = {"url": format.registry, "timeout": TIMEOUT_S, "max.retries": 0}
        settings |= {TLS_SETTINGS[name]: str(path) for name, path in (format.tls or {}).items()}
        if format.secret:
            settings |= self._secret_settings()
        if format.secret or format.tls:
            # The client's own errors would quote the password, and would not say which file is wrong.
            for url in re.split(r",\s*(?=https?://)", settings["url"]):
                server = Server(Address(type(format).__name__, HTTP, url, "", format.tls), url)
                if "," in url:
                    raise UsageError("its URL has a comma", "Write it as %2C")
                if format.tls and "ssl.key.password" not in settings:
                    server.tls_context()
        if settings != self.settings or format.tls:  # a certificate may have been renewed
            self.client, self.settings, self.codecs = self.client_class(settings), settings, {}
        self.is_current = True

    def _secret_settings(self) -> dict[str, str]:
        name = self.format.secret
        if self.context is None:
            raise UsageError(f"only a task can read the secret '{name}'", "Pass context= to the encoder or decoder")
        text = self.context.secret(name).strip()
        if text.startswith(("http://", "https://")):
            return {"url": text}
        if self.format.registry and CLIENT_SETTING.search(text):
            return settings_in(self.context, name)
        if self.format.registry and ":" in text:
            return {"basic.auth.user.info": text}
        fix = "Store https://USER:PASSWORD@HOST in it, or pass registry=URL and store USER:PASSWORD"
        raise UsageError(f"the secret '{name}' has an unrecognized format", fix)
