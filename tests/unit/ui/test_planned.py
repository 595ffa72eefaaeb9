"""What was submitted, as the page shows it."""

from __future__ import annotations

import msgspec
import pytest

from kit.clusters import word_count
from rainband.core.config.masking import masked
from rainband.sinks import PrintSink
from rainband.sources import IterableSpout, RabbitSpout
from rainband.sql import Query
from rainband.streams import StreamBuilder
from rainband.ui.answers import GraphEdge
from rainband.ui.planned import graph_of, settings_of, settings_of_daemons


def test_the_graph_says_how_tuples_are_divided() -> None:
    graph = graph_of(word_count())
    assert graph.components["split"].outputs == {"default": ("word",)}
    assert graph.components["count"].tasks == 4
    assert GraphEdge("split", "default", "count", "fields(word)") in graph.edges


def test_only_bolts_that_the_user_has_not_written_are_helpers() -> None:
    builder = StreamBuilder("job")
    orders = builder.source(IterableSpout([], outputs=["user"]))
    orders.key_by("user").count(name="totals").print(name="counts")
    orders.key_by("user").count(name="again").print(name="recounts")
    orders.map(lambda order: order).key_by("user").count(name="mapped").print(name="more")
    orders.write(PrintSink(), fields=["order"])
    components = graph_of(builder.create_topology().plan).components
    assert sorted(name for name in components if components[name].is_helper) == ["key_by", "key_by-2", "rows"]


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("connector = 'postgres-changes', url = 'postgresql://127.0.0.1:1/shop'", (("t",), ())),
        ("connector = 'rabbitmq', url = 'amqp://127.0.0.1:1'", ((), ("t",))),
        ("connector = 'generated'", ((), ())),
    ],
)
def test_which_sources_cannot_return_to_an_earlier_state(options, expected) -> None:
    text = f"CREATE TABLE t (id INT) WITH ({options}); CREATE TABLE o WITH (connector = 'print'); INSERT INTO o FROM t"
    assert Query(text).topology("flow").plan.without_return() == expected


def test_settings_say_who_set_them() -> None:
    plan = word_count(workers=3)
    count = msgspec.structs.replace(plan.components["count"], config={"topology.batch.size": 7})
    plan = msgspec.structs.replace(plan, components={**plan.components, "count": count})
    found = [(setting.key, setting.value, setting.set_by) for setting in settings_of(plan).settings]
    assert ("topology.workers", 3, "topology") in found
    assert ("topology.batch.size", 1024, "default") in found
    assert ("topology.batch.size", 7, "count") in found
    assert not [key for key, _, _ in found if key.startswith("nimbus.")]


def test_settings_of_the_cluster_are_those_of_its_daemons() -> None:
    found = {setting.key: setting for setting in settings_of_daemons({"nimbus.port": 7000}).settings}
    assert (found["nimbus.port"].value, found["nimbus.port"].set_by) == (7000, "nimbus")
    assert found["nimbus.host"].set_by == "default"
    assert "topology.workers" not in found


def test_what_looks_like_a_secret_is_not_shown() -> None:
    given = {"url": "x", "db": {"PASSWORD": "y", "name": "z"}, "hosts": [{"api_key": 1}]}
    assert masked(given) == {"url": "x", "db": {"PASSWORD": "••••", "name": "z"}, "hosts": [{"api_key": "••••"}]}


def test_the_graph_says_for_which_spouts_a_kill_waits():
    builder = StreamBuilder("job")
    builder.source(RabbitSpout("orders", url="amqp://localhost", outputs=["user"]), name="queue").print(name="first")
    builder.source(IterableSpout([], outputs=["user"]), name="list").key_by("user").count(name="totals").print()
    components = graph_of(builder.create_topology().plan).components
    assert [name for name, component in components.items() if component.confirms_rows] == ["queue"]
