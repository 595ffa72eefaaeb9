"""Which worker gets a call, and what happens to it when workers come and go."""

import json

import pytest

from rainband.drpc.owners import SUPERSEDED, Link, Owners
from rainband.drpc.protocol import Function, Offer, Reply
from rainband.drpc.requests import Request, Requests
from rainband.drpc.worker_links import ServerClock


class Server:
    def __init__(self):
        self.requests = Requests("s", 100, lambda name: name in self.owners.routes and self.owners.dispatch(name))
        self.owners = Owners(self.requests, lambda: 0.0)

    def connect(self, indexes, epoch=(1, 1), topology="cards"):
        sent = []
        link = Link(Offer(topology, epoch, (Function("f", True, ("card",), 2, indexes),)), sent.append)
        self.owners.add(link)
        return link, sent

    def call(self, args='{"card": 1}'):
        answers = []
        self.requests.add(Request("f", args, answers.append))
        return answers


def test_a_call_survives_any_number_of_lost_workers():
    server = Server()
    answers = server.call()
    for _ in range(5):
        link, _ = server.connect((0, 1))
        server.owners.remove(link)
    _, (call,) = server.connect((0, 1))
    server.owners.receive(Reply(call.id, "result", "7"))
    assert answers == ["7"]


def test_newer_workers_take_over_and_older_ones_cannot_return():
    server = Server()
    _, old = server.connect((0, 1))
    answers = server.call()
    _, new = server.connect((0, 1), epoch=(1, 2))
    server.owners.receive(Reply(old[0].id, "result", "stale"))
    assert (answers, old[1:], len(new)) == ([], [SUPERSEDED], 1)
    assert server.connect((0, 1))[1] == [SUPERSEDED]


def test_another_topology_cannot_take_a_name():
    server = Server()
    server.connect((0, 1))
    (refusal,) = server.connect((0, 1), epoch=(9, 9), topology="other")[1]
    assert ("cards already serves 'f'" in refusal.reason, refusal.is_final) == (True, False)


def test_calls_are_divided_by_key_and_follow_a_redirect():
    server = Server()
    first, second = server.connect((0,))[1], server.connect((1,))[1]
    for card in range(20):
        server.call(json.dumps({"card": card}))
    assert 0 < len(first) == 20 - len(second) < 20
    server.owners.receive(Reply(first[0].id, "moved", "1"))
    assert (second[-1].args, second[-1].index) == (first[0].args, 1)


@pytest.mark.parametrize(
    "args", ["", "[]", "{}", '{"card": {}}', '{"card": 1e999}', '{"card":' + "[" * 100_000], ids=len
)
def test_a_request_without_a_key_goes_to_any_task(args):
    server = Server()
    _, sent = server.connect((0, 1))
    server.call(args)
    assert len(sent) == 1


def test_a_call_ages_while_it_waits_in_the_socket():
    clock = ServerClock(sent_at=100.0, now=5.0)
    clock.hear(sent_at=101.0, now=9.0)
    assert 101.0 + clock.offset_s == pytest.approx(6.0, abs=0.01)
