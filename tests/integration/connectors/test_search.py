"""`SearchSink` against a mock. tests/stores/test_search.py has the real servers."""

from contextlib import closing, nullcontext

import pytest

from kit.column_stores import latest, task, write
from kit.connectors import QUICK, piped, serving, until
from kit.logins import SECRET, Login, SinkProbe, check_login
from kit.search import INTEGER, InSearch, MockIndex, MockSearch, SearchContract, error
from kit.sinks import tuples
from rainband import Batch, LocalCluster, TopologyBuilder, TopologyContext, UsageError
from rainband.connectors.search import connection as search
from rainband.sinks import SearchSink
from rainband.sources import IterableSpout

pytestmark = pytest.mark.usefixtures("small_ca_bundle")


@pytest.fixture(scope="module")
def server():
    yield from serving(MockSearch)


class TestContract(SearchContract):
    pass


@pytest.mark.parametrize(
    ("index", "options", "message"),
    [
        ("Orders", {}, "lowercase"),
        ("a,b", {}, "lowercase"),
        ("rainband_batches", {}, "index is"),
        ("logs-{at:%Y}", {"key": ["id"]}, "stay in its old index"),
        ("logs-{at:%Y}", {"owns_table": True}, "several indexes"),
        ("a-{id}", {"key": ["id"], "delete_if": {"op": "d"}, "truncate_if": {"op": "t"}}, "several indexes"),
        ("a", {"mapping": "{"}, "not valid JSON"),
        ("a", {"mapping": {"properties": {}}}, '"mappings"'),
        ("a", {"tls": {"ca": "ca.pem"}}, "https://"),
    ],
)
def test_wrong_options_are_refused(index, options, message):
    with pytest.raises(UsageError, match=message):
        SearchSink(index, url="http://127.0.0.1", **options)


@pytest.mark.parametrize("key", [[], ["id"]])
def test_a_row_in_the_failure_store_is_a_dead_letter(server, key):
    name = f"logs-{len(key)}"
    server.indexes[name] = index = MockIndex(INTEGER)
    index.has_failure_store = True
    with task(SearchSink(name, url=server.url, key=key)) as sink:
        refused = write(sink, "w-1", "id n", [(1, 1), (2, "two"), (3, 3)])
    assert list(refused) == [1]
    assert "failure store" in refused[1]
    assert len(index.documents) == 2


def test_a_row_cannot_choose_a_hidden_or_reserved_index(server):
    with task(SearchSink("{to}", url=server.url)) as sink:
        assert list(write(sink, "w-1", "to", [(".security",), ("rainband_batches",), ("_all",), ("ok",)])) == [0, 1, 2]


def test_an_index_that_rows_choose_is_not_checked_for_aliases_again(server, monkeypatch):
    monkeypatch.setattr("rainband.connectors.freshness.FRESH_S", 0)
    rows = [(tenant, 1) for tenant in "abc"]
    with task(InSearch(server).sink("-{tenant}", key=["tenant", "id"])) as sink:
        write(sink, "w-1", "tenant id", rows)  # which creates them
        write(sink, "w-2", "tenant id", rows)
        server.requests.clear()
        assert write(sink, "w-3", "tenant id", rows) == {}
    assert server.requests["_settings"] == 0


def test_a_busy_server_gets_only_the_rejected_items_again(server, monkeypatch):
    monkeypatch.setattr(search, "PAUSES_S", (0, 0))
    store = InSearch(server)
    with task(store.sink(key=["id"])) as sink:
        server.busy_items = 4
        assert write(sink, "w-1", "id", [(1,), (2,), (3,)]) == {}
        server.busy_items = 3
        with pytest.raises(ConnectionError, match="429"):
            write(sink, "w-2", "id", [(4,)])
    assert sorted(store.documents()) == ["1", "2", "3"]


@pytest.mark.parametrize(
    ("reason", "is_about_row"),
    [
        ("object field cannot contain only whitespace: ['v. ']", True),
        ('DocValuesField "v" is too large, must be <= 32766', True),
        ("pipeline with id [add-field] does not exist", False),
        ("no write index is defined for alias [field-notes]", False),
    ],
)
def test_an_illegal_argument_is_a_dead_letter_only_if_it_is_about_a_field(server, monkeypatch, reason, is_about_row):
    monkeypatch.setattr("kit.search.MockIndex.apply", lambda *action: error(400, "illegal_argument_exception", reason))
    with task(InSearch(server).sink()) as sink, nullcontext() if is_about_row else pytest.raises(ConnectionError):
        assert reason in write(sink, "w-1", "id", [(1,)])[0]


def test_a_page_from_a_proxy_is_an_outage(server, monkeypatch):
    monkeypatch.setattr(server, "respond", lambda *request: (200, "<html>Please log in</html>"))
    for key in [], ["id"]:
        with task(InSearch(server).sink(key=key)) as sink, pytest.raises(ConnectionError, match="not valid"):
            write(sink, "w-1", "id", [(1,)])


@pytest.mark.parametrize("login", ["password", "api key", "bearer token"])
def test_a_rotated_secret_is_read_after_a_failed_login_over_tls(login):
    with closing(MockSearch(has_tls=True)) as server:
        server.start()
        secrets = {}

        def rotate(word):
            if login == "password":
                server.require_login("ann", f"{word}@")
                return server.url.replace("://", f"://ann:{word}%40@")
            server.authorization = f"ApiKey {word}" if login == "api key" else f"Bearer {word}"
            return word if login == "api key" else f"Bearer {word}"

        url = "" if login == "password" else server.url
        sink = SearchSink("orders", url=url, secret="search", key=["id"], tls={"ca": server.cert})
        plan = piped("shop", IterableSpout([], outputs=["id"]), sink).plan
        secrets["search"] = rotate("s3cret")
        context = TopologyContext(plan, plan.tasks["sink"].start)
        context.secret = secrets.get
        sink.prepare(context)
        sink.write(tuples("id", [(1,)]), Batch("w-1"))
        rotated = rotate("n3w")
        with pytest.raises(ConnectionError, match="401") as caught:
            sink.write(tuples("id", [(2,)]), Batch("w-2"))
        assert "s3cr" not in str(caught.value)
        secrets["search"] = rotated
        sink.write(tuples("id", [(2,)]), Batch("w-2"))
        sink.cleanup()
        assert list(server.indexes["orders"].documents) == ["1", "2"]
        with task(SearchSink("a", url=server.url)) as untrusting, pytest.raises(ConnectionError, match="CERTIFICATE"):
            write(untrusting, "w-1", "id", [(1,)])


def test_the_login_contract():
    with closing(MockSearch()) as server:
        server.start()

        def arrived():
            with server.lock:
                documents = server.indexes["notes"].documents.values() if "notes" in server.indexes else ()
                return [(document["id"], document["text"]) for document in documents]

        login = Login(
            secret_for=lambda password: server.url.replace("://", f"://app:{password}@"),
            set_password=lambda password: server.require_login("app", password),
            cut=lambda: None,  # the mock closes each connection
        )
        check_login(login, SinkProbe(SearchSink("notes", secret=SECRET, key=["id"]), arrived))


def test_an_index_equals_its_changes_at_least_once(server):
    store = InSearch(server)
    changes = [(at % 7, -at, "set" if at % 5 else "delete") for at in range(200)]
    builder = TopologyBuilder("changes", config={**QUICK, "topology.sink.delivery": "at-least-once"})
    builder.set_spout("rows", IterableSpout(changes, outputs=["id", "n", "op"]))
    builder.set_bolt("sink", store.sink(key=["id"], delete_if={"op": "delete"}), 2).fields_grouping("rows", ["id"])
    with LocalCluster() as cluster:
        running = cluster.submit(builder.create_topology())
        until(lambda: sorted(store.rows("id n")) == latest(changes), running.errors)
        assert not running.errors()
