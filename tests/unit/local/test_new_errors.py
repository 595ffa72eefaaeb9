"""Errors that began with a deploy, the order of findings, and dead letters by error, in virtual time."""

import asyncio
import itertools

import pydantic
import pytest

from kit.background import only_clean
from rainband import Bolt, LocalCluster, ReliableSpout, State, StatefulBolt, TopologyBuilder
from rainband.cli.commands.dead_letters import lines
from rainband.cli.submitting.deploy_checks import point_to_rollback, report_passed
from rainband.client.deploys.verification import watch
from rainband.records.heartbeats import ErrorRecord
from rainband.records.letters import AskLetters
from rainband.runtime.health import new_errors
from rainband.runtime.health.error_causes import pattern_of
from rainband.worker.reporting import letter_answers


class Order(pydantic.BaseModel):
    number: int
    card: str = pydantic.Field("4111", repr=False)


class Numbers(ReliableSpout):
    """Ten rows a second, up to `last`."""

    outputs = ("n", "order")
    max_retries = 0
    n = 0

    def __init__(self, last=10**9):
        self.last = last

    async def next_tuple(self):
        await asyncio.sleep(0.1)
        if self.n < self.last:
            self.n += 1
            self.emit([self.n, Order(number=self.n)], message_id=self.n)

    def position(self):
        return self.n

    def seek(self, position):
        self.n = position


class Parse(Bolt):
    """Every 20th row is bad."""

    outputs = Numbers.outputs
    max_retries = 0

    def execute(self, tup):
        if tup["n"] % 20 == 0:
            int(f"{chr(97 + tup['n'] % 26)}?")
        self.emit(tup.values)


class Price(Bolt):
    """Its bug fails every fourth row in `bug`."""

    max_retries = 0

    def __init__(self, bug):
        self.bug = bug

    def execute(self, tup):
        if tup["n"] % 4 == 1 and tup["n"] in self.bug:
            raise KeyError("discount")


class Total(Price, StatefulBolt):
    total = State(0)


ALWAYS = range(10**9)


def job(bug=(), has_state=True, workers=1, last=10**9):
    builder = TopologyBuilder("job", config={"topology.workers": workers})
    builder.set_spout("numbers", Numbers(last))
    builder.set_bolt("parse", Parse()).shuffle_grouping("numbers")
    builder.set_bolt("price", (Total if has_state else Price)(bug), workers).fields_grouping("parse", ["n"])
    return builder.create_topology()


@pytest.fixture
def cluster(background):
    with LocalCluster(virtual_clock=True) as made:
        yield made


def deploy(cluster, topology, seconds=6):
    running = cluster.submit(topology, replace=True)
    cluster.advance(seconds)
    return running


def rollback_advice(running):
    """What `submit` prints, and the versions that the findings offer."""
    notes = []
    point_to_rollback(running, notes.append)
    return notes, [finding.rollback_to for finding in running.statistics().health.findings if finding.rollback_to]


@pytest.mark.slow
@pytest.mark.parametrize("has_state", [True, False])
def test_only_an_error_that_began_with_the_deploy_leads_to_a_rollback(cluster, has_state):
    deploy(cluster, job(has_state=has_state))
    assert rollback_advice(deploy(cluster, job(has_state=has_state))) == ([], [])

    running = deploy(cluster, job(ALWAYS, has_state))
    (note,), versions = rollback_advice(running)
    assert "KeyError: 'discount'" in note
    assert versions == [2]
    first, *others = running.statistics().health.findings
    assert first.text.endswith("began with the last deploy: KeyError: 'discount'.")
    assert "rainband rollback job" in first.cure
    assert "waits_out" not in first.cure
    assert [other.rows < first.rows for other in others] == [True] * len(others)


@pytest.mark.slow
def test_a_single_bad_row_after_a_deploy_does_not_prove_it_wrong(cluster):
    deploy(cluster, job())
    running = deploy(cluster, job(bug=[81]))
    [finding] = [finding for finding in running.statistics().health.findings if finding.rollback_to]
    assert "may also be bad input. If the deploy is the cause" in finding.cure


@pytest.mark.slow
def test_a_rollback_is_not_blamed_and_the_same_bug_is_new_again_after_it(cluster):
    deploy(cluster, job())
    running = deploy(cluster, job(ALWAYS), seconds=0.5)
    running.rollback()
    cluster.advance(4)
    assert rollback_advice(running) == ([], [])
    assert rollback_advice(deploy(cluster, job(ALWAYS)))[1] == [3]


@pytest.mark.slow
def test_a_rescaling_keeps_the_offer_of_a_rollback(cluster):
    deploy(cluster, job())
    running = deploy(cluster, job(ALWAYS), seconds=2)
    running.rebalance(parallelism={"price": 2}, wait_s=1)
    cluster.advance(6)
    assert running.statistics().components["price"].tasks == 2
    assert rollback_advice(running)[1] == [1]


def error(text, line="", component="parse", at=1.0):
    traceback = f'Traceback:\n  File "/code/job.py", line {len(text)}, in execute\n    {line}\n{text}'
    cause = f"{text.partition(':')[0]} in job.py:{len(text)}"
    return ErrorRecord(component, 1, "host", 1, at, text, traceback, cause=cause, code="bug")


@pytest.mark.parametrize(
    ("later", "is_new"),
    [
        (error("KeyError: 'green tea'", "prices[item]"), False),
        (error("KeyError: 'jam'", "2 * prices[item]"), False),
        (error("KeyError: 'discont'", "row['discont']"), True),
        (error("TypeError: unhashable type: 'list'", "prices[item]"), True),
        (error("KeyError: 'jam'", "prices[item]", component="total"), True),
        (error("KeyError: 'discont'", "row['discont']", at=new_errors.BLAME_S + 1), False),
    ],
    ids=["same line", "same message", "other key", "other exception", "other component", "much later"],
)
def test_errors_are_recognized_by_their_line_of_code_or_their_message(later, is_new):
    fingerprints = new_errors.fingerprints_of(error("KeyError: 'jam'", "prices[item]"))
    old_errors = tuple([("parse", fingerprint) for fingerprint in fingerprints])
    (marked,) = new_errors.Deploy(0.0, old_errors, ("parse", "total"), rollback_to=1).mark([later], {})
    assert marked.is_new is is_new


@pytest.mark.parametrize(
    ("first", "second", "are_alike"),
    [
        ("ValueError: 'a' isn't -1.5", "ValueError: \"it's\" isn't 20", True),
        ("ValueError: '" + "a" * 300 + "'", "ValueError: 'b'", True),
        ("KeyError: 'sku-17'", "KeyError: 'sku-4'", True),
        ("Gone: 0b9e6f1c-51aa-4a7e-9c1d-3f2b8e7a6d5c", "Gone: f47ac10b-58cc-4372-a567-0e02b2c3d479", True),
        ("KeyError: 'price'", "KeyError: 'amount'", False),
        ("ValueError: field 'a': 'x' is not a number", "ValueError: field 'b': 'x' is not a number", False),
    ],
)
def test_messages_that_differ_only_in_their_data_have_one_pattern(first, second, are_alike):
    assert (pattern_of(first) == pattern_of(second)) is are_alike


@pytest.mark.slow
@pytest.mark.parametrize("has_state", [True, False])
def test_all_stored_dead_letters_are_counted_by_error_over_all_workers(cluster, has_state):
    running = deploy(cluster, job(ALWAYS, has_state, workers=2, last=60), seconds=9)
    stored = running.dead_letters(limit=2, newest=True, by_error=True)
    assert [(group.component, group.count) for group in stored.groups] == [("price", 15), ("parse", 3)]
    orders = [letter.values["order"] for letter in stored.groups[0].examples]
    assert orders == [f"Order(number={n})" for n in (57, 53, 49)]  # as text, like in every release
    assert len(stored.letters) == 2
    assert [line.split()[:2] for line in lines(stored, "job", False)][-3:-1] == [["15", "price:"], ["3", "parse:"]]
    assert running.dead_letters().groups == ()


@only_clean
def test_letters_are_grouped_in_slices_while_the_store_changes(cluster, monkeypatch):
    monkeypatch.setattr(letter_answers, "STEP_LETTERS", 2)
    deploy(cluster, job(ALWAYS, last=60), seconds=9)
    [worker] = cluster.do(lambda engine: engine.running_workers())
    answers = worker.letter_answers
    clock = itertools.count().__next__  # each step uses up a slice
    answers.begin(AskLetters("token", count=100, by_error=True), worker.plan, (), 0.0)
    assert answers.resume(clock, 0.0) is None
    [store] = [task.letters for task in worker.wiring.tasks.values() if task.component == "price"]
    store.remove(max(store.kept[letter_answers.DEAD_LETTERS]))
    *waiting, answer = [answers.resume(clock, 0.0) for _ in range(9)]
    assert waiting == [None] * 8
    assert [(group.count, len(group.examples)) for group in answer.groups] == [(15, 2), (3, 3)]
    assert len(answer.letters) == 17
    assert not answers.unfinished


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rows", "seconds"), [(0, 8), (9, 8), (10, 8), pytest.param(10, 80, marks=pytest.mark.slow, id="forgotten")]
)
def test_a_deploy_that_is_blamed_for_ten_rows_is_not_verified(cluster, rows, seconds):
    deploy(cluster, job(), seconds=3)
    running = deploy(cluster, job(bug=range(50, 50 + 4 * rows)), seconds=0)
    failure, blamed = watch(running, seconds)
    lines = []
    fields = report_passed(running, blamed, seconds, lines.append)
    assert (failure, fields["blamed_rows"], fields["verified"]) == ("", rows, rows < 10)
    assert lines[0].startswith("verified" if rows < 10 else "not verified")
    assert sum("`parse` has dead-lettered" in line for line in lines) == 1
    assert sum("began with the last deploy" in line for line in lines) == bool(rows)


@pytest.mark.parametrize("rows", [1, 4, 12])
@pytest.mark.slow
def test_retries_and_older_errors_do_not_count_against_a_deploy_without_state(cluster, monkeypatch, rows):
    monkeypatch.setattr(Numbers, "max_retries", 2)
    deploy(cluster, job(has_state=False), seconds=5)
    running = deploy(cluster, job(bug=range(73, 73 + 8 * rows, 8), has_state=False), seconds=0)
    failure, blamed = watch(running, 18)
    fields = report_passed(running, blamed, 18, print)
    assert (failure, fields["blamed_rows"], fields["verified"]) == ("", rows, rows < 10)
