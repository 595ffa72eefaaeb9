"""A state query is computed once and in pieces, and is asked again if its worker loses it."""

import itertools
from datetime import date
from types import SimpleNamespace

import msgspec
import pytest

from kit import window_jobs as jobs
from rainband import Days, LocalCluster, MapState, Sessions, Sliding, State, StatefulBolt, TopologyBuilder, WindowedBolt
from rainband.client.monitoring.states import _wanted
from rainband.messaging.codec.values import decode_rows
from rainband.nimbus.workers.state_queries import HELD_S, KEPT_S, StateQueries
from rainband.records.states import GetStates, Showing
from rainband.worker.reporting import state_answers
from rainband.worker.reporting.state_answers import ABANDONED_S, SLICE_S, StateAnswers
from rainband.worker.reporting.state_encoding import AnswerEncoder, TooLarge
from rainband.worker.reporting.state_showing import StateShower

ENTRIES = 2000


class Stock(StatefulBolt):
    items = MapState()

    def execute(self, tup):
        self.items.update(dict.fromkeys(range(ENTRIES), tup["n"]))


def topology(bolt, rows):
    builder = TopologyBuilder("job")
    builder.set_spout("rows", jobs.Rows(rows, False))
    builder.set_bolt("bolt", bolt).fields_grouping("rows", ["key"])
    return builder.create_topology()


@pytest.fixture
def cluster():
    with LocalCluster(virtual_clock=True) as cluster:
        yield cluster


class Query:
    """Nimbus's and one worker's side of a query. The worker's clock moves on whenever it is read."""

    def __init__(self, cluster):
        cluster.submit(topology(Stock(), [("ann", 0, 1)]))
        cluster.advance(1)
        [self.worker] = cluster.do(lambda engine: engine.running_workers())
        assignment = self.worker.assignment
        self.entry = SimpleNamespace(plan=self.worker.plan, assignment=assignment, topology_id=assignment.topology_id)
        self.nimbus = StateQueries()
        self.request = GetStates("job", "token", "bolt", Showing(), (_wanted(["ann"]),))
        self.restart_worker()

    def restart_worker(self):
        clock = SimpleNamespace(now=itertools.count(0, SLICE_S / 2).__next__)
        names = ("wiring", "assignment", "state", "plan", "config", "keeper")
        parts = {name: getattr(self.worker, name) for name in names}
        self.answers = StateAnswers(SimpleNamespace(surroundings=SimpleNamespace(clock=clock), **parts))

    def ask(self, now):
        assert self.nimbus.ask(self.entry, self.request, now) is None
        return [self.answers.answer(question, now) for _, question in self.nimbus.take_questions()]

    def finish(self, now):
        """Returns the answer and the number of slices."""
        for slices in itertools.count(1):
            if (answer := self.answers.resume(now, 0.0)) is not None:
                return answer, slices


def test_a_repeat_continues_the_query_which_shows_one_moment(cluster):
    query = Query(cluster)
    assert query.ask(0.0) == [None]
    assert "is not responding" in query.nimbus.take_finished(HELD_S)[0][1].absent
    [task] = query.worker.wiring.stateful.values()
    task.state.tables["items"].rows.get("ann").clear()
    assert query.ask(HELD_S) == [None]
    assert len(query.answers.unfinished) == 1
    assert query.nimbus.take_finished(2 * HELD_S)[0][1].absent

    answer, slices = query.finish(2 * HELD_S)
    assert slices > 3
    query.nimbus.hear(answer)  # between two requests of the client
    assert query.ask(3 * HELD_S) == []
    [(_, states)] = query.nimbus.take_finished(3 * HELD_S)
    assert decode_rows(states.parts[0].rows) == [(("ann",), {"items": dict.fromkeys(range(ENTRIES), 1)})]


def test_a_lost_question_is_asked_again_and_a_lost_answer_is_sent_again(cluster):
    query = Query(cluster)
    query.ask(0.0)
    query.restart_worker()
    assert query.ask(1.0) == [None]
    answer, _ = query.finish(1.0)
    assert query.ask(2.0) == [answer]
    assert not query.answers.unfinished


def test_a_query_ends_when_its_client_has_gone(cluster):
    query = Query(cluster)
    query.ask(0.0)
    query.nimbus.take_finished(HELD_S)
    query.answers.forget_unused(ABANDONED_S)
    assert not query.answers.unfinished
    assert (query.nimbus.take_finished(KEPT_S), query.nimbus._open) == ([], {})


def test_an_answer_is_refused_as_soon_as_it_is_too_large(cluster, monkeypatch):
    query = Query(cluster)
    monkeypatch.setattr(state_answers, "ANSWER_BYTES_MAX", 10)
    [answer] = query.ask(0.0)  # within the first slice
    assert answer.is_too_large


LARGE = {
    "numbers": list(range(600)),
    "dates": [{"on": date(2026, 1, 1 + n % 28), "tags": {n}, "email": n} for n in range(600)],
    "by text": {str(n): (n, 1 << 70) for n in range(600)},
    "by anything": {**{str(n): n for n in range(300)}, (1, 2): None, "email": 1, **dict.fromkeys(range(300))},
    "unsendable": [*range(600), len],
    "email": list(range(600)),
    "small": "half \ud800",
}


@pytest.mark.parametrize("masked", [(), ("email",)])
@pytest.mark.parametrize("as_json", [False, True])
def test_pieces_decode_like_the_whole(as_json, masked):
    shower = StateShower(topology(Stock(), []).plan, "bolt", masked, as_json)
    pairs = [(("ann", 1), LARGE), (("ben",), {}), ((), {"small": 1})]
    encoder = AnswerEncoder(shower, 1 << 20)
    for key, state in pairs:
        list(encoder.add(key, state))
    decode = msgspec.json.decode if as_json else decode_rows
    assert repr(decode(encoder.result())) == repr(decode(shower.encoded(pairs)))
    assert decode(AnswerEncoder(shower, 0).result()) == []
    with pytest.raises(TooLarge):
        list(AnswerEncoder(shower, 100).add(*pairs[0]))


class Count(WindowedBolt):
    lateness_s = 1_000_000
    count = State(0, merge=int.__add__)

    def __init__(self, kind):
        self.window = kind

    def execute(self, tup):
        self.count += 1

    def execute_window(self, window):
        pass


@pytest.mark.parametrize("kind", [Sliding(0.7, 0.1), Sliding(1, 2), Days(zone="Europe/Berlin"), Sessions(1)], ids=repr)
def test_a_window_is_found_from_its_start_without_a_scan(cluster, kind):
    running = cluster.submit(topology(Count(kind), [("ann", 1000 + n * 1.37, n) for n in range(9)]))
    cluster.advance(1)
    scanned = dict(running.scan("bolt"))
    [worker] = cluster.do(lambda engine: engine.running_workers())
    [task] = worker.wiring.stateful.values()
    assert all(task.state.operator._records_starting_at(start) for _, start in scanned)
    assert {key: running.state("bolt", *key) for key in scanned} == scanned != {}
    for start in (1000.01, "1000", float("nan"), float("inf"), 1e300, -9e10, [1], date(2026, 1, 1)):
        assert running.state("bolt", "ann", start) == {}
