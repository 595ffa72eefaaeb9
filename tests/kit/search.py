"""A mock of the search API, and the tests that both it and the real servers must pass.

Its failure store follows https://www.elastic.co/docs/manage-data/data-store/data-streams/failure-store, and the flag in
a bulk response follows https://github.com/elastic/elasticsearch/pull/112816.
"""

import json
import ssl
import tempfile
import threading
from base64 import b64encode
from collections import Counter
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, unquote
from uuid import uuid4

import httpx
import pytest
from servers import free_port
from servers.daemon import certificate
from servers.search import REQUEST_BYTES_MAX

from kit.column_stores import task, write
from kit.connectors import check_query
from kit.table_sinks import TableSinkContract, delete, mirror, put
from rainband.sinks import SearchSink
from rainband.testing import check_sink

INTEGER = {"mappings": {"properties": {"n": {"type": "integer"}}}}


def error(status, kind, reason=""):
    return status, {"error": {"type": kind, "reason": reason}}


class MockIndex:
    def __init__(self, definition=None):
        self.uuid = uuid4().hex
        self.properties = (definition or {}).get("mappings", {}).get("properties", {})
        self.is_blocked = bool((definition or {}).get("settings", {}).get("index.blocks.write"))
        self.aliases = (definition or {}).get("aliases", {})
        self.documents = {}
        self.versions = {}
        self.has_failure_store = False

    def apply(self, action, target, body):
        name = target["_id"]
        current = self.versions.get(name, -1)
        version = target.get("version", current + 1)
        if self.is_blocked:
            return error(403, "cluster_block_exception", "index write (api)")
        for field, value in (body or {}).items():
            if self.properties.get(field, {}).get("type") == "integer" and isinstance(value, str):
                if self.has_failure_store:
                    return 201, {"failure_store": "used"}
                return error(400, "mapper_parsing_exception", f"failed to parse field [{field}]")
        is_stale = version < current or (version == current and target["version_type"] == "external")
        if is_stale or (action == "create" and name in self.documents):
            return error(409, "version_conflict_engine_exception", f"current version [{current}] is higher")
        self.versions[name] = version
        self.documents.pop(name, None)
        if body is not None:
            self.documents[name] = body
        return 200, {}


class MockSearch:
    """Serves what `SearchSink` asks for. After `kill`, it can be started again with its data.

    If `authorization` is set, requests need that header. The next `busy_items` bulk actions get a 429.
    """

    name = "mock"

    def __init__(self, has_tls=False):
        self.folder = tempfile.TemporaryDirectory()
        self.cert, self.key = certificate(self.folder.name) if has_tls else (None, None)
        self.port = free_port()
        self.url = f"{'https' if has_tls else 'http'}://127.0.0.1:{self.port}"
        self.indexes = {}
        self.authorization = None
        self.busy_items = 0
        self.requests = Counter()
        self.lock = threading.Lock()
        self.http = None

    def require_login(self, user, password):
        self.authorization = "Basic " + b64encode(f"{user}:{password}".encode()).decode()

    def start(self):
        self.http = ThreadingHTTPServer(("127.0.0.1", self.port), MockHandler)
        self.http.mock = self
        if self.cert:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(self.cert, self.key)
            self.http.socket = context.wrap_socket(self.http.socket, server_side=True)
        threading.Thread(target=self.http.serve_forever, args=[0.02], daemon=True).start()

    def kill(self):
        if self.http is not None:
            self.http.shutdown()
            self.http.server_close()
            self.http = None

    def close(self):
        self.kill()
        self.folder.cleanup()

    def behind(self, alias):
        """The names of the indexes with this alias. The last one takes its writes."""
        return [name for name, index in self.indexes.items() if alias in index.aliases]

    def respond(self, method, path, content):
        name, operation, *rest = [*map(unquote, path.partition("?")[0].split("/")[1:]), "", ""]
        self.requests[operation or name] += 1
        if name == "_bulk":
            (shown,) = parse_qs(path.partition("?")[2]).get("filter_path", ["items.*.error"])
            return self.bulk(content, shown.split(",")) if len(content) <= REQUEST_BYTES_MAX else (413, "")
        if name == "_search":
            return 200, {"hits": {"hits": []}, "_scroll_id": "end"}
        body = json.loads(content or "{}")
        if operation == "_settings" and self.behind(name):
            return 200, {actual: {"settings": {}} for actual in self.behind(name)}
        index = self.indexes.get(name)
        missing = error(404, "index_not_found_exception", f"no such index [{name}]")
        if method == "PUT":
            self.indexes.setdefault(name, MockIndex(body))
            return error(400, "resource_already_exists_exception") if index else (200, {})
        if index is None:
            return (200, {"docs": [missing[1]] * len(body["ids"])}) if operation == "_mget" else missing
        if method == "DELETE":
            del self.indexes[name]
        if operation == "_mget":
            return 200, {"docs": [{"_source": index.documents.get(key, {})} for key in body["ids"]]}
        if operation == "_mapping":
            return 200, {name: index.properties.get(rest[1], {"type": "float"})}
        if operation == "_settings":
            return 200, {name: {"settings": {"index.uuid": index.uuid}}}
        hits = [{"_index": name, "_id": key, "_source": source} for key, source in index.documents.items()]
        return 200, {"count": len(hits), "hits": {"hits": hits}, "_scroll_id": "end"}

    def bulk(self, content, shown):
        lines = map(json.loads, content.splitlines())
        items = []
        for line in lines:
            ((action, target),) = line.items()
            body = None if action == "delete" else next(lines)
            if self.busy_items and target["_index"] != "rainband_batches":
                self.busy_items -= 1
                status, result = error(429, "rejected_execution_exception", "the queue is full")
            else:
                name = [target["_index"], *self.behind(target["_index"])][-1]
                status, result = self.indexes.setdefault(name, MockIndex()).apply(action, target, body)
            result = {name: value for name, value in result.items() if f"items.*.{name}" in shown}
            items.append({action: {"status": status, **result}})
        return 200, {"items": items}


class MockHandler(BaseHTTPRequestHandler):
    def respond(self):
        mock = self.server.mock
        content = self.rfile.read(int(self.headers.get("content-length", 0)))
        with mock.lock:
            if mock.authorization in (None, self.headers.get("authorization")):
                status, body = mock.respond(self.command, self.path, content)
            else:
                status, body = 401, "Unauthorized"
        encoded = (body if isinstance(body, str) else json.dumps(body)).encode()
        self.send_response(status)
        self.send_header("content-length", str(len(encoded)))
        self.end_headers()
        self.wfile.write(encoded)

    do_GET = do_POST = do_PUT = do_DELETE = respond

    def log_message(self, *arguments):
        pass


class InSearch:
    """A new index on a mock or a real server."""

    name = "search"

    def __init__(self, server, definition=None):
        self.url = server.url
        self.index = f"t{uuid4().hex}"
        if definition:
            assert "error" not in self.ask("PUT", f"/{self.index}", definition)

    def ask(self, method, path, body=None):
        # Loading the default certificates would take longer than the request.
        no_certificates = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        return httpx.request(method, self.url + path, json=body, timeout=60, verify=no_certificates).json()

    def sink(self, suffix="", **options):
        return SearchSink(self.index + suffix, url=self.url, **options)

    def hits(self, suffix=""):
        self.ask("POST", f"/{self.index}{suffix}/_refresh")
        response = self.ask("GET", f"/{self.index}{suffix}/_search?size=10000")
        return response["hits"]["hits"] if "hits" in response else []

    def documents(self, suffix=""):
        return {hit["_id"]: hit["_source"] for hit in self.hits(suffix)}

    def rows(self, fields="id a b"):
        return [tuple(map(document.get, fields.split())) for document in self.documents().values()]

    def put_foreign(self, name, version):
        target = {"_index": self.index, "_id": name, "version": version, "version_type": "external"}
        content = json.dumps({"index": target}) + '\n{"a": "theirs"}\n'
        response = httpx.post(f"{self.url}/_bulk", content=content, headers={"content-type": "application/x-ndjson"})
        assert "error" not in response.json()["items"][0]["index"]

    def drop(self):
        self.ask("DELETE", f"/{self.index}")

    def lose_all(self):
        self.drop()
        self.ask("DELETE", "/rainband_batches")


class SearchContract(TableSinkContract):
    """A test module gives the fixture `server`."""

    @pytest.fixture
    def store(self, server):
        store = InSearch(server)
        yield store
        store.drop()

    @pytest.mark.parametrize("key", [[], ["id"]])
    def test_repeats_and_crashes_write_each_row_once(self, store, key):
        check_sink(store.sink(key=key), lambda: store.rows("id text"), values=["tea", "a\nb", ""], faults_s=0.5)

    def test_a_new_writer_wins_over_the_repeat_of_an_old_one(self, store):
        with mirror(store) as old, mirror(store) as new:
            old.write(put(1, "old"))
            old.write(put(1, "old"), put(2, "old"))
            new.write(put(1, "new"), delete(2))
            assert old.repeat(old.previous, put(1, "old"), put(2, "old")) == []
        assert store.rows() == [(1, "new", "b")]

    def test_only_a_higher_version_of_another_program_is_a_dead_letter(self, store):
        store.put_foreign("1", 2**62)
        store.put_foreign("2", 7)
        with mirror(store) as sink:
            assert sink.write(put(1, "ours"), put(2, "ours")) == [put(1, "ours")]
            assert {name: document["a"] for name, document in store.documents().items()} == {"1": "theirs", "2": "ours"}
            sink.write((None, None, None, "truncate"))
        assert ["left 1 documents" in str(report) for report in sink.reports] == [True]

    def test_the_newest_valid_row_of_a_key_is_kept(self, store):
        with task(store.sink(key=["id"], mapping=INTEGER)) as sink:
            refused = write(sink, "w-1", "id n", [(1, 4), (1, 5), (1, "many"), (1, "more"), (2, "few"), (3, 6)])
        assert list(refused) == [2, 3, 4]
        assert "[n]" in refused[2]
        assert sorted(store.rows("id n")) == [(1, 5), (3, 6)]

    def test_equal_rows_without_a_key_survive_a_dead_letter_and_a_repeat(self, store):
        with task(store.sink(mapping=json.dumps(INTEGER))) as sink:
            for _ in range(2):
                assert list(write(sink, "w-1", "n", [(1,), ("many",), (1,)])) == [1]
            write(sink, "w-2", "n", [(1,)])
        assert store.rows("n") == [(1,)] * 3

    def test_ids_are_checked_first_and_equal_keys_share_one(self, store):
        noon = datetime(2026, 1, 1, 12, tzinfo=UTC)
        elsewhere = noon.astimezone(timezone(timedelta(hours=2)))
        keys = ["", "é" * 257, "\ud83d", 'a/b "c"', 2, 2.0, Decimal("1.50"), Decimal("1.5"), noon, elsewhere]
        with task(store.sink(key=["_id"])) as sink:
            assert list(write(sink, "w-1", "_id n", [(key, at) for at, key in enumerate(keys)])) == [0, 1, 2]
        expected = {'a/b "c"': 3, "2": 5, "1.5": 7, "2026-01-01 12:00:00+00:00": 9}
        assert store.documents() == {name: {"n": at} for name, at in expected.items()}

    def test_only_a_document_above_the_request_limit_is_a_dead_letter(self, store):
        with task(store.sink(key=["id"])) as sink:
            refused = write(sink, "w-1", "id a", [(1, "x"), (2, "x" * REQUEST_BYTES_MAX), (3, "x")])
        assert (list(refused), sorted(store.documents())) == ([1], ["1", "3"])

    def test_rows_wait_for_a_blocked_index(self, server):
        store = InSearch(server, {"settings": {"index.blocks.write": True}})
        with task(store.sink(key=["id"])) as sink, pytest.raises(ConnectionError) as caught:
            write(sink, "w-1", "id", [(1,)])
        assert caught.match(f"'{store.index}' is closed or read-only.*dead_letter_closed=True.*cluster_block_exception")

    @pytest.mark.parametrize("key", [[], ["day", "id"]])
    def test_rows_for_a_read_only_index_can_be_dead_letters(self, store, key):
        store.ask("PUT", f"/{store.index}-old", {"settings": {"index.blocks.write": True}})
        with task(store.sink("-{day}", key=key, dead_letter_closed=True)) as sink:
            refused = write(sink, "w-1", "day id", [("new", 1), ("old", 2), ("new", 3)])
        assert {at: f"'{store.index}-old' is closed" in why for at, why in refused.items()} == {1: True}
        assert sorted(document["id"] for document in store.documents("-new").values()) == [1, 3]

    @pytest.mark.parametrize("delete_if", [None, {"op": "delete"}])
    @pytest.mark.parametrize("suffix", ["-eu", "-{region}"])
    def test_a_key_on_an_alias_with_several_indexes_is_reported(self, store, monkeypatch, suffix, delete_if):
        monkeypatch.setattr("rainband.connectors.freshness.FRESH_S", 0)
        alias = f"{store.index}-eu"
        with task(store.sink(suffix, key=["region", "id"], delete_if=delete_if)) as sink:

            def write_and_look(number):
                assert write(sink, f"w-{number}", "region id op", [("eu", 1, "insert")]) == {}
                return len(sink.said), alias in sink.context.metrics.degraded

            store.ask("PUT", f"/{store.index}-1", {"aliases": {alias: {}}})
            assert write_and_look(1) == (0, False)
            store.ask("PUT", f"/{store.index}-2", {"aliases": {alias: {"is_write_index": True}}})
            assert write_and_look(2) == write_and_look(3) == (1, bool(delete_if))
            store.ask("DELETE", f"/{store.index}-1")
            assert write_and_look(4) == (1, False)
        assert f"the alias '{alias}' has several indexes" in sink.said[0]

    def test_fields_choose_the_index_and_each_gets_the_mapping(self, store):
        late = datetime(2026, 1, 1, 23, tzinfo=timezone(timedelta(hours=-5)))
        rows = [("eu", late, 1), ("eu", None, 1), ("eu", 1.5, 1)]
        rows += [(region, late, 1) for region in ("EU", "a,b", "*", "<{now/d}>", "a/b", "x" * 255)]
        with task(store.sink("-{region}-{at:%Y.%m.%d}", mapping=INTEGER)) as sink:
            assert list(write(sink, "w-1", "region at n", rows)) == list(range(1, len(rows)))
            assert list(write(sink, "w-2", "region at n", [("us", late, "many")])) == [0]
        assert [document["n"] for document in store.documents("-eu-2026.01.02").values()] == [1]

    def test_a_vector_in_a_plain_field_gets_one_notice(self, store):
        with task(store.sink(key=["id"])) as sink:
            for number in range(2):
                write(sink, f"w-{number}", "id v pair", [(number, [0.5] * 64, [0.5, 1.5])])
        assert ["'v' holds vectors" in text for text in sink.said] == [True]

    @pytest.mark.parametrize("connector", ["opensearch", "elasticsearch"])
    def test_an_updating_query_keeps_the_index_equal_to_its_result(self, store, connector, tmp_path):
        (tmp_path / "sales.csv").write_text("item,n\ntea,1\njam,9\ntea,2\njam,9\n")
        script = f"""
        CREATE TABLE sales (item TEXT, n INT) WITH (connector = 'file', path = '{tmp_path}/sales.csv', batch_rows = 1);
        CREATE TABLE totals (item TEXT, n BIGINT, tags TEXT[], PRIMARY KEY (item)) WITH (
            connector = '{connector}', url = '{store.url}', index = '{store.index}', mapping = '{json.dumps(INTEGER)}');
        INSERT INTO totals SELECT item, sum(n), [item] FROM sales GROUP BY item HAVING sum(n) < 10;"""
        check_query(script, lambda: store.documents() == {"tea": {"item": "tea", "n": 3, "tags": ["tea"]}})
