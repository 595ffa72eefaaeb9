"""The REST API over HTTP, in front of a cluster in this process."""

from __future__ import annotations

import http.client
import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from kit.parts import Numbers
from rainband import Bolt, LocalCluster, Spout, Tuple
from rainband.core.clock import VirtualClock
from rainband.core.config.settings import Config
from rainband.errors import NotAllowed, Refused
from rainband.nimbus.store.history_points import totals
from rainband.sources import IterableSpout
from rainband.topology.builder import TopologyBuilder
from rainband.ui.access import Role
from rainband.ui.audit import STRANGERS_MAX, AuditLog
from rainband.ui.openapi import DESCRIBED
from rainband.ui.server import PageServer
from rainband.ui.tokens import TokenFile


class Words(Spout):
    outputs = ("word",)

    def next_tuple(self) -> None:
        self.emit(["rain"], message_id=None)


class Count(Bolt):
    def execute(self, tup: Tuple) -> None:
        pass


@pytest.fixture(scope="module")
def page(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PageServer]:
    builder = TopologyBuilder("words")
    builder.set_spout("words", Words())
    builder.set_bolt("count", Count()).shuffle_grouping("words")
    state = tmp_path_factory.mktemp("state")
    with LocalCluster() as cluster, PageServer(cluster, Config({"ui.port": 0}), state) as server:
        cluster.submit(builder.create_topology()).wait_running(30.0)
        yield server


def connect(page: PageServer) -> http.client.HTTPConnection:
    return http.client.HTTPConnection(page.address.removeprefix("http://"), timeout=30)


def signed(page: PageServer, **headers: str) -> dict[str, str]:
    return {"authorization": f"Bearer {page.token}", **headers}


def ask(page: PageServer, path: str, **headers: str) -> tuple[int, Any]:
    connection = connect(page)
    connection.request("GET", path, headers=signed(page, **headers))
    answer = connection.getresponse()
    text = answer.read()
    connection.close()
    return answer.status, json.loads(text) if answer.getheader("content-type") == "application/json" else text.decode()


def test_every_topology_is_listed_with_what_limits_it(page: PageServer) -> None:
    status, found = ask(page, "/api/topologies")
    assert status == 200
    assert [row["name"] for row in found["topologies"]] == ["words"]
    assert found["topologies"][0]["diagnosis"]["cause"]


@pytest.mark.slow
def test_untracked_rows_are_counted_beside_the_emitted_ones(tmp_path: Path) -> None:
    builder = TopologyBuilder("mixed")
    builder.set_spout("tracked", Numbers(3))
    builder.set_spout("untracked", Numbers(5, tracked=False), parallelism=2)
    builder.set_bolt("count", Count()).shuffle_grouping("tracked").shuffle_grouping("untracked")
    with LocalCluster() as cluster, PageServer(cluster, Config({"ui.port": 0}), tmp_path) as server:
        statistics = cluster.submit(builder.create_topology()).wait_until(lambda now: now.drained, timeout_s=30)
        (listed,) = ask(server, "/api/topologies")[1]["topologies"]
    assert (listed["emitted"], listed["acked"], listed["untracked"]) == (3, 3, 5)
    assert totals(statistics, at=0.0).untracked == 5


def test_a_topology_has_its_graph_and_also_the_fields_that_are_zero(page: PageServer) -> None:
    _, found = ask(page, "/api/topologies/words")
    assert found["failed"] == 0
    assert [(edge["source"], edge["target"]) for edge in found["edges"]] == [("words", "count")]
    assert {task["component"] for task in found["tasks"]} == {"words", "count"}


@pytest.mark.slow
def test_live_statistics_come_again_and_again(page: PageServer) -> None:
    connection = connect(page)
    connection.request("GET", "/api/topologies/words/live", headers=signed(page))
    answer = connection.getresponse()
    assert answer.getheader("content-type") == "text/event-stream; charset=utf-8"
    lines = [answer.readline().decode() for _ in range(4)]
    connection.close()
    assert [json.loads(line.removeprefix("data: "))["name"] for line in lines[::2]] == ["words", "words"]
    assert lines[1::2] == ["\n", "\n"]


@pytest.mark.slow
def test_tuples_are_shown_as_they_come(page: PageServer) -> None:
    def tap(where: str) -> tuple[int, Any]:
        connection = connect(page)
        body = json.dumps({"component": "count", "where": where})
        headers = {"content-type": "application/json", **signed(page)}
        connection.request("POST", "/api/topologies/words/tap", body, headers)
        with connection.getresponse() as answer:
            first = answer.readline()
        connection.close()
        return answer.status, json.loads(first.removeprefix(b"data: "))

    assert tap('word == "rain"')[1]["values"] == {"word": "rain"}
    status, problem = tap("wort == 1")
    assert (status, problem["fix"]) == (400, "Did you mean 'word'?")


def test_the_cluster_is_shown(page: PageServer) -> None:
    _, found = ask(page, "/api/cluster")
    assert found["supervisors"]


@pytest.mark.slow
def test_what_is_not_there_is_said_as_the_command_line_says_it(page: PageServer) -> None:
    status, found = ask(page, "/api/topologies/word")
    assert (status, found["code"], found["fix"]) == (404, "topology_not_found", "Did you mean 'words'?")
    assert ask(page, "/api/topologies/word/live")[0] == 404


def test_the_page_may_load_nothing_from_elsewhere(page: PageServer) -> None:
    connection = connect(page)
    connection.request("GET", "/")
    answer = connection.getresponse()
    assert "<!doctype html>" in answer.read().decode()
    assert (answer.getheader("content-security-policy") or "").startswith("default-src 'none'; script-src 'self';")
    connection.close()


def test_a_name_that_leads_here_from_elsewhere_is_refused(page: PageServer) -> None:
    assert ask(page, "/metrics", host="evil.example:80", authorization="")[0] == 401


def test_on_loopback_only_the_metrics_and_the_files_need_no_token(page: PageServer) -> None:
    statuses = {}
    files = [("/", "GET"), ("/monitoring/alerts.yml", "GET")]
    for path, method in [*((one.path, one.method) for one in DESCRIBED), *files]:
        with closing(connect(page)) as connection:
            connection.request(method, path.replace("{name}", "words"), headers={"content-type": "application/json"})
            with connection.getresponse() as answer:
                statuses[path] = answer.status, answer.getheader("www-authenticate")
    admitted = {path: found[0] for path, found in statuses.items() if found != (401, "Bearer")}
    assert admitted == {"/metrics": 200, "/": 200, "/monitoring/alerts.yml": 200}
    assert "Open the link" in ask(page, "/api/me", authorization="Bearer outdated")[1]["fix"]
    assert page.link == f"{page.address}/#token={page.token}"


def test_a_port_that_was_chosen_and_is_in_use_is_refused(page: PageServer) -> None:
    port = int(page.address.rpartition(":")[2])
    with LocalCluster() as cluster, pytest.raises(Refused, match="in use"):
        PageServer(cluster, Config({"ui.port": port}))


def order(page: PageServer, path: str, body: str, **headers: str) -> tuple[int, Any]:
    connection = connect(page)
    connection.request("POST", path, body, {"content-type": "application/json", **signed(page, **headers)})
    answer = connection.getresponse()
    text = answer.read()
    connection.close()
    return answer.status, json.loads(text)


def test_a_topology_is_paused_and_goes_on_and_the_audit_log_has_it(page: PageServer) -> None:
    assert order(page, "/api/topologies/words/deactivate", "{}")[0] == 200
    assert ask(page, "/api/topologies")[1]["topologies"][0]["status"] == "INACTIVE"
    assert order(page, "/api/topologies/words/activate", "")[0] == 200
    assert order(page, "/api/topologies/words/kill", '{"wait": 0}')[0] == 400
    lines = [json.loads(line) for line in page.audit.path.read_text().splitlines()]
    assert [(line["path"].rpartition("/")[2], line["caller"], line["answer"]) for line in lines[-3:]] == [
        ("deactivate", "local", 200), ("activate", "local", 200), ("kill", "local", 400),
    ]  # fmt: skip


def test_orders_with_a_bad_token_are_audited_up_to_a_limit(page: PageServer, tmp_path: Path) -> None:
    path = "/api/topologies/words/kill"
    assert order(page, path, "{}", host="elsewhere.example", authorization="Bearer revoked")[0] == 401
    last = page.audit.path.read_text().splitlines()[-1]
    assert [json.loads(last)[name] for name in ("caller", "path", "answer")] == ["", path, 401]
    assert "revoked" not in last
    audit = AuditLog(tmp_path / "audit.log", VirtualClock())
    for _ in range(2 * STRANGERS_MAX):
        audit.add_stranger("", path, 401, "")
    assert len(audit.path.read_text().splitlines()) == STRANGERS_MAX


def test_another_site_changes_nothing(page: PageServer) -> None:
    path = "/api/topologies/words/deactivate"
    assert order(page, path, "{}", origin="http://evil.example")[0] == 403
    assert order(page, path, "{}", **{"content-type": "text/plain"})[0] == 400
    assert ask(page, "/api/topologies")[1]["topologies"][0]["status"] == "ACTIVE"


@pytest.mark.slow
def test_errors_graph_settings_and_stacks_are_answered(page: PageServer) -> None:
    named = "/api/topologies/words"
    assert ask(page, f"{named}/errors?component=count") == (200, {"errors": [], "earlier": []})
    assert ask(page, f"{named}/history?hours=1")[0] == 400
    assert [edge["grouping"] for edge in ask(page, f"{named}/graph")[1]["edges"]] == ["shuffle"]
    assert ask(page, f"{named}/configuration")[1]["settings"]
    assert "next_tuple" in str(ask(page, f"{named}/stacks"))
    assert ask(page, "/api/me") == (200, {"name": "local", "role": "operate"})


@pytest.mark.slow
def test_other_machines_are_served_only_where_there_are_tokens(tmp_path: Path) -> None:
    settings = {"ui.host": "0.0.0.0", "ui.port": 0, "ui.tokens.file": str(tmp_path / "tokens.json")}
    with LocalCluster() as cluster:
        with pytest.raises(NotAllowed, match="rainband token create"):
            PageServer(cluster, Config(settings), tmp_path)
        token = TokenFile(tmp_path / "tokens.json").create("board", Role.READ)
        with PageServer(cluster, Config(settings), tmp_path) as server:
            assert (server.link, ask(server, "/")[0]) == (server.address, 401)
            assert ask(server, "/api/me", authorization=f"Bearer {token}")[1]["role"] == "read"
            path = "/api/topologies/x/kill"
            assert order(server, path, "{}", authorization=f"Bearer {token}")[0] == 403


@pytest.mark.slow
def test_a_reader_sees_versions_and_only_an_operator_rolls_back(tmp_path: Path) -> None:
    builder = TopologyBuilder("words")
    builder.set_spout("words", IterableSpout(["rain"], outputs=["word"]))
    builder.set_bolt("count", Count()).shuffle_grouping("words")
    tokens, named = TokenFile(tmp_path / "tokens.json"), "/api/topologies/words"
    reader, operator = [
        {"host": "board.example", "authorization": f"Bearer {tokens.create(name, role)}"}
        for name, role in [("board", Role.READ), ("anna", Role.OPERATE)]
    ]
    config = Config({"ui.port": 0, "ui.tokens.file": str(tmp_path / "tokens.json")})
    with LocalCluster() as cluster, PageServer(cluster, config, tmp_path) as server:
        for _ in range(2):
            running = cluster.submit(builder.create_topology(), replace=True)
            running.wait_drained(60)
        assert ask(server, f"{named}/versions", authorization="")[0] == 401
        assert order(server, f"{named}/rollback", "{}", **reader)[0] == 403
        assert order(server, f"{named}/rollback", '{"to": 9}', **operator)[0] == 409
        assert order(server, f"{named}/rollback", '{"active": false}', **operator)[1]["number"] == 1
        assert running.summary().status == "INACTIVE"
        versions = ask(server, f"{named}/versions", **reader)[1]["versions"]
        assert [(one["number"], one["rollback_to"]) for one in versions] == [(1, 0), (2, 0), (3, 1)]
        lines = [json.loads(line) for line in server.audit.path.read_text().splitlines()]
    assert [(line["path"], line["caller"], line["answer"]) for line in lines] == [
        (f"{named}/rollback", caller, answer) for caller, answer in [("board", 403), ("anna", 409), ("anna", 200)]
    ]


def test_what_is_not_there_or_asked_wrongly_is_refused_in_json_too(page: PageServer) -> None:
    assert ask(page, "/api/nothing")[0] == 404
    assert ask(page, "/nothing.js")[1]["message"] == "Not Found"
    assert order(page, "/api/cluster", "{}")[0] == 405


@pytest.mark.parametrize("body", ["[" * 60_000, '{"a":' * 12_000, b'{"\xff": 1}'], ids=["lists", "objects", "bytes"])
def test_a_body_that_cannot_be_decoded_is_a_bad_request(page, body):
    assert order(page, "/api/topologies/words/rebalance", body)[0] == 400
