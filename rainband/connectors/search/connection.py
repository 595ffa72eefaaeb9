"""A connection to OpenSearch or Elasticsearch, which share the part of their HTTP API that is used here."""

from __future__ import annotations

import logging
import threading
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple
from urllib.parse import unquote

import msgspec

from rainband import UsageError
from rainband.connectors.addresses import TIMEOUT_S, Server, System

SEARCH = System("the search engine", ("http", "https"), "httpx", "http")
REQUEST_TIMEOUT_S = 90  # the server itself waits 60 s for a shard, and then names the reason
REQUEST_BYTES = 5 << 20
BUSY = (429, 503)
PAUSES_S = (0.05, 0.1, 0.2, 0.4, 0.8, 1.6)
CONFLICT = "version_conflict_engine_exception"
MISSING_INDEX = "index_not_found_exception"
EXISTING_INDEX = "resource_already_exists_exception"
TOO_LARGE = "request_too_large"
IN_FAILURE_STORE = "failure_store"


class Rejection(NamedTuple):
    """Why the server did not apply an action. `kind` is the type of its error."""

    status: int
    kind: str
    reason: str

    def __str__(self) -> str:
        return f"{self.status} {self.kind}: {self.reason}"

    @classmethod
    def of(cls, status: int, error: Any) -> Rejection:
        if not isinstance(error, dict):
            return cls(status, "error", str(error)[:300])
        reasons = []
        cause: Any = error
        while cause:
            reasons.append(str(cause.get("reason"))[:300])
            cause = cause.get("caused_by")
        return cls(status, str(error.get("type")), ": ".join(dict.fromkeys(reasons)))


def versioned_action(
    index: str, document_id: str, version: int, body: bytes, version_type: str = "external_gte", routing: str = ""
) -> bytes:
    """Build the bulk action that replaces a document, or deletes it if `body` is empty, unless it is newer."""
    target = {"_index": index, "_id": document_id, "version": version, "version_type": version_type}
    if routing:
        target["routing"] = routing
    if not body:
        return msgspec.json.encode({"delete": target}) + b"\n"
    return b"%b\n%b\n" % (msgspec.json.encode({"index": target}), body)


class SearchConnection:
    """Sends requests to one server. Its methods raise ConnectionError if the caller has to wait."""

    def __init__(self, server: Server, headers: Mapping[str, str]) -> None:
        import httpx

        parts = server.parts
        if parts.query:
            raise UsageError(f"the URL of {server.name} has options", "Remove everything after the ?")
        logging.getLogger("httpx").setLevel(logging.WARNING)  # it would log each request
        self.server = server
        self.errors = httpx.HTTPError
        self.client = httpx.Client(
            base_url=f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{parts.path}",
            auth=(unquote(parts.username), unquote(parts.password or "")) if parts.username else None,
            headers=headers,
            timeout=httpx.Timeout(REQUEST_TIMEOUT_S, connect=TIMEOUT_S),
            verify=server.tls_context() if server.has_tls else True,
        )

    def request(self, method: str, path: str, body: object = None, allowed: Collection[str] = ()) -> Any:
        """Return the decoded response, or None after an error whose type is `allowed`."""
        content = b"" if body is None else msgspec.json.encode(body)
        response = self._send(method, path, content, "application/json")
        if isinstance(response, Rejection):
            if response.kind in allowed:
                return None
            raise self.server.failure(f"{method} {path.partition('?')[0]} returned {response}")
        if response.get("timed_out") or response.get("_shards", {}).get("failed"):
            raise self.server.failure(f"not all shards answered {path.partition('?')[0]}")
        return response

    def bulk(self, actions: Sequence[bytes]) -> dict[int, Rejection]:
        """Apply the actions, and return the rejected ones by position. While the server is busy, it resends those."""
        rejections: dict[int, Rejection] = {}
        for positions in _requests(actions):
            for pause_s in (*PAUSES_S, None):
                rejected = self._bulk_once(actions, positions)
                rejections |= {at: why for at, why in rejected.items() if why.status not in BUSY}
                positions = [at for at, why in rejected.items() if why.status in BUSY]
                if not positions:
                    break
                if pause_s is None:
                    raise self.server.failure(f"it returned {rejected[positions[0]]}")
                threading.Event().wait(pause_s)
        return rejections

    def close(self) -> None:
        self.client.close()

    def _bulk_once(self, actions: Sequence[bytes], positions: list[int]) -> dict[int, Rejection]:
        content = b"".join([actions[at] for at in positions])
        path = "/_bulk?filter_path=items.*.status,items.*.error,items.*.failure_store"
        response = self._send("POST", path, content, "application/x-ndjson")
        if isinstance(response, Rejection):
            if response.status in BUSY:
                return dict.fromkeys(positions, response)
            if response.status != 413:
                raise self.server.failure(f"it returned {response}")
            if len(positions) == 1:
                return {positions[0]: Rejection(413, TOO_LARGE, f"it does not accept {len(content):,} bytes at once")}
            middle = len(positions) // 2
            return self._bulk_once(actions, positions[:middle]) | self._bulk_once(actions, positions[middle:])
        results = [result for item in response.get("items", ()) for result in item.values()]
        if len(results) != len(positions):
            raise self.server.failure(self.server.other_protocol())
        pairs = zip(positions, map(_find_rejection, results), strict=True)
        return {at: rejection for at, rejection in pairs if rejection is not None}

    def _send(self, method: str, path: str, content: bytes, media_type: str) -> dict[str, Any] | Rejection:
        try:
            response = self.client.request(method, path, content=content, headers={"content-type": media_type})
        except self.errors as error:
            raise self.server.failure(error) from None
        try:
            decoded = msgspec.json.decode(response.content, type=dict[str, Any])
        except ValueError:
            if response.is_success:
                raise self.server.failure(self.server.other_protocol()) from None
            decoded = {}
        if response.is_success:
            return decoded
        return Rejection.of(response.status_code, decoded.get("error") or response.text or response.reason_phrase)


def _find_rejection(result: Mapping[str, Any]) -> Rejection | None:
    """Return why a bulk action was not applied. With a failure store, Elasticsearch reports that as a success."""
    if "error" in result:
        return Rejection.of(result["status"], result["error"])
    if result.get("failure_store") == "used":
        return Rejection(result["status"], IN_FAILURE_STORE, "the data stream's failure store has the reason")
    return None


def _requests(actions: Sequence[bytes]) -> Iterator[list[int]]:
    """Group the positions of the actions into requests of about REQUEST_BYTES."""
    positions: list[int] = []
    size = 0
    for at, action in enumerate(actions):
        positions.append(at)
        size += len(action)
        if size >= REQUEST_BYTES or at == len(actions) - 1:
            yield positions
            positions = []
            size = 0
