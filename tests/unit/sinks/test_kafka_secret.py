"""One secret serves both KafkaSpout and KafkaSink."""

import subprocess
from types import SimpleNamespace

import pytest
from servers.daemon import certificate

from rainband import UsageError
from rainband.connections.kafka_secret import KafkaSecret
from rainband.sinks import KafkaSink


def test_spaces_around_names_and_values_are_ignored(monkeypatch):
    clients = []
    for writer in "transactions.TopicWriter", "direct.DirectWriter":
        monkeypatch.setattr(f"rainband.sinks.kafka.{writer}", lambda topic, client, *_: clients.append(client))
    context = SimpleNamespace(secret=lambda name: " client.id = shop \nsasl.password=a=b\n")
    KafkaSink("out", servers="127.0.0.1:9", secret="kafka").prepare(context)
    assert {(client["client.id"], client["sasl.password"]) for client in clients} == {("shop", "a=b")}


def test_weaker_acks_are_rejected_before_the_first_write():
    with pytest.raises(UsageError, match=r"acks=1 .* need acks=all"):
        KafkaSink("out", servers="127.0.0.1:9", settings={"acks": 1})
    sink = KafkaSink("out", servers="127.0.0.1:9", settings={"acks": -1}, secret="kafka")
    with pytest.raises(UsageError, match=r"request\.required\.acks=0"):
        sink.prepare(SimpleNamespace(secret=lambda name: "request.required.acks=0"))


def secret_of(text, settings=None):
    return KafkaSecret(SimpleNamespace(secret=lambda name: text), "kafka", settings or {})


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
    assert secret_of(text).read() == {
        "security.protocol": "SASL_SSL",
        "linger.ms": "5",
        "sasl.username": 'a "b"',
        "sasl.password": 'a "#" b',
        "ssl.ca.pem": "first=\nsecond",
    }


@pytest.mark.parametrize("password", ["a#b", "a #b", "#a", '"a', "a'", '"a"b"', "'a\"", r"a\nb", "${HOME}", ""])
def test_other_passwords_are_taken_literally(password):
    text = f'sasl.password={password}\nclient.id=shop"'
    assert secret_of(text).read() == {"sasl.password": password, "client.id": 'shop"'}


@pytest.mark.parametrize("passwords", [["a", '"a"', "a"], ["a #b", "a", "a #b"]])
def test_a_refused_login_is_tried_in_each_reading(passwords):
    secret = secret_of(f'sasl.password={max(passwords, key=len)}\nacks="all"')
    for password in passwords:
        settings = secret.read()
        assert settings == {"sasl.password": password, "acks": "all"}
        secret.note_refusal(settings)
        secret.note_refusal(settings)  # a client reports each of its attempts


@pytest.mark.parametrize(
    ("written", "password"), [('"abcd"', "abcd"), ("abcd #e", "abcd"), ('"ab"',) * 2, ("a #b",) * 2]
)
def test_the_password_of_a_key_is_read_so_that_it_opens_the_key(tmp_path, written, password):
    cert, key = certificate(tmp_path)
    encrypt = ["openssl", "pkey", "-aes128", "-in", key, "-out", f"{key}.locked", "-passout", f"pass:{password}"]
    subprocess.run(encrypt, check=True)
    settings = {"ssl.certificate.location": cert, "ssl.key.location": f"{key}.locked"}
    assert secret_of(f"ssl.key.password={written}", settings).read() == {"ssl.key.password": password}


def test_names_and_existing_paths_stay_whole(tmp_path):
    (path := tmp_path / "ca #2.pem").touch()
    text = f'group.id="shop"\nssl.ca.location={path}\nssl.key.location=key.pem # renewed in May'
    assert secret_of(text).read() == {"group.id": '"shop"', "ssl.ca.location": str(path), "ssl.key.location": "key.pem"}
