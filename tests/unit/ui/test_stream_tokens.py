"""A stream ends when its token does."""

import http.client
import json
from contextlib import closing

import pytest

from rainband import Bolt, LocalCluster, Spout, TopologyBuilder
from rainband.core.config.settings import Config
from rainband.ui.access import Role
from rainband.ui.server import PageServer

pytestmark = pytest.mark.slow
STREAMS = {
    "live": ("live", None),
    "tap": ("tap", {"component": "end"}),
    "tap without tuples": ("tap", {"component": "end", "where": "word == 'snow'"}),
}


class Words(Spout):
    outputs = ("word",)

    def next_tuple(self):
        self.emit(["rain"], message_id=None)


class End(Bolt):
    def execute(self, tup):
        pass


@pytest.fixture(scope="module")
def page(tmp_path_factory):
    builder = TopologyBuilder("words")
    builder.set_spout("words", Words())
    builder.set_bolt("end", End()).shuffle_grouping("words")
    state = tmp_path_factory.mktemp("state")
    config = Config({"ui.port": 0, "ui.tokens.file": str(state / "tokens.json")})
    with LocalCluster() as cluster, PageServer(cluster, config, state) as server:
        cluster.submit(builder.create_topology()).wait_running(30.0)
        yield server


def read_last_event(page, stream, token, end_token):
    path, body = STREAMS[stream]
    headers = {"authorization": f"Bearer {token}", "content-type": "application/json", "x-user": "ann"}
    with closing(http.client.HTTPConnection(page.address.removeprefix("http://"), timeout=30)) as connection:
        connection.request(
            "POST" if body else "GET", f"/api/topologies/words/{path}", body and json.dumps(body), headers
        )
        with connection.getresponse() as answer:
            assert answer.status == 200
            end_token()
            kind, data = answer.read().decode().strip().splitlines()[-2:]
    assert kind == "event: problem"
    return json.loads(data.removeprefix("data: "))


@pytest.mark.parametrize("user_header", ["", "x-user"])
@pytest.mark.parametrize("stream", STREAMS)
def test_revoking_a_token_ends_its_stream(page, stream, user_header):
    token = page.tokens.create("board", Role.OPERATE, user_header=user_header)
    problem = read_last_event(page, stream, token, lambda: page.tokens.revoke("board"))
    assert (problem["code"], problem["message"]) == ("token_wanted", "the token 'board' has been revoked")


def test_a_token_that_expires_ends_its_stream(page, monkeypatch):
    token = page.tokens.create("guest", Role.READ, valid_s=3600)
    problem = read_last_event(page, "live", token, lambda: monkeypatch.setattr(page.tokens, "has_expired", bool))
    assert problem["message"].startswith("the token 'guest' expired")
