"""Which local runs keep `NAME.state`, and when they remove it."""

import os
import sys
from pathlib import Path

import pytest

from rainband import Sink, Spout, State, StatefulBolt, TopologyBuilder
from rainband.cli.local.local_options import LocalOptions
from rainband.cli.local.own_state import choose_own_state
from rainband.cli.local.run_marks import mark_run
from rainband.sources import FileSpout, IterableSpout, KafkaSpout, SocketSpout, WebhookSpout, WebSocketSpout

FIELDS = {"outputs": ["n"]}
QUEUE = []
WRITTEN = []
BROKEN = set()


class Queue(Spout):
    """Forgets a row when it is acked. It has a `delivery_guarantee`, as built-in queues have."""

    outputs = ("n",)
    delivery_guarantee = "replays"

    def __init__(self, ends=False):
        self.ends = ends

    def open(self, context):
        self.unsent = list(QUEUE)

    def next_tuple(self):
        if self.unsent:
            n = self.unsent.pop(0)
            self.emit([n], message_id=n)
        elif self.ends:
            self.finish()

    def ack(self, message_id):
        QUEUE.remove(message_id)


class UnknownQueue(Queue):
    delivery_guarantee = ""


class Total(StatefulBolt):
    outputs = ("n",)
    total = State(0)

    def execute(self, tup):
        self.total += tup["n"]
        self.emit([self.total])


class Ledger(Sink):
    def prepare(self, context):
        if "prepare" in BROKEN:
            raise ValueError("no such ledger")

    def write(self, tups, batch):
        if "write" in BROKEN:
            raise ConnectionError("the ledger is restarting")
        WRITTEN.extend([tup["n"] for tup in tups])


def build(spout, adds=True):
    config = {"topology.spout.ack": "saved", "topology.message.timeout.secs": 1}
    builder = TopologyBuilder("shop", config=config)
    builder.set_spout("orders", spout)
    if adds:
        builder.set_bolt("total", Total()).global_grouping("orders")
    builder.set_bolt("ledger", Ledger()).shuffle_grouping("total" if adds else "orders")
    return builder


def run(builder, rows=()):
    """Run it until the queue is empty, stop it as Ctrl-C does, and return the exit code."""
    QUEUE.extend(rows)
    try:
        builder.run()
    except SystemExit as end:
        return end.code
    return 0


@pytest.fixture(autouse=True)
def place(tmp_path, monkeypatch):
    from rainband.cli.local import local_run

    def watch_until_empty(running, *arguments, **options):
        if BROKEN == {"prepare"} or running._cluster.submitted("shop").topology.components["orders"].ends:
            return watch(running, *arguments, **options)
        running.wait_until(lambda now: not QUEUE, 30)
        raise KeyboardInterrupt

    watch = local_run.watch
    monkeypatch.setattr(local_run, "watch", watch_until_empty)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "argv", ["job.py"])
    for notes in (QUEUE, WRITTEN, BROKEN):
        notes.clear()


@pytest.mark.parametrize(
    ("make_spout", "keeps_totals", "keeps_copies"),
    [
        (lambda: WebhookSpout(port=8099, **FIELDS), True, True),
        (lambda: SocketSpout("localhost", 9, **FIELDS), True, True),
        (lambda: WebSocketSpout("ws://localhost:9", **FIELDS), True, True),
        (lambda: KafkaSpout("orders", servers="localhost", group="shop", start="committed", **FIELDS), True, False),
        (lambda: KafkaSpout("orders", servers="localhost", **FIELDS), False, False),
        (lambda: FileSpout("orders.jsonl", check=False, **FIELDS), False, False),
        (lambda: IterableSpout([1], **FIELDS), False, False),
    ],
)
def test_only_a_run_with_the_only_copy_keeps_state(make_spout, keeps_totals, keeps_copies):
    for adds, keeps in ((True, keeps_totals), (False, keeps_copies)):
        assert (choose_own_state(build(make_spout(), adds).create_topology()) is not None) == keeps


def test_totals_continue_after_a_stop_and_after_the_queue_was_emptied():
    assert run(build(Queue()), [1000]) == 130
    for rows in ([1], [], [2]):
        assert run(build(Queue(ends=True)), rows) == 0
    assert WRITTEN == [1000, 1001, 1003]
    assert os.listdir() == ["shop.state"]


@pytest.mark.parametrize("job", [build(UnknownQueue(ends=True)), build(Queue(ends=True), adds=False)])
def test_an_end_removes_the_folder_if_rows_may_come_again_or_it_has_no_totals(job):
    assert run(job, [1000]) == 0
    assert (WRITTEN, os.listdir()) == ([1000], [])


@pytest.mark.slow
def test_a_copy_job_keeps_its_folder_only_until_its_rows_are_written():
    BROKEN.add("write")
    assert run(build(Queue(), adds=False), [1, 2]) == 130
    BROKEN.symmetric_difference_update({"write", "prepare"})
    assert run(build(Queue(), adds=False)) == 1
    assert (QUEUE, WRITTEN, os.listdir()) == ([], [], ["shop.state"])
    BROKEN.clear()
    assert run(build(Queue(), adds=False), [3]) == 130
    assert (WRITTEN, os.listdir()) == ([1, 2, 3], [])


def test_a_run_that_cannot_start_leaves_no_folder():
    BROKEN.add("prepare")
    assert run(build(Queue())) == 1
    assert os.listdir() == []


@pytest.mark.parametrize(
    ("edited", "problem"), [(build(UnknownQueue()), "nothing tells whether orders"), (build(Queue(), False), "total")]
)
def test_a_run_that_cannot_continue_is_refused_and_names_the_folder(capsys, edited, problem):
    run(build(Queue()), [1000])
    capsys.readouterr()
    assert run(edited, [1]) == 3
    error = capsys.readouterr().err
    assert problem in error
    assert "shop.state" in error
    assert Path("shop.state/shop/checkpoint").exists()


class NamedLedger(Ledger):
    def __init__(self, book):
        self.book = book


class Picky(Total):
    def prepare(self, context):
        self.context = context

    def execute(self, tup):
        if tup["n"] < 0:
            self.context.dead_letter(tup.values, "a refund", fields=tup.fields)
        else:
            super().execute(tup)


def build_shop(queue="real", books=("real",), step=Total):
    spout = Queue(ends=True)
    spout.queue = queue
    builder = TopologyBuilder("shop", config={"topology.spout.ack": "saved"})
    builder.set_spout("orders", spout)
    builder.set_bolt("total", step()).global_grouping("orders")
    for number, book in enumerate(books):
        builder.set_bolt(f"ledger{number}", NamedLedger(book)).shuffle_grouping("total")
    return builder


@pytest.mark.slow
def test_only_the_same_job_continues_unasked(capsys, monkeypatch):
    assert run(build_shop(), [1000]) == 0
    for other, what in [({"queue": "test"}, "sources"), ({"books": ["test"]}, "sinks"), ({"books": "ab"}, "sinks")]:
        assert run(build_shop(**other)) == 3
        assert f"that run had other {what}" in capsys.readouterr().err
    assert run(build_shop(step=Picky), [1]) == 0
    monkeypatch.setattr(sys, "argv", ["job.py", "--real"])
    assert run(build_shop()) == 3
    assert "that run had other arguments" in capsys.readouterr().err
    QUEUE.append(1)
    build_shop().run(state="shop.state")
    assert run(build_shop(), [1]) == 0
    assert WRITTEN == [1000, 1001, 1002, 1003]


def test_the_marks_of_a_run_have_its_kafka_group_but_no_password():
    def mark(spout):
        return mark_run(build(spout).create_topology(), LocalOptions()).plan.run_marks

    groups = [mark(KafkaSpout("orders", servers="localhost", group=group, **FIELDS)) for group in "aab"]
    assert groups[0] == groups[1] != groups[2]
    assert mark(WebSocketSpout("ws://me:old@shop", **FIELDS)) == mark(WebSocketSpout("ws://me:new@shop", **FIELDS))


def test_an_old_dead_letter_fails_no_later_run():
    assert [run(build_shop(step=Picky), rows) for rows in ([-1], [1], [-2])] == [1, 0, 1]
