"""`SearchSink` writes documents to OpenSearch or Elasticsearch.

With a key, each document carries the stamp of its batch as an external version (`stamps.py`), so the server ignores
old writes. Without one, its id is a hash of its batch and its content, so the server ignores repeats.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from hashlib import blake2b
from typing import Any, override
from urllib.parse import quote

import msgspec

from rainband import Batch, FailTuple, RainbandError, TopologyContext, Tuple, UsageError
from rainband.connectors.addresses import Address, checked_names, token_headers
from rainband.connectors.freshness import Freshness
from rainband.connectors.search.connection import (
    CONFLICT,
    EXISTING_INDEX,
    IN_FAILURE_STORE,
    MISSING_INDEX,
    SEARCH,
    TOO_LARGE,
    Rejection,
    SearchConnection,
    versioned_action,
)
from rainband.connectors.search.sink.documents import Document, DocumentEncoder, fields_in_name, is_vector
from rainband.connectors.search.sink.stamps import claim_stamp, highest_version, new_stamp
from rainband.sinks.refused_rows import encode_batch
from rainband.sinks.table_sink import REFILL, TableSink

# The status does not show whose fault it is: a closed index and a full cluster also return 400.
ABOUT_ROW = {
    "mapper_parsing_exception",
    "document_parsing_exception",
    "strict_dynamic_mapping_exception",
    "invalid_index_name_exception",
    IN_FAILURE_STORE,
    TOO_LARGE,
}
# An illegal argument may also be a missing pipeline, or an alias without a write index. Those name no field.
ABOUT_VALUE = re.compile(
    r"immense term|Limit of (total fields|mapping depth)|cannot be changed from type|can't merge"
    r"|^400 illegal_argument_exception: .*(\bfield |DocValuesField)"
)
# A full disk (429) and a block of the whole cluster are temporary, so they are not listed.
ABOUT_CLOSED_INDEX = re.compile(
    r"^\d+ index_closed_exception|^403 cluster_block_exception: .*\bindex (write|(is )?read-only|closed)"
)
ABOUT_DATA_STREAM = re.compile(r"allowed in data streams|creates data streams only")
CURRENT_VERSION = re.compile(r"current version \[(\d+)\]")
SCROLL = {"_source": False, "size": 5000, "sort": ["_doc"]}
SAMPLED_ROWS = 20
PLAIN_VECTOR = (
    "the field '{}' holds vectors, but '{}' maps it to plain numbers, so a nearest-neighbor search will fail. Write to "
    "a new index, with a mapping= that makes it a knn_vector in OpenSearch, or a dense_vector in Elasticsearch"
)
SPLIT_ALIAS = (
    "the alias '{}' has several indexes, but rows are replaced and deleted only in its write index, so older versions "
    "stay visible. Reindex them into one index, and do not roll it over"
)

Refused = dict[Tuple, str]
ReasonOf = Callable[[str, Rejection], str]
"""Describes why an index has rejected a row, or raises if the row has to wait."""


class SearchSink(TableSink):
    """Writes each tuple as a document to `index` in OpenSearch or Elasticsearch.

    In `index`, "{name}" stands for the value of a field, and "{at:%Y.%m.%d}" for a formatted time in UTC. `mapping` is
    the body of the request that creates a missing index, as a dict or as JSON.

    With `key`, a tuple replaces the document with the same key. It deletes that document instead if its fields match
    `delete_if`, such as `{"op": "delete"}`, and all documents if they match `truncate_if`. With `owns_table=True`, a
    new topology empties the index first. Without a key, each tuple is added, which also works for data streams.

    Rows for a closed or read-only index wait, and so do all rows behind them. With `dead_letter_closed=True`, they are
    dead-lettered instead.

    `url` has the form `https://user:password@host:9200`. Alternatively, `secret` names a secret that contains the URL.
    If you pass both, the secret contains an API key. `tls` specifies the certificate files for `https://`.
    """

    _store = "the search engine"
    allows_at_least_once = True
    delivery_guarantee = "a repeated write changes nothing, and an old write never replaces a newer one"

    def __init__(
        self,
        index: str,
        *,
        url: str = "",
        secret: str = "",
        tls: Mapping[str, str] | None = None,
        key: Sequence[str] = (),
        delete_if: Mapping[str, object] | None = None,
        truncate_if: Mapping[str, object] | None = None,
        owns_table: bool | None = None,
        mapping: str | Mapping[str, Any] | None = None,
        dead_letter_closed: bool = False,
    ) -> None:
        if not isinstance(dead_letter_closed, bool):
            problem = f"SearchSink: dead_letter_closed is {dead_letter_closed!r:.80}"
            raise UsageError(problem, "Use true or false, without quotes")
        self.__dead_letter_closed = dead_letter_closed
        self.index = index
        self.name_fields = fields_in_name(index)
        self.address = Address("SearchSink", SEARCH, url, "" if url else secret, tls)
        self.token_secret = secret if url else ""
        self.mapping = _parse_mapping(mapping)
        key = tuple(checked_names("SearchSink", "key", key)) if key else ()
        self._set_table_options("SearchSink", key, delete_if, truncate_if, owns_table)
        self.required_input_fields = (*self.required_input_fields, *self.name_fields)
        if key and (outside := [name for name in self.name_fields if name not in key]):
            problem = f"SearchSink: a row would stay in its old index when '{outside[0]}' changes"
            raise UsageError(problem, "Add that field to the key, or write to one index")
        if self.name_fields and (truncate_if or owns_table):
            problem = f"SearchSink cannot empty '{index}', which stands for several indexes"
            raise UsageError(problem, "Leave out truncate_if and owns_table, or write to one index")
        self._search: SearchConnection | None = None

    def writes_to(self) -> Sequence[str]:
        return self.index, "search", self.address.url, self.address.secret

    def prepare(self, context: TopologyContext) -> None:
        self.address.check(context)
        self.context = context
        self._encoder = DocumentEncoder(self.index, self.key, self._deletions)
        self._checked_vectors: set[str] = set()
        self._split_aliases: set[str] = set()
        self._checked_names: dict[str, Freshness] = {}
        self._plain_indexes: set[str] = set()
        self._has_lost_rows = False
        self._headers()  # a missing secret shows at the start
        self._start_table(context)

    def write(self, tups: Sequence[Tuple], batch: Batch) -> None:
        truncates, tups = self._deletions.after_truncation(tups)
        documents = encode_batch(tups, self._encoder.encode)
        with self._connected() as search:
            index_id = ""
            if self.key and not self.name_fields:
                index_id = self._ensure_index(search, self.index)
            elif self.mapping:
                for name in dict.fromkeys([document.index_name for document in documents]):
                    self._ensure_index(search, name)
            elif self.key:
                self._look_for_aliases(search, {document.index_name for document in documents})
            reason_of = partial(self._reason_for_row, search)
            if self.key:
                stamp = claim_stamp(search, self.index, index_id, batch, partial(self._report_lost_rows, self.context))
                if stamp is None:
                    return
                if truncates:
                    self._delete_all(search, stamp)
                refused = _replace(search, documents, stamp + 1, reason_of)
            else:
                refused = _append(search, documents, batch, reason_of)
            self._check_vectors(search, documents[:SAMPLED_ROWS])
        if refused:
            raise FailTuple("the index rejected it", tups=refused)

    def cleanup(self) -> None:
        if self._search is not None:
            self._search.close()
            self._search = None

    @property
    @override
    def _table_name(self) -> str:
        return self.index

    def _table_has_rows(self) -> bool:
        if self.name_fields:
            return False
        with self._connected() as search:
            exists = search.request("POST", f"/{quote(self.index)}/_refresh", allowed=[MISSING_INDEX]) is not None
            return exists and search.request("GET", f"/{quote(self.index)}/_count")["count"] > 0

    def _empty_table(self) -> None:
        if self._table_has_rows():
            with self._connected() as search:
                self._ensure_index(search, self.index)
                self._delete_all(search, new_stamp(search))

    def _report_lost_rows(self, context: TopologyContext, problem: str = "", fix: str = REFILL) -> None:
        self._has_lost_rows = True  # which stays the reason why it is degraded
        super()._report_lost_rows(context, problem, fix)

    def _reason_for_row(self, search: SearchConnection, index: str, rejection: Rejection) -> str:
        if not ABOUT_CLOSED_INDEX.search(str(rejection)):
            return _reason(search, rejection)
        problem = f"the index '{index}' is closed or read-only"
        if self.__dead_letter_closed:
            return f"{problem}: {rejection.reason}"
        fix = "Make it writable, or deploy with dead_letter_closed=True to dead-letter its rows"
        raise search.server.failure(f"{problem}. {fix}. It returned {rejection}")

    def _look_for_aliases(self, search: SearchConnection, names: set[str]) -> None:
        """Check the names that rows have chosen, each at most every few seconds, until it proves to be an index."""
        self._checked_names = {name: age for name, age in self._checked_names.items() if not age.is_stale}
        for name in names.difference(self._checked_names, self._plain_indexes):
            self._checked_names[name] = Freshness()
            with suppress(ConnectionError):  # writing does not need the right to read settings
                indexes = search.request("GET", _settings_path(name), allowed=[MISSING_INDEX]) or {}
                self._check_alias(name, indexes)
                if name in indexes:
                    self._plain_indexes.add(name)

    def _check_alias(self, name: str, indexes: Mapping[str, Any]) -> None:
        """Report it when `name` has begun or ceased to stand for several indexes."""
        is_split = len(indexes) > 1
        if is_split == (name in self._split_aliases):
            return
        self._split_aliases ^= {name}
        if is_split:
            self.context.report_notice(SPLIT_ALIAS.format(name))
        if (self._deletions.delete_if or self._deletions.truncate_if) and not self._has_lost_rows:
            self.context.report_degraded(SPLIT_ALIAS.format(min(self._split_aliases)) if self._split_aliases else None)

    def _headers(self) -> dict[str, str]:
        """A secret with a space, such as "Bearer TOKEN", names its own scheme."""
        headers = token_headers(self.context, self.token_secret, "authorization")
        return {name: value if " " in value else f"ApiKey {value}" for name, value in headers.items()}

    @contextmanager
    def _connected(self) -> Iterator[SearchConnection]:
        """After a failure, the next connection reads the secret and the certificates again."""
        try:
            self._search = self._search or SearchConnection(self.address.server(self.context), self._headers())
            yield self._search
        except Exception as error:
            self.cleanup()
            if self.key and ABOUT_DATA_STREAM.search(str(error)):
                raise self._data_stream_error() from None
            raise

    def _data_stream_error(self) -> UsageError:
        problem = f"'{self.index}' is a data stream, whose documents cannot be replaced by key"
        return UsageError(problem, "Leave out the key, or write to an index")

    def _ensure_index(self, search: SearchConnection, name: str) -> str:
        """Create the index if it is missing, and return an id that changes when it is replaced or restored.

        An alias has no id, because it may be moved to a copy at any time.
        """
        path = _settings_path(name)
        indexes = search.request("GET", path, allowed=[MISSING_INDEX])
        if indexes is None:
            search.request("PUT", f"/{quote(name)}", self.mapping, allowed=[EXISTING_INDEX])
            indexes = search.request("GET", path)
        if self.key and any(actual.startswith(".ds-") for actual in indexes):
            raise self._data_stream_error()
        if self.key:
            self._check_alias(name, indexes)
        return " ".join(sorted(indexes[name]["settings"].values())) if name in indexes else ""

    def _delete_all(self, search: SearchConnection, version: int) -> None:
        """Delete the documents up to `version`. `_delete_by_query` would also delete newer ones in a repeat."""
        search.request("POST", f"/{quote(self.index)}/_refresh")
        page = search.request("POST", f"/{quote(self.index)}/_search?scroll=5m", SCROLL)
        kept = 0

        def reason_of(index: str, rejection: Rejection) -> str:  # a truncation is never skipped, so it waits
            return _reason(search, rejection)

        while hits := page["hits"]["hits"]:
            actions = [
                versioned_action(hit["_index"], hit["_id"], version, b"", routing=hit.get("_routing", ""))
                for hit in hits
            ]
            kept += len(_apply_versioned(search, actions, [hit["_index"] for hit in hits], reason_of))
            page = search.request("POST", "/_search/scroll", {"scroll": "5m", "scroll_id": page["_scroll_id"]})
        with suppress(ConnectionError):  # it expires anyway
            search.request("DELETE", "/_search/scroll", {"scroll_id": page["_scroll_id"]})
        if kept:
            problem = f"emptying '{self.index}' left {kept} documents, which another program gave higher versions"
            self.context.report_error(RainbandError(problem, "Delete them, and let only rainband write to this index"))

    def _check_vectors(self, search: SearchConnection, documents: Sequence[Document]) -> None:
        """Warn about vectors without a mapping, which OpenSearch silently stores as lists of numbers."""
        for tup, index, _, _ in documents:
            for field, value in zip(tup.fields, tup.values, strict=True):
                if field not in self._checked_vectors and is_vector(value):
                    self._checked_vectors.add(field)
                    with suppress(ConnectionError):  # writing does not need the right to read mappings
                        mappings = search.request("GET", f"/{quote(index)}/_mapping/field/{quote(field, safe='')}")
                        if re.search(r'"type": "(float|double)"', json.dumps(mappings)):
                            self.context.report_notice(PLAIN_VECTOR.format(field, index))


def _settings_path(name: str) -> str:
    return f"/{quote(name)}/_settings/index.uuid,index.history.uuid?flat_settings=true"


def _append(search: SearchConnection, documents: Sequence[Document], batch: Batch, reason_of: ReasonOf) -> Refused:
    """Add the documents, and return the refused tuples. Ids stay the same when a batch is repeated without those."""
    seen: Counter[tuple[str, bytes]] = Counter()
    actions = []
    for _, index, _, body in documents:
        seen[index, body] += 1
        document_id = blake2b(f"{batch}|{index}|{seen[index, body]}|".encode() + body, digest_size=16).hexdigest()
        actions.append(b"%b\n%b\n" % (msgspec.json.encode({"create": {"_index": index, "_id": document_id}}), body))
    rejected = [(documents[at], why) for at, why in search.bulk(actions).items() if why.kind != CONFLICT]
    return {document.tup: reason_of(document.index_name, why) for document, why in rejected}


def _replace(search: SearchConnection, documents: Sequence[Document], version: int, reason_of: ReasonOf) -> Refused:
    """Write the newest document of each key that the server accepts, and return the refused tuples."""
    by_key: dict[tuple[str, str], list[Document]] = {}
    for document in documents:
        by_key.setdefault((document.index_name, document.id), []).append(document)
    refused: Refused = {}
    histories = list(by_key.values())
    while histories:
        newest = [history.pop() for history in histories]
        actions = [versioned_action(index, document_id, version, body) for _, index, document_id, body in newest]
        reasons = _apply_versioned(search, actions, [document.index_name for document in newest], reason_of)
        refused |= {newest[at].tup: reason for at, reason in reasons.items()}
        histories = [histories[at] for at in reasons if histories[at]]
    return refused


def _apply_versioned(
    search: SearchConnection, actions: Sequence[bytes], indexes: Sequence[str], reason_of: ReasonOf
) -> dict[int, str]:
    """Return why actions were refused, by position. Losing to a later batch is no refusal."""
    rejections = search.bulk(actions)
    highest = highest_version(search) if any(why.kind == CONFLICT for why in rejections.values()) else 0
    reasons = {}
    for at, rejection in rejections.items():
        if rejection.kind != CONFLICT or not (current := CURRENT_VERSION.search(rejection.reason)):
            reasons[at] = reason_of(indexes[at], rejection)
        elif int(current[1]) > highest:
            reasons[at] = f"another program has written this document with a higher version, {current[1]}"
    return reasons


def _reason(search: SearchConnection, rejection: Rejection) -> str:
    """Describe a rejection for a dead letter. Raises ConnectionError if it is not the fault of the row."""
    if rejection.kind in ABOUT_ROW or ABOUT_VALUE.search(str(rejection)):
        return f"the index rejected it: {rejection.reason}"
    raise search.server.failure(f"it returned {rejection}")


def _parse_mapping(mapping: str | Mapping[str, Any] | None) -> dict[str, Any] | None:
    if not mapping:
        return None
    fix = 'Write {"mappings": {"properties": {...}}}, optionally with "settings" and "aliases"'
    try:
        body = json.loads(mapping if isinstance(mapping, str) else json.dumps(mapping))
    except (TypeError, ValueError) as error:
        raise UsageError(f"SearchSink: mapping is not valid JSON: {error}", fix) from None
    if not isinstance(body, dict) or not body.keys() <= {"mappings", "settings", "aliases"}:
        raise UsageError(f"SearchSink: mapping is {mapping!r:.80}", fix)
    return body
