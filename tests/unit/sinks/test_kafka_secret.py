"""One secret serves both KafkaSpout and KafkaSink."""

from types import SimpleNamespace

from rainband.sinks import KafkaSink


def test_spaces_around_names_and_values_are_ignored(monkeypatch):
    clients = []
    for writer in "transactions.TopicWriter", "direct.DirectWriter":
        monkeypatch.setattr(f"rainband.sinks.kafka.{writer}", lambda topic, client, *_: clients.append(client))
    context = SimpleNamespace(secret=lambda name: " client.id = shop \nsasl.password=a=b\n")
    KafkaSink("out", servers="127.0.0.1:9", secret="kafka").prepare(context)
    assert {(client["client.id"], client["sasl.password"]) for client in clients} == {("shop", "a=b")}
