"""`SearchSink` against OpenSearch's security plugin, as a user with only the permissions that the manual names."""

import pytest
from servers.search import SecureOpenSearch

from kit.column_stores import task, write
from kit.connectors import serving
from kit.logins import SECRET, Login, SinkProbe, check_login
from rainband.sinks import SearchSink

API = "/_plugins/_security/api"
STRONG = "-Zq7-vXk2-Lm9"  # the plugin refuses weak passwords
ROLE = {
    "cluster_permissions": ["cluster_composite_ops"],
    "index_permissions": [
        {"index_patterns": ["notes*", "rainband_batches"], "allowed_actions": ["create_index", "crud"]},
        {"index_patterns": ["notes*"], "allowed_actions": ["indices:admin/refresh*", "indices:monitor/settings/get"]},
    ],
}


@pytest.fixture(scope="module")
def server():
    for server in serving(SecureOpenSearch):
        server.ask("PUT", f"{API}/roles/writer", ROLE).raise_for_status()
        yield server


def set_password(server, password):
    user = {"password": password + STRONG, "opendistro_security_roles": ["writer"]}
    server.ask("PUT", f"{API}/internalusers/app", user).raise_for_status()


def build_url(server, password):
    return server.url.replace("://", f"://app:{password}{STRONG}@")


def test_the_login_contract_over_tls(server):
    def read_notes():
        server.ask("POST", "/notes/_refresh")
        hits = server.ask("GET", "/notes/_search?size=1000").json().get("hits", {}).get("hits", [])
        return [(hit["_source"]["id"], hit["_source"]["text"]) for hit in hits]

    login = Login(
        secret_for=lambda password: build_url(server, password),
        set_password=lambda password: set_password(server, password),
        cut=lambda: None,  # each request logs in
    )
    check_login(login, SinkProbe(SearchSink("notes", secret=SECRET, key=["id"], tls={"ca": server.cert}), read_notes))


@pytest.mark.parametrize(
    ("index", "password", "trusts", "problem"),
    [("notes2", "right", False, "CERTIFICATE"), ("notes2", "wrong", True, "401"), ("other", "right", True, "permis")],
)
def test_a_refusal_is_an_outage_that_shows_no_password(server, index, password, trusts, problem):
    set_password(server, "right")
    sink = SearchSink(index, url=build_url(server, password), tls={"ca": server.cert} if trusts else None)
    with task(sink) as prepared, pytest.raises(ConnectionError, match=problem) as caught:
        write(prepared, "w-1", "id", [(1,)])
    assert STRONG not in str(caught.value)
