"""Each grouping meets each operation while its tasks have unequal backlogs, which outlast the operation's wait."""

import asyncio
from itertools import product

import pytest

from kit.placed import LONG
from rainband import (
    Bolt,
    CustomGrouping,
    DirectStream,
    JoinBolt,
    ListState,
    LocalCluster,
    State,
    StatefulBolt,
    TopologyBuilder,
    Tumbling,
    WindowedBolt,
)
from rainband.sources import IterableSpout

pytestmark = pytest.mark.slow

KEYS = 6
NUMBERS = range(36)
FIELDS = ("key", "n")
CALL_S = {}  # by task index
GROUPINGS = ["shuffle", "local_or_shuffle", "none", "fields", "partial_key", "global", "all", "direct", "custom"]
TASKS_AFTER = {"kill": 3, "move": 3, "grow": 4, "deploy": 3, "shrink": 2, "rollback": 3, "savepoint": 4}


class Route(Bolt):
    outputs = {"default": DirectStream(*FIELDS)}

    def prepare(self, context):
        self.tasks = context.tasks("slow")

    def execute(self, tup):
        self.emit_direct(self.tasks[tup["n"] % len(self.tasks)], tup.values)


class Modulo(CustomGrouping):
    def prepare(self, context, tasks):
        self.tasks = tasks

    def choose_tasks(self, values):
        return [self.tasks[values[0] % len(self.tasks)]]


class Paced:
    outputs = FIELDS
    max_in_flight = 1

    def prepare(self, context):
        self.index = context.task_index

    async def work(self):
        await asyncio.sleep(CALL_S.get(self.index, 0))


class Slow(Paced, Bolt):
    async def execute(self, tup):
        await self.work()
        self.emit(tup.values)


class Batches(Paced, Bolt):
    async def execute_batch(self, tups):
        await self.work()
        self.emit_many([tup.values for tup in tups])


class Replica(Paced, StatefulBolt):
    applied = State((), shared=True)

    async def execute(self, tup):
        await self.work()
        self.applied += (tup["n"],)
        if tup["n"] == NUMBERS[-1]:
            self.emit([self.index, self.applied])


class Rank(StatefulBolt):
    outputs = ("n", "rank")
    count = State(0)

    def execute(self, tup):
        self.emit([tup["n"], self.count])
        self.count += 1


class Windows(WindowedBolt):
    outputs = ("first", "last")
    window = Tumbling(2 * KEYS)
    lateness_s = 1

    def execute_window(self, window):
        self.emit([tup["n"] for tup in window.tuples])


class Join(JoinBolt):
    outputs = ("left", "right")
    left = "slow"
    right = "rows"
    within_s = (0, 1)
    lateness_s = 1

    def match(self, left, right):
        self.emit([left["n"], right["n"]])


class Collect(StatefulBolt):
    rows = ListState()

    def execute(self, tup):
        self.rows.append(tuple(tup.values))


KEYED = {"fields": Rank, "windows": Windows, "join": Join}
OTHER_CASES = list(product(["batches", "windows", "join"], TASKS_AFTER))


def build(job, tasks):
    builder = TopologyBuilder("job", config={"topology.workers": 2, "topology.batch.size": 2})
    builder.set_spout("rows", IterableSpout([(n % KEYS, n) for n in NUMBERS], outputs=FIELDS, event_time="n"))
    slow = builder.set_bolt("slow", {"all": Replica, "batches": Batches}.get(job, Slow)(), tasks)
    if job == "direct":
        builder.set_bolt("route", Route()).shuffle_grouping("rows")
        slow.direct_grouping("route")
    else:
        grouping = job if job in GROUPINGS else "fields"
        arguments = {"fields": [["key"]], "partial_key": [["key"]], "custom": [Modulo()]}.get(grouping, [])
        getattr(slow, f"{grouping}_grouping")("rows", *arguments)
    if job in KEYED:
        keyed = builder.set_bolt("keyed", KEYED[job](), tasks).fields_grouping("slow", ["key"])
        if job == "join":
            keyed.fields_grouping("rows", ["key"])
    builder.set_bolt("collect", Collect()).global_grouping("keyed" if job in KEYED else "slow")
    return builder.create_topology()


def list_expected(job, tasks):
    by_job = {
        "all": [(index, tuple(NUMBERS)) for index in range(tasks)],
        "fields": [(n, n // KEYS) for n in NUMBERS],
        "windows": [(n, n + KEYS) for n in NUMBERS if n // KEYS % 2 == 0],
        "join": [(n, n) for n in NUMBERS],
    }
    return by_job.get(job, sorted((n % KEYS, n) for n in NUMBERS))


@pytest.mark.parametrize(("job", "operation"), [*product(GROUPINGS, TASKS_AFTER), *OTHER_CASES[:: 1 if LONG else 3]])
def test_an_operation_on_a_backlog_changes_no_result(job, operation, tmp_path):
    tasks = TASKS_AFTER[operation]
    CALL_S.update(enumerate([0.7, 1.4, 0.5, 0.5]))
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build(job, 3))
        cluster.advance(2)
        assert len(running.state("collect").get("rows", [])) < len(list_expected(job, tasks)) / 2
        if operation == "kill":
            cluster.kill_worker("slow")
        elif operation == "move":
            running.rebalance(workers=3, wait_s=0.1)
        elif operation == "grow":
            running.rebalance(parallelism={"slow": tasks}, wait_s=0.1)
        elif operation == "savepoint":
            running.kill(wait_s=0.1, savepoint=tmp_path / "saved")
            running = cluster.submit(build(job, tasks), start_from=tmp_path / "saved")
        elif operation == "rollback":
            running = cluster.submit(build(job, 2), replace=True, wait_s=0.1)
            cluster.advance(1)
            running.rollback(wait_s=0.1)
        else:
            running = cluster.submit(build(job, tasks), replace=True, wait_s=0.1)
        CALL_S.clear()
        running.wait_drained(120)
        assert sorted(running.state("collect")["rows"]) == list_expected(job, tasks)
