"""The ACLs that the Kafka page lists are enough, and the error for a missing one names its resource."""

import json
from uuid import uuid4

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition, admin
from servers import free_port
from servers.kafka import KafkaBroker

from kit.connectors import piped, until
from kit.needs import started
from rainband import LocalCluster
from rainband.sinks import KafkaSink
from rainband.sources import KafkaSpout

SETTINGS = """
listeners=APP://127.0.0.1:{port},{listeners}
advertised.listeners=APP://127.0.0.1:{port},PLAINTEXT://{servers}
listener.security.protocol.map=APP:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
listener.name.app.sasl.enabled.mechanisms=PLAIN
listener.name.app.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_app="pw";
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
"""
LOGIN = {
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "PLAIN",
    "sasl.username": "app",
    "sasl.password": "pw",
}
# By its name, each ACL and a part of the error without it. The resource is a prefix, and {} is the topology's name.
ACLS = {
    "input": ("TOPIC", "in-{}", "READ", "in-{}"),
    "spout group": ("GROUP", "lag-{}", "READ", "group 'lag-{}' was denied"),
    "output": ("TOPIC", "out-{}", "WRITE", "denied access to the topic 'out-{}'"),
    "offsets": ("TOPIC", "out-{}", "READ", "denied access to the topic 'out-{}'"),
    "sink group": ("GROUP", "{}", "READ", "denied access to the consumer group '{}"),
    "transactions": ("TRANSACTIONAL_ID", "team-{}", "WRITE", "denied access to the transactional id 'team-{}"),
}


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    made = started(lambda: KafkaBroker(tmp_path_factory.mktemp("kafka")))
    port, text = free_port(), made.settings.read_text()
    listeners = text.partition("\nlisteners=")[2].partition("\n")[0]
    made.settings.write_text(text + SETTINGS.format(port=port, listeners=listeners, servers=made.servers))
    made.app_servers = f"127.0.0.1:{port}"
    made.start()
    yield made
    made.kill()


def grant(client, name, acl):
    kind, prefix, operation, _ = ACLS[acl]
    binding = admin.AclBinding(kind, prefix.format(name), "PREFIXED", "User:app", "*", operation, "ALLOW")
    client.create_acls([binding])[binding].result()


@pytest.mark.parametrize(
    ("delivery", "missing"),
    [
        *[("exactly-once", acl) for acl in ACLS],
        *[("at-least-once", acl) for acl in ("output", "offsets", "sink group")],
    ],
)
def test_a_job_names_the_missing_acl_and_continues_once_it_is_granted(broker, delivery, missing):
    name, settings = f"job{uuid4().hex[:8]}", {"bootstrap.servers": broker.servers, "log_level": 0}
    client, producer = admin.AdminClient(settings), Producer(settings)
    for topic in f"in-{name}", f"out-{name}":
        broker.create_topic(topic, 1)
    for acl in ACLS.keys() - {missing, "transactions" if delivery == "at-least-once" else ""}:
        grant(client, name, acl)
    producer.produce(f"in-{name}", '{"n": 1}')
    assert producer.flush(30) == 0
    app = {"servers": broker.app_servers, "settings": LOGIN}
    spout = KafkaSpout(f"in-{name}", outputs=["n"], group=f"lag-{name}" if delivery == "exactly-once" else "", **app)
    sink = KafkaSink(f"out-{name}", transactional_prefix="team-", **app)
    with LocalCluster() as cluster:
        running = cluster.submit(piped(name, spout, sink), config={"topology.sink.delivery": delivery})
        until(lambda: any(ACLS[missing][3].format(name) in each.error for each in running.errors()), running.errors)
        grant(client, name, missing)
        consumer = Consumer(settings | {"group.id": "test"})
        consumer.assign([TopicPartition(f"out-{name}", 0, 0)])
        assert json.loads(until(lambda: consumer.poll(0), running.errors).value()) == {"n": 1}
        consumer.close()
        assert running.statistics().dead_letters == 0
        if missing not in ("input", "spout group"):
            assert [error.error for error in running.errors() if error.component == "rows"] == []
