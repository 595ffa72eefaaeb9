"""Spouts and the wrappers of sources pass on the traits of their source."""

from dataclasses import replace

import pytest

from kit.queries import topology_of
from rainband.sources import KafkaSpout, MqttSpout, PostgresChanges, RabbitSpout, SocketSpout, SqsSpout
from rainband.topology.traits.divisions import DIVIDES, ONE_PARTITION
from rainband.topology.traits.source_traits import SourceTraits
from rainband.topology.traits.spout_abilities import describe_source

URL = "postgresql://localhost/shop"
SLOT = SourceTraits(
    captures_changes=True,
    confirms_rows=True,
    forgets_committed=True,
    resumes_bounded_runs=False,
    division=ONE_PARTITION,
)


def test_a_component_without_a_source_has_the_defaults():
    assert describe_source(object()) == SourceTraits()


def test_a_spout_has_the_traits_of_its_source():
    topic = KafkaSpout("orders", servers="localhost:9092", group="shop", start="committed", outputs=["n"])
    traits = SourceTraits(start="committed", confirms_rows=True, has_broker=True, division=DIVIDES)
    assert describe_source(topic) == replace(traits, consumer_group="shop")
    feed = SocketSpout("localhost", 9999, outputs=["n"])
    forgetting = SourceTraits(confirms_rows=True, needs_prompt_acks=True, keeps_backlog=False, division=ONE_PARTITION)
    assert describe_source(feed) == forgetting


def test_only_queues_deliver_the_rows_of_a_dead_worker_again():
    assert describe_source(RabbitSpout("orders", url="amqp://localhost", outputs=["n"])).redelivers
    assert describe_source(SqsSpout("orders", outputs=["n"])).redelivers
    assert not describe_source(MqttSpout("orders", url="mqtt://localhost", outputs=["n"])).redelivers


def test_a_bounded_spout_confirms_nothing():
    changes = PostgresChanges("orders", url=URL, outputs=["n"])
    assert describe_source(changes) == SLOT
    assert describe_source(changes.bounded()) == replace(SLOT, is_bounded=True, confirms_rows=False)


@pytest.mark.slow
@pytest.mark.parametrize("setting", ["", "SET consistency = 'transaction';"])
def test_the_spout_of_a_sql_table_has_all_traits_of_its_connector(setting, tmp_path):
    topology = topology_of(f"""{setting}
        CREATE TABLE orders (n INT PRIMARY KEY) WITH (connector = 'postgres-changes', url = '{URL}');
        CREATE TABLE copies (n INT PRIMARY KEY) WITH (connector = 'sql', url = 'sqlite:///{tmp_path}/out.db');
        INSERT INTO copies SELECT n FROM orders
    """)
    [name] = [name for name, component in topology.plan.components.items() if component.kind == "spout"]
    assert describe_source(topology.load(name)) == SLOT
