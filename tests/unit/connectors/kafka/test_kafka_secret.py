"""One secret serves both KafkaSpout and KafkaSink."""

from types import SimpleNamespace

import pytest

from rainband import UsageError
from rainband.connectors.kafka.secret import read_secret_settings
from rainband.sinks import KafkaSink


def test_spaces_around_names_and_values_are_ignored(monkeypatch):
    clients = []
    for writer in "transactions.TopicWriter", "direct.DirectWriter":
        monkeypatch.setattr(
            f"rainband.connectors.kafka.sink.{writer}", lambda topic, client, *_: clients.append(client)
        )
    context = SimpleNamespace(secret=lambda name: " client.id = shop \nsasl.password=a=b\n")
    KafkaSink("out", servers="127.0.0.1:9", secret="kafka").prepare(context)
    assert {(client["client.id"], client["sasl.password"]) for client in clients} == {("shop", "a=b")}


def test_weaker_acks_are_rejected_before_the_first_write():
    with pytest.raises(UsageError, match=r"acks=1 .* need acks=all"):
        KafkaSink("out", servers="127.0.0.1:9", settings={"acks": 1})
    sink = KafkaSink("out", servers="127.0.0.1:9", settings={"acks": -1}, secret="kafka")
    with pytest.raises(UsageError, match=r"request\.required\.acks=0"):
        sink.prepare(SimpleNamespace(secret=lambda name: "request.required.acks=0"))


def read(text):
    return read_secret_settings(SimpleNamespace(secret=lambda name: text), "kafka")


def test_comments_and_quotes_work_as_in_a_dotenv_file():
    text = """
        #sasl.password=old
        export security.protocol="SASL_SSL"
        linger.ms=5  # a=b
        sasl.username='a "b"' # the user
        sasl.password="a \\"#\\" b"\r
        ssl.ca.pem="first=
second"
    """
    assert read(text) == {
        "security.protocol": "SASL_SSL",
        "linger.ms": "5",
        "sasl.username": 'a "b"',
        "sasl.password": 'a "#" b',
        "ssl.ca.pem": "first=\nsecond",
    }


@pytest.mark.parametrize("password", ["a#b", "#a", '"a', "a'", '"a"b"', "'a\"", r"a\nb", "${HOME}", ""])
def test_other_passwords_are_taken_literally(password):
    text = f'sasl.password={password}\nclient.id=shop"'
    assert read(text) == {"sasl.password": password, "client.id": 'shop"'}


def test_a_value_with_its_own_quotes_or_a_hash_goes_into_other_quotes():
    text = """group.id="shop"\nsasl.username='"ann"'\nsasl.password="a #b" # renewed in May"""
    assert read(text) == {"group.id": "shop", "sasl.username": '"ann"', "sasl.password": "a #b"}
