"""`SearchSink` against OpenSearch and Elasticsearch."""

import json
from datetime import UTC, datetime

import numpy as np
import pytest
from servers.search import Elasticsearch, OpenSearch

from kit.column_stores import DELETE, latest, survive_all, task, write
from kit.connectors import QUICK, serving, until
from kit.search import InSearch, SearchContract
from kit.table_sinks import TRUNCATE, mirror, put
from rainband import LocalCluster, UsageError
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder


@pytest.fixture(scope="module", params=[OpenSearch, Elasticsearch])
def server(request):
    yield from serving(request.param)


class TestContract(SearchContract):
    pass


@pytest.mark.parametrize(
    ("mappings", "good", "bad"),
    [
        ({"properties": {"v": {"type": "integer"}}}, 1, 2**40),
        ({"properties": {"v": {"type": "date"}}}, datetime(2026, 1, 1, 0, 0, 0, 1, tzinfo=UTC), "soon"),
        ({"properties": {"v": {"type": "keyword"}}}, "", "x" * 40_000),
        ({"properties": {"id": {"type": "long"}, "v": {"type": "object"}}, "dynamic": "strict"}, {}, {"new": 1}),
        ({}, {"a": 1}, "text"),
        ({}, {"a": 1}, {"n": [1, "x"]}),
        ({}, {"a": 1}, {"": 1}),
        ({}, {"a": 1}, {" ": 1}),
        ({"properties": {"v": {"type": "keyword", "index": False}}}, "", "x" * 40_000),
        ({}, {"a": 1}, {f"f{number}": 1 for number in range(1100)}),
    ],
    ids=["range", "date", "term", "strict", "object", "mixed", "unnamed", "blank", "column", "fields"],
)
def test_a_value_that_the_mapping_rejects_is_one_dead_letter(server, mappings, good, bad):
    store = InSearch(server, {"mappings": mappings})
    with task(store.sink(key=["id"])) as sink:
        assert list(write(sink, "w-1", "id v", [(1, good), (2, bad), (3, good)])) == [1]
    assert sorted(store.documents()) == ["1", "3"]
    store.drop()


def test_rows_wait_for_a_closed_index_a_full_cluster_and_a_wrong_mapping(server):
    store = InSearch(server, {"settings": {}})
    store.ask("POST", f"/{store.index}/_close")
    with task(store.sink()) as sink, pytest.raises(ConnectionError, match="closed"):
        write(sink, "w-1", "id", [(1,)])
    wrong = {"mappings": {"properties": {"id": {"type": "nonsense"}}}}
    with task(InSearch(server).sink(mapping=wrong)) as sink, pytest.raises(ConnectionError, match="nonsense"):
        write(sink, "w-1", "id", [(1,)])
    store.ask("PUT", "/_cluster/settings", {"persistent": {"cluster.max_shards_per_node": 1}})
    try:
        with task(InSearch(server).sink()) as sink, pytest.raises(ConnectionError, match="shards"):
            write(sink, "w-1", "id", [(1,)])
    finally:
        store.ask("PUT", "/_cluster/settings", {"persistent": {"cluster.max_shards_per_node": None}})


@pytest.mark.parametrize("options", [{}, {"key": ["day", "id"], "mapping": {"settings": {}}}])
@pytest.mark.parametrize("block", ["_close", "_block/read_only"])
def test_a_closed_index_is_named_or_its_rows_are_dead_letters(server, block, options):
    store = InSearch(server)
    store.ask("PUT", f"/{store.index}-old")
    store.ask("POST" if block == "_close" else "PUT", f"/{store.index}-old/{block}")
    rows = [("old", 1), ("new", 2)]
    with task(store.sink("-{day}", **options)) as sink, pytest.raises(ConnectionError, match="-old' is closed"):
        write(sink, "w-1", "day id", rows)
    with task(store.sink("-{day}", dead_letter_closed=True, **options)) as sink:
        assert list(write(sink, "w-1", "day id", rows)) == [0]
    assert len(store.documents("-new")) == 1


@pytest.mark.parametrize("block", ["disk", "cluster", "truncation"])
def test_other_blocks_wait_despite_dead_letter_closed(server, block):
    store = InSearch(server)
    with task(
        store.sink(key=["id"], delete_if=DELETE, truncate_if={"op": "truncate"}, dead_letter_closed=True)
    ) as sink:
        write(sink, "w-1", "id op", [(1, "insert")])
        if block == "cluster":
            store.ask("PUT", "/_cluster/settings", {"persistent": {"cluster.blocks.read_only": True}})
        else:
            setting = "read_only_allow_delete" if block == "disk" else "write"
            store.ask("PUT", f"/{store.index}/_settings", {f"index.blocks.{setting}": True})
        try:
            with pytest.raises(ConnectionError, match="cluster_block_exception"):
                write(sink, "w-2", "id op", [(2, "truncate" if block == "truncation" else "insert")])
        finally:
            store.ask("PUT", "/_cluster/settings", {"persistent": {"cluster.blocks.read_only": None}})


def test_a_data_stream_takes_rows_once_and_refuses_a_key(server):
    if server.name == "elasticsearch":
        pytest.skip("the bare server lacks the module for data streams")
    store = InSearch(server)
    store.ask("PUT", f"/_index_template/{store.index}", {"index_patterns": [store.index], "data_stream": {}})
    rows = [(datetime(2026, 1, 1, tzinfo=UTC), 1), (None, 2)]
    for attempt in range(2):  # before the data stream exists, and afterwards
        with task(store.sink(key=["id"])) as sink, pytest.raises(UsageError, match="data stream"):
            write(sink, f"keyed-{attempt}", "@timestamp id", rows)
        with task(store.sink()) as sink:
            assert list(write(sink, "w-1", "@timestamp id", rows)) == [1]
    assert store.rows("id") == [(1,)]


def test_vectors_can_be_searched_and_wrong_ones_are_dead_letters(server):
    vectors = np.random.default_rng(1).random((3, 64), dtype="float32")
    near = vectors[1].tolist()
    if server.name == "opensearch":
        field = {"type": "knn_vector", "dimension": 64, "method": {"name": "hnsw", "engine": "lucene"}}
        mapping = {"settings": {"index.knn": True}, "mappings": {"properties": {"v": field}}}
        query = {"query": {"knn": {"v": {"vector": near, "k": 1}}}}
    else:
        mapping = {"mappings": {"properties": {"v": {"type": "dense_vector", "dims": 64}}}}
        query = {"knn": {"field": "v", "query_vector": near, "k": 1}}
    store = InSearch(server)
    with task(store.sink(key=["id"], mapping=mapping)) as sink:
        rows = list(enumerate([vectors[0], vectors[1], vectors[2][:5], vectors[2] * np.nan]))
        assert (list(write(sink, "w-1", "id v", rows)), sink.said) == ([2, 3], [])
    assert len(store.hits()) == 2
    assert store.ask("POST", f"/{store.index}/_search", query)["hits"]["hits"][0]["_id"] == "1"


def test_an_index_restored_in_place_is_reported(server):
    store = InSearch(server)
    store.ask("PUT", "/_snapshot/backups", {"type": "fs", "settings": {"location": str(server.backups)}})
    with mirror(store) as sink:
        sink.write(put(1))
        store.ask("PUT", "/_snapshot/backups/one?wait_for_completion=true", {"indices": store.index})
        sink.write(put(2))
        store.ask("POST", f"/{store.index}/_close")
        store.ask("POST", "/_snapshot/backups/one/_restore?wait_for_completion=true", {"indices": store.index})
        sink.write(put(3))
    assert ["restored or replaced" in str(report) for report in sink.reports] == [True]
    assert sorted(store.documents()) == ["1", "3"]


def test_a_truncate_through_an_alias_deletes_every_page(server):
    store = InSearch(server)
    store.ask("PUT", f"/{store.index}-1", {"aliases": {store.index: {}}, "settings": {"number_of_shards": 2}})
    with mirror(store) as sink:
        sink.write(*map(put, range(5100)))
        sink.write(TRUNCATE, put(1))
    assert (list(store.documents()), sink.reports) == (["1"], [])


def test_a_rollback_with_state_replaces_the_newer_documents(server, tmp_path):
    store = InSearch(server)
    path = tmp_path / "sales.jsonl"

    def sell(count):
        with path.open("a") as file:
            file.write((json.dumps({"item": "tea"}) + "\n") * count)

    def topology(factor):
        builder = StreamBuilder("sales", config=QUICK)
        sales = builder.source(FileSpout(path, outputs=["item"], follow=True), name="sales")
        counts = sales.key_by("item").count(name="counts")
        counts.map(lambda pair: {"id": pair[0], "n": pair[1] * factor}).write(store.sink(key=["id"]), name="sink")
        return builder.create_topology()

    sell(2)
    with LocalCluster() as cluster:
        running = cluster.submit(topology(1))
        until(lambda: store.rows("n") == [(2,)], running.errors)
        running = cluster.submit(topology(100), replace=True)
        sell(1)
        until(lambda: store.rows("n") == [(300,)], running.errors)
        running.rollback(with_state=True)
        until(lambda: store.rows("n") == [(3,)], running.errors)


def test_kills_and_deploys(server, tmp_path):
    mapping = {"mappings": {"properties": {"n": {"type": "integer", "coerce": False}}}}
    store = InSearch(server)
    sink = store.sink(key=["id"], delete_if=DELETE, mapping=mapping)
    survive_all(server, tmp_path, [sink], lambda changes: sorted(store.rows("id n")) == latest(changes))
