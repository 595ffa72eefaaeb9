"""The connection to a schema registry, through the client of confluent-kafka.

A registry that is unreachable, refuses or lacks its credentials raises ConnectionError: no message is to blame.
"""

from __future__ import annotations

import re
import weakref
from collections.abc import Callable, Iterator
from functools import partial
from importlib import import_module
from typing import Any

from rainband import RainbandError, TopologyContext, UsageError
from rainband.connectors.addresses import HTTP, Address, Server, settings_in
from rainband.connectors.freshness import Freshness
from rainband.errors.extras import missing_extra
from rainband.errors.kinds import with_reason
from rainband.formats.kinds import Avro, Json, Protobuf

TIMEOUT_S = 5
UNKNOWN_SCHEMA = 40403
TLS_SETTINGS = {"ca": "ssl.ca.location", "cert": "ssl.certificate.location", "key": "ssl.key.location"}
CLIENT_SETTING = re.compile(r"^\s*(basic|bearer|ssl)\.[\w.]+\s*=", re.MULTILINE)
REQUEST_METHOD = re.compile("get_|lookup_|register_")
Codec = Callable[[Any], Any]


def registry_module(name: str = "") -> Any:
    try:
        return import_module(f"confluent_kafka.schema_registry.{name}".rstrip("."))
    except ImportError:
        raise missing_extra("A schema registry", "confluent-kafka's client for it", "registry") from None


class Registry:
    """The registry of a format. After each failed request, it reads its secret again and builds a new client."""

    def __init__(self, format: Avro | Json | Protobuf, context: TopologyContext | None) -> None:
        self.format = format
        self.context = context
        self.client_class = registry_module().SchemaRegistryClient
        self.address = ""
        self.client: Any = None
        self.codecs: dict[Callable[[Any], Codec], Codec] = {}
        self.freshness = Freshness()
        self.failed_request: Exception | None = None
        self.is_current = False
        if not (format.secret or format.tls):  # those may exist only on the workers' hosts
            self._configure()

    def codec(self, make: Callable[[Any], Codec], *, uses_latest: bool = False) -> Codec:
        """The function that `make(client)` returns, with the registry's errors told apart from the message's.

        With `uses_latest`, it asks for the subject's latest schema again before it rejects a row.
        """

        def call(argument: Any) -> Any:
            try:
                return self._call(make, argument)
            except ValueError, UsageError:
                if not (uses_latest and self.freshness.is_stale):
                    raise
            self.client.clear_latest_caches()
            self.codecs = {}  # the serializers of all subjects share those caches
            self.freshness = Freshness()
            return self._call(make, argument)

        return call

    def _call(self, make: Callable[[Any], Codec], argument: Any) -> Any:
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
            failure = self.failed_request
            if failure is None or failure not in _causes_of(error):
                raise ValueError(_describe(error)) from None
            self.is_current = False
            raise ConnectionError(f"the schema registry at {self.address}: {failure}") from None

    def _request(self, method: Callable[..., Any], /, *arguments: Any, **options: Any) -> Any:
        """Call a method of the client, and record its error unless that is about the message's schema id.

        The error itself is passed on, because serializers handle some.
        """
        try:
            answer = method(*arguments, **options)
            schema = getattr(answer, "schema", answer)
            if method.__name__.startswith("get_") and getattr(schema, "schema_str", schema) is None:
                raise ValueError("its response has no schema. Check the URL, and any proxy in between")
            return answer
        except Exception as error:
            if getattr(error, "error_code", None) != UNKNOWN_SCHEMA:
                self.failed_request = error
            raise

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
        client = self.client_class(settings)
        weakref.finalize(client, client._rest_client.session.close).atexit = False  # nobody closes a decoder
        for name in filter(REQUEST_METHOD.match, dir(client)):
            setattr(client, name, partial(self._request, getattr(client, name)))
        if self.client is not None:
            self.client.__exit__(None, None, None)
        self.client = client
        self.address = settings["url"].rpartition("@")[2]
        self.codecs = {}
        self.freshness = Freshness()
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
        raise with_reason(UsageError(f"the secret '{name}' has an unrecognized format", fix), "bad_registry_secret")


def _describe(error: Exception) -> str:
    """The client's error for a rule that has failed has no text of its own."""
    if str(error) or error.__cause__ is None:
        return str(error)
    return f"a rule of its schema failed: {error.__cause__}"


def _causes_of(error: BaseException | None) -> Iterator[BaseException]:
    """The error, and those that it wraps."""
    while error is not None:
        yield error
        error = error.__cause__ or error.__context__
