"""Served functions, called through `drive_topology`."""

import subprocess
import sys
import uuid
from dataclasses import dataclass

import pytest

from rainband import (
    Bolt,
    InvalidTopology,
    LocalCluster,
    NotReached,
    State,
    StatefulBolt,
    TopologyBuilder,
    UsageError,
    drive_topology,
)
from rainband.cli.text.output import DeployOutput
from rainband.client.deploys.review import review_deploy
from rainband.client.deploys.steps import log
from rainband.client.savepoints import Adjustments
from rainband.drpc import serve
from rainband.records.checkpoints import Checkpoint
from rainband.records.deploys import KeptVersion, Version
from rainband.sources import IterableSpout, KafkaSpout
from rainband.streams import StreamBuilder
from rainband.ui import prometheus


@dataclass
class Payment:
    card: int
    at: float


class Card(StatefulBolt):
    spent = State(0)

    def execute(self, payment):
        self.spent += 100

    @serve
    def balance(self, request):
        self.spent += 1
        return self.spent - 1

    @serve(once="id", ttl_s=60)
    def reserve(self, request):
        self.spent += request["cents"]
        return self.spent


def payments(**options):
    return KafkaSpout("payments", servers="127.0.0.1:1", event_time="at", **options or {"outputs": ["card", "at"]})


def build(bolt=Card, tasks=3, config=None, **options):
    builder = TopologyBuilder("cards", config)
    builder.set_spout("payments", payments(**options))
    builder.set_bolt("card", bolt(), parallelism=tasks).fields_grouping("payments", ["card"])
    return builder.create_topology()


def count(n, payment):
    return n + 1, n + 1


FIRST = {"card": 7, "id": "a", "cents": 5}


@pytest.mark.slow
@pytest.mark.parametrize("config", [{}, {"topology.state.memory.mb": 1}], ids=["memory", "disk"])
def test_a_change_counts_once_through_a_crash_and_a_rescaling(config):
    with drive_topology(build(config=config)) as job:
        job.send("payments", {"card": 7, "at": 1})
        for step in lambda: None, lambda: job.kill_worker("card"), lambda: job.deploy(build(tasks=5, config=config)):
            step()
            with pytest.raises(UsageError, match="card is a string, but 'card' is keyed by a number"):
                job.call("balance", {"card": "7"})
            assert job.call("reserve", FIRST) == 105
            assert job.call("balance", {"card": 7}) == 105


def test_an_answer_is_kept_for_its_time_to_live():
    with drive_topology(build()) as job:
        assert job.call("reserve", FIRST) == 5
        job.send("payments", {"card": 8, "at": 1e9})
        assert job.call("reserve", dict(reversed(FIRST.items()))) == 5
        with pytest.raises(UsageError, match="already used for another request"):
            job.call("reserve", {**FIRST, "cents": 6})
        job.advance(61)
        assert job.call("reserve", FIRST) == 10


@pytest.mark.slow
def test_answers_are_erased_with_their_key():
    def add(n, request):
        return n + request["cents"], {"secret": n + request["cents"]}

    builder = StreamBuilder("cards")
    cards = builder.source(payments(), name="payments").key_by("card")
    cards.map_with_state(count, 0, serves=[serve(add, name="reserve", once="id")], name="card")
    for topology in build(), builder.create_topology():
        with drive_topology(topology) as job:
            first, other = job.call("reserve", FIRST), job.call("reserve", {**FIRST, "card": 8})
            job.delete_state("card", 7)
            assert job.call("reserve", {**FIRST, "cents": 0}) not in (first, None)
            assert job.call("reserve", {**FIRST, "card": 8}) == other


@pytest.mark.parametrize(
    ("request_", "problem"),
    [
        ([1], "not a JSON object"),
        ({"id": "a"}, "fields of the key: card"),
        ({"card": 7}, "has no 'id'"),
        ({"card": 7, "id": ["a"]}, "'id' is invalid"),
        ({"card": "7", "id": "a"}, "card is a string"),
        ({"card": True, "id": "a"}, "card is a boolean"),
        ({"card": None, "id": "a"}, "card is null"),
        ({"card": [7], "id": "a"}, "list"),
    ],
)
def test_an_invalid_request_is_refused_even_before_the_first_row(request_, problem):
    with drive_topology(build(of=Payment)) as job, pytest.raises(UsageError, match=problem):
        job.call("reserve", request_)


def test_keys_of_several_types_are_all_valid():
    with drive_topology(build(tasks=1)) as job:
        for card in 7, "7", None:
            job.send("payments", {"card": card, "at": 1})
        assert [job.call("balance", {"card": card}) for card in (7.0, "7", None, "8", 8)] == [100, 100, 100, 0, 0]


def test_a_key_that_json_lacks_needs_a_model():
    @dataclass
    class Attempt:
        card: uuid.UUID

    class Typed(Card):
        @serve(of=Attempt)
        def typed(self, attempt):
            return self.spent

    card = uuid.UUID(int=5)
    with drive_topology(build(Typed)) as job:
        job.send("payments", {"card": card, "at": 1})
        assert job.call("typed", Attempt(card)) == 100
        with pytest.raises(UsageError, match=r"keyed by a UUID.*of=Model"):
            job.call("balance", {"card": card})


def test_a_stream_computes_the_key_of_a_request_and_previews_its_waiting_rows():
    builder = StreamBuilder("cards")
    cards = builder.source(payments(of=Payment), name="payments").key_by(lambda payment: payment.card % 10)
    cards.map_with_state(count, 0, lateness_s=60, serves=[serve(count, of=Payment)], parallelism=2)
    with drive_topology(builder.create_topology()) as job:
        job.send("payments", Payment(7, 1), Payment(17, 2))
        assert [job.call("count", Payment(card, 3)) for card in (27, 27, 8)] == [3, 3, 1]


@pytest.mark.slow
def test_a_running_stream_gains_and_loses_a_function():
    def build_stream(*serves):
        builder = StreamBuilder("cards")
        cards = builder.source(payments(), name="payments").key_by("card")
        cards.map_with_state(count, 0, serves=serves, name="card")
        return builder.create_topology()

    with drive_topology(build_stream()) as job:
        job.send("payments", {"card": 7, "at": 1})
        job.deploy(build_stream(serve(count, name="change", once="id")))
        assert job.call("change", FIRST) == 2
        job.deploy(build_stream(serve(count)), drop_state=["card._answers_of_change"])
        assert job.call("count", FIRST) == 3


def test_rolling_checks_the_key_and_the_values_of_a_request():
    def total(row):
        return row["total"]

    builder = StreamBuilder("cards")
    cards = builder.source(payments(outputs=["card", "at", "cents"]), name="payments").key_by("card")
    cards.rolling({600: {"total": ("cents", "sum")}}, lateness_s=5, serves=[serve(total)])
    with drive_topology(builder.create_topology()) as job:
        job.send("payments", {"card": 7, "at": 1, "cents": 1}, {"card": 7, "at": 100, "cents": 2})
        assert job.call("total", {"card": 7, "cents": 4}) == 7
        for request, problem in ({"card": "7", "cents": 4}, "is a string"), ({"card": 7, "cents": "x"}, "invalid"):
            with pytest.raises(UsageError, match=problem):
                job.call("total", request)


def test_a_pause_stops_only_changes():
    with drive_topology(build()) as job:
        job.deactivate()
        with pytest.raises(NotReached):
            job.call("reserve", FIRST)
        job.activate()
        assert job.call("balance", {"card": 7}) == 0


def test_calls_are_counted_by_outcome():
    with drive_topology(build(), raise_errors=False) as job:
        job.call("reserve", FIRST)
        for request in {"card": 7}, {"card": 7, "id": "without cents"}:
            with pytest.raises(UsageError):
                job.call("reserve", request)
        assert job.call("balance", {"card": 7}) == 5
        job.advance(2)
        card = job.statistics().components["card"]
    reserve = card.functions["reserve"]
    assert (reserve.calls, reserve.invalid, reserve.errors, reserve.latency.count) == (3, 1, 1, 3)
    samples = list(prometheus.of_component(card, {}, 0.0))
    assert ("function_errors_total", {"function": "reserve"}, 1) in samples
    assert ("function_calls_total", {"function": "balance"}, 1) in samples


def test_mistakes_are_refused_when_the_topology_is_built():
    class Sorted(Card):
        in_order, lateness_s = True, 5

    class Twice(Card):
        @serve(name="balance")
        def other(self, request): ...

    class Stateless(Bolt):
        def execute(self, tup): ...

        @serve
        def score(self, request): ...

    for bolt, problem in (Sorted, "sorts its rows"), (Twice, "served twice"), (Stateless, "make it a StatefulBolt"):
        with pytest.raises(InvalidTopology, match=problem):
            build(bolt)
    with pytest.raises(UsageError, match='once="id"'):
        serve(count, once=True)


def test_a_subclass_may_replace_a_served_method():
    class Other(Card):
        @serve
        def balance(self, request):
            return super().balance(request) + 1

    with drive_topology(build(Other)) as job:
        assert job.call("balance", {"card": 7}) == 1


def test_going_back_to_older_state_warns_of_lost_changes():
    def warns(*arguments, **options):
        return any("loses any changes" in line for line in review_deploy(*arguments, Adjustments(), **options).warnings)

    plan = build().plan
    kept = KeptVersion(Version(1, "cards-1", 1.0, 2.0, "", True, None), plan.encode())
    assert warns(plan, plan, None, rollback_to=kept, with_state=True)
    assert not warns(plan, plan, None, rollback_to=kept)
    assert warns(None, plan, Checkpoint(1, 1, (), plan=plan.encode()))
    assert not warns(None, plan, Checkpoint(1, 1, (), plan=plan.encode(), is_final=True))


@pytest.mark.slow
@pytest.mark.parametrize("is_killed", [False, True])
def test_a_program_that_rolls_back_with_state_is_warned_too(is_killed, caplog):
    builder = TopologyBuilder("cards")
    builder.set_spout("payments", IterableSpout([(7,)], outputs=["card"]))
    builder.set_bolt("card", Card()).fields_grouping("payments", ["card"])
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_drained(60)
        cluster.submit(builder.create_topology(), replace=True)
        running.rollback()
        assert "loses any changes" not in caplog.text
        if is_killed:
            running.kill()
        running.rollback(1, with_state=True)
    assert caplog.text.count("card loses any changes") == 1


@pytest.mark.slow
@pytest.mark.parametrize("is_final", [False, True])
def test_a_program_that_starts_from_a_savepoint_is_warned_unless_that_ended_its_topology(is_final, caplog, tmp_path):
    builder = TopologyBuilder("cards")
    builder.set_spout("payments", IterableSpout([(7,)], outputs=["card"]))
    builder.set_bolt("card", Card()).fields_grouping("payments", ["card"])
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_drained(60)
        if is_final:
            running.kill(savepoint=tmp_path / "saved")
        else:
            running.savepoint(tmp_path / "saved")
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(builder.create_topology(), start_from=tmp_path / "saved")
    assert caplog.text.count("card loses any changes that calls have made since the savepoint") == (not is_final)


def test_a_command_does_not_repeat_the_warnings_of_its_review():
    output = DeployOutput(as_json=True)
    output.announced.append("reviewed")
    with output.printing_log():
        log.warning("reviewed")
        log.warning("new")
    assert output.warnings == ["warning: new"]


@pytest.mark.slow
def test_a_worker_that_serves_nothing_imports_nothing_for_it():
    code = "import sys, rainband.worker.process.worker_process; print(*sys.modules)"
    modules = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()
    assert [name for name in modules if "drpc" in name or ".serv" in name] == []
