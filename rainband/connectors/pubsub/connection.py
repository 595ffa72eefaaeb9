"""A topic or a subscription of Google Pub/Sub, and the calls to it."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Mapping
from importlib import import_module
from pathlib import Path
from typing import Any, Literal

from rainband import TopologyContext, UsageError
from rainband.connectors.addresses import tls_files
from rainband.connectors.shared_client import SharedClient
from rainband.errors.extras import missing_extra

ENDPOINT = re.compile(r"(?:(?P<scheme>https?)://)?(?P<host>[^\s@/?]+?)(?::(?P<port>\d+))?/?")
GOOGLE_ENDPOINT = "pubsub.googleapis.com"
SCOPES = ["https://www.googleapis.com/auth/pubsub"]
CHANNEL_OPTIONS = [
    ("grpc.max_send_message_length", -1),
    ("grpc.max_receive_message_length", -1),
    ("grpc.max_metadata_size", 4 << 20),  # an error lists each ack ID that has failed
    # A pull that times out counts as empty, so a vanished host must show in another way before that.
    ("grpc.keepalive_time_ms", 30_000),
    ("grpc.min_reconnect_backoff_ms", 5000),  # the timeout for connecting
    ("grpc.use_local_subchannel_pool", 1),  # so that a new channel does not inherit the pauses of a failed one
]
THROTTLED = "RESOURCE_EXHAUSTED"
INVALID = "INVALID_ARGUMENT"
TIMED_OUT = "DEADLINE_EXCEEDED"


class PubSubError(ConnectionError):
    """`code` is the name of gRPC's status. `details` has the reason for each ack ID that has failed, if given."""

    code = ""
    details: Mapping[str, str] = {}


class PubSubConnection:
    """For the connector `who`. It connects at the first call, and again after a failure. Raises UsageError."""

    def __init__(
        self,
        who: str,
        kind: Literal["topic", "subscription"],
        path: str,
        endpoint: str,
        secret: str,
        tls: Mapping[str, str] | None,
    ) -> None:
        if type(path) is not str or not re.fullmatch(rf"projects/[^/\s]+/{kind}s/[A-Za-z][\w.~+%-]{{2,254}}", path):
            raise UsageError(f"{who}: {kind} is {path!r:.80}", f'Write "projects/PROJECT/{kind}s/NAME"')
        if endpoint and not ENDPOINT.fullmatch(endpoint):
            raise UsageError(
                f"{who} cannot parse its endpoint", "Write https://host, or http://host:port for an emulator"
            )
        self.who = who
        self.kind = kind
        self.path = path
        self.name = path.rpartition("/")[2]
        self.endpoint = endpoint
        self.secret = secret
        self.tls = tls_files(who, tls)
        if self.tls and endpoint.startswith("http://"):
            raise UsageError(f"{who} has tls=, but http:// is not encrypted", "Write https://")

    def prepare(self, context: TopologyContext) -> None:
        """Raises UsageError if the client library or the secret is missing on this host."""
        try:
            self.api = import_module("google.pubsub_v1")
        except ImportError:
            raise missing_extra(self.who, "google-cloud-pubsub", "pubsub") from None
        self.context = context
        if self.secret:
            context.secret(self.secret)
        self.client = SharedClient(self._connect, lambda client: client.transport.close())

    def call(self, method: str, timeout_s: float, **request: Any) -> Any:
        """Call a method on the topic or subscription, from any thread. Raises PubSubError."""
        from google.api_core.exceptions import GoogleAPICallError
        from google.auth.exceptions import GoogleAuthError

        client = None
        try:
            client = self.client.get()
            return getattr(client, method)(self._make_request(method, request), retry=None, timeout=timeout_s)
        except GoogleAPICallError as error:
            code = error.grpc_status_code.name if error.grpc_status_code else ""
            failure = self._failure(f"{code}: {error.message}")
            failure.code = code
            failure.details = dict(error.metadata or {})
        except (GoogleAuthError, ValueError) as error:  # the latter if another thread has closed the channel
            failure = self._failure(error)
        if failure.code not in (THROTTLED, INVALID, TIMED_OUT):
            self.client.discard(client)
        raise failure

    def close(self) -> None:
        self.client.close()

    def _make_request(self, method: str, fields: dict[str, Any]) -> Any:
        """Return a plain protobuf message. The client would convert each item of a dict's lists in Python."""
        request_class = getattr(self.api, f"{method.title().replace('_', '')}Request")
        return request_class.pb()(**{self.kind: self.path}, **fields)

    def _failure(self, why: object) -> PubSubError:
        return PubSubError(f"the Pub/Sub {self.kind} {self.name}: {' '.join(str(why).split())}")

    def _connect(self) -> Any:
        import grpc

        client_class = self.api.PublisherClient if self.kind == "topic" else self.api.SubscriberClient
        transport_class = client_class.get_transport_class("grpc")
        emulator = os.environ.get("PUBSUB_EMULATOR_HOST")
        endpoint = self.endpoint or (f"http://{emulator}" if emulator else GOOGLE_ENDPOINT)
        if not (parts := ENDPOINT.fullmatch(endpoint)):
            raise UsageError(f"{self.who} cannot parse PUBSUB_EMULATOR_HOST", "Use the form host:port")
        if parts["scheme"] == "http":
            channel = grpc.insecure_channel(f"{parts['host']}:{parts['port'] or 80}", CHANNEL_OPTIONS)
        else:
            files = {name: Path(path).read_bytes() for name, path in self.tls.items()}
            key = files.get("key", files.get("cert"))
            channel = transport_class.create_channel(
                f"{parts['host']}:{parts['port'] or 443}",
                credentials=self._read_key() if self.secret else None,
                ssl_credentials=grpc.ssl_channel_credentials(files.get("ca"), key, files.get("cert")),
                options=CHANNEL_OPTIONS,
            )
        return client_class(transport=transport_class(channel=channel))

    def _read_key(self) -> Any:
        from google.oauth2.service_account import Credentials

        text = self.context.secret(self.secret)
        try:
            return Credentials.from_service_account_info(json.loads(text), scopes=SCOPES, always_use_jwt_access=True)
        except ValueError, TypeError, AttributeError:  # their texts may quote the key
            problem = f"{self.who}: the secret {self.secret} is not the key of a service account"
            raise UsageError(problem, "Put the whole JSON key file into it") from None
