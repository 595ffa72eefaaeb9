"""Which worker gets a call, and what happens to it when workers come and go."""

import json

import pytest

from rainband.drpc.owners import SUPERSEDED, Link, Owners
from rainband.drpc.protocol import Cancel, Function, Offer, Reply
from rainband.drpc.requests import DRPCTimeout, Request, Requests
from rainband.drpc.worker_links import ServerClock
from rainband.errors import NotAllowed


class Server:
    def __init__(self):
        self.requests = Requests("s", 100, lambda name: name in self.owners.routes and self.owners.dispatch(name))
        self.owners = Owners(self.requests, lambda: 0.0)

    def connect(self, indexes, epoch=(1, 1), topology="cards", takes_cancels=True):
        sent = []
        link = Link(Offer(topology, epoch, (Function("f", True, ("card",), 2, indexes),), takes_cancels), sent.append)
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


@pytest.mark.parametrize("takes_cancels", [True, False])
def test_an_abandoned_call_is_cancelled_unless_its_worker_is_too_old_for_that(takes_cancels):
    server = Server()
    _, sent = server.connect((0, 1), takes_cancels=takes_cancels)
    server.requests.add(request := Request("f", "{}", lambda outcome: None))
    server.requests.expire(request)
    assert sent[1:] == [Cancel(sent[0].id)] * takes_cancels


def test_a_change_that_may_have_happened_is_not_refused_for_its_token_later():
    server, answers, refusals = Server(), [], []

    def check_access(changes_state):
        if refusals:
            raise refusals[0]

    link, _ = server.connect((0, 1))
    server.requests.add(Request("f", "{}", answers.append, check_access=check_access))
    refusals.append(NotAllowed("the token has expired"))
    server.owners.remove(link)
    _, (call,) = server.connect((0, 1))
    server.owners.receive(Reply(call.id, "result", "7"))
    server.requests.add(Request("f", "{}", answers.append, check_access=check_access))
    assert answers == ["7", *refusals]


def test_a_spout_with_the_same_name_does_not_get_the_calls_of_a_lost_worker():
    server = Server()
    link, _ = server.connect((0, 1))
    server.call()
    server.owners.remove(link)
    assert server.requests.take("f", spout=object()) is None


def test_a_server_that_stops_ends_running_and_waiting_calls_with_a_timeout():
    server, timeout = Server(), DRPCTimeout("it stops")
    _, sent = server.connect((0,))
    assert not server.owners.has_all_tasks()
    answers = [server.call(json.dumps({"card": card})) for card in range(20)]
    calls = list(sent)
    server.requests.expire_all(timeout)
    assert answers == [[timeout]] * 20
    assert 0 < len(calls) < 20
    assert sent[len(calls) :] == [Cancel(call.id) for call in calls]


def test_a_call_ages_while_it_waits_in_the_socket():
    clock = ServerClock(sent_at=100.0, now=5.0)
    clock.hear(sent_at=101.0, now=9.0)
    assert 101.0 + clock.offset_s == pytest.approx(6.0, abs=0.01)
