"""References, passwords and certificates of a schema registry."""

from types import SimpleNamespace

import pytest
from servers.daemon import certificate

from kit.queries import topology_of
from kit.registry import Registry
from kit.registry_contract import RegistryContract, record, register
from kit.sinks import tuples
from rainband import UsageError
from rainband.connectors import freshness
from rainband.formats import Avro, Decoder, Fields, MessageEncoder

pytestmark = pytest.mark.slow


class TestContract(RegistryContract):
    @pytest.fixture
    def registry(self):
        with Registry() as registry:
            yield registry


@pytest.mark.parametrize("form", ["ann:{}", "basic.auth.user.info = ann:{}\n", "https://ann:{}@127.0.0.1:{}"])
def test_rows_wait_until_the_secret_is_right(tmp_path, form):
    files, secrets, rows = certificate(tmp_path), {}, tuples("n", [[7]])
    context = SimpleNamespace(secret=secrets.get)
    with Registry(files, login="ann:right") as registry:
        url = "" if "://" in form else registry.url
        format = Avro(record("Row", n="int"), registry=url, secret="login", tls={"ca": files[0]})
        encoder = MessageEncoder(format, "rows", context=context)
        for wrong in "hunter2", "https://ann:hunter2/@127.0.0.1", form.format("hunter2", registry.server_port):
            secrets["login"] = wrong
            with pytest.raises(ConnectionError, match="schema registry") as raised:
                encoder.encode(rows)
            assert "hunter2" not in str(raised.value)
        secrets["login"] = form.format("right", registry.server_port)
        messages = encoder.encode(rows)
        assert Decoder(Fields(["n"]), format, context=context).decode(messages) == [(7,)]
        for tls, problem in (None, "CERTIFICATE_VERIFY_FAILED"), ({"ca": "lost.pem"}, "lost.pem"):
            with pytest.raises(ConnectionError, match=problem):
                Decoder(Fields(["n"]), Avro(registry=url, secret="login", tls=tls), context=context).decode(messages)


def test_tls_needs_https():
    with pytest.raises(UsageError, match="https://"):
        Avro(registry="http://127.0.0.1:9", tls={"ca": "ca.pem"})


@pytest.mark.parametrize(("option", "uses_registry"), [("secret", False), ("registry_secret", True)])
def test_in_sql_the_secret_of_a_connector_is_not_that_of_the_registry(option, uses_registry):
    topology = topology_of(f"CREATE TABLE t (n INT) WITH (connector = 'kafka', servers = '', {option} = 's'); FROM t")
    (table,) = [part.table for part in topology.parts() if hasattr(part, "make_source")]
    assert (bool(table.spout.blocking), table.spout.secret) == (uses_registry, "" if uses_registry else "s")


def test_a_rejected_row_asks_for_the_latest_schema_at_most_every_few_seconds(monkeypatch):
    rows = tuples("n more", [[1, 2]])
    with Registry() as registry:
        register(registry, "t-value", record("Row", n="int"))
        encode = MessageEncoder(Avro(registry=registry.url), "t").encode
        monkeypatch.setattr(freshness, "FRESH_S", 3600)
        encode(tuples("n", [[1]]))
        register(registry, "t-value", record("Row", n="int", more="int"))
        with pytest.raises(ValueError, match="'more' is not in the schema"):
            encode(rows)
        monkeypatch.setattr(freshness, "FRESH_S", 0)
        assert encode(rows) == [b"\0\0\0\0\2\2\4"]
        registry.is_down = True
        with pytest.raises(ConnectionError, match="no leader"):  # so it is not known whether the row is bad
            encode(tuples("other", [[1]]))


@pytest.mark.parametrize("answer", [(503, {}), (200, "<html>"), (200, {})])
@pytest.mark.parametrize("broken", ["registry", "tokens"])
def test_any_failure_of_the_registry_or_its_token_service_is_an_outage(broken, answer):
    with Registry() as registry, Registry() as tokens:
        register(registry, "t-value", record("Row", n="int"))
        tokens.answer = lambda path, body: (200, {"access_token": "t", "token_type": "Bearer", "expires_in": 3600})
        settings = {
            "credentials.source": "OAUTHBEARER",
            "client.id": "shop",
            "client.secret": "s3cret",
            "scope": "schemas",
            "issuer.endpoint.url": tokens.url,
            "logical.cluster": "one",
            "identity.pool.id": "one",
        }
        context = SimpleNamespace(secret=lambda _: "".join(f"bearer.auth.{k}={v}\n" for k, v in settings.items()))
        format = Avro(registry=registry.url, secret="login")
        encode = MessageEncoder(format, "t", context=context).encode
        decode = Decoder(Fields(["n"]), format, context=context).decode
        message, server = b"\0\0\0\0\1\x0e", registry if broken == "registry" else tokens
        working, server.answer = server.answer, lambda path, body: answer
        for call in lambda: encode(tuples("n", [[7]])), lambda: decode([message]):
            with pytest.raises(ConnectionError, match="schema registry"):
                call()
        server.answer = working
        assert encode(tuples("n", [[7]])) == [message]
        known, unknown = decode([message, b"\0\0\0\0\7\x0e"])
        assert known == (7,)
        assert isinstance(unknown, ValueError)
