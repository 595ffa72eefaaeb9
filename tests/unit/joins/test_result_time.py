"""With `result_time="left"`, the steps behind a join see the time of its left row, and none of its results is late."""

from collections import Counter
from math import inf
from random import Random

import pytest

from rainband import InvalidTopology, JoinBolt, State, Tumbling, drive_topology
from rainband.client.deploys.review import review_deploy
from rainband.client.savepoints import Adjustments
from rainband.runtime.compatibility.mapping import savepoint_of_positions
from rainband.sinks import PrintSink
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder, run_stream

DEPLOY_WARNING = "'paid' now has result_time=\"left\""


class Paid(JoinBolt):
    outputs = ("result",)
    left = "orders"
    right = "payments"
    within_s = (0, 100)
    lateness_s = 0
    result_time = "left"

    def match(self, order, payment):
        self.emit(["pair"])

    def unmatched(self, tup):
        self.emit([tup.component])


def read(builder, name, rows=()):
    return builder.source(IterableSpout(rows, outputs=["id", "at"], event_time="at"), name=name).key_by("id")


def count_orders(method="left_join", within_s=(0, 100), config=None, **options):
    builder = StreamBuilder("shop", config)
    pairs = getattr(read(builder, "orders"), method)(read(builder, "payments"), within_s, 0, name="paid", **options)
    counts = pairs.window(Tumbling(10), lateness_s=0).count(name="count")
    counts.map(lambda counted: {"start": counted.start, "orders": counted.value}).write(PrintSink())
    return builder.create_topology()


def join_with_class(bolt):
    builder = StreamBuilder("shop")
    read(builder, "orders", [(1, 0), (2, 5)])
    read(builder, "payments", [(1, 30), (3, 40)])
    builder.set_bolt("paid", bolt).fields_grouping("orders", ["id"]).fields_grouping("payments", ["id"])
    return builder


def advance_to(job, time):
    job.advance_watermark("orders", time)
    job.advance_watermark("payments", time)


def counts_in(job):
    return {row["start"]: row["orders"] for row in job.written()}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "within_s", "config"),
    [
        ("left_join", (0, 100), {}),
        ("join", (-30, 60), {"topology.state.memory.mb": 1}),
        ("left_join", (-60, -10), {}),
    ],
)
def test_a_window_behind_it_equals_a_plain_loop_across_a_crash_and_a_rescaling(method, within_s, config):
    random = Random(7)
    rows = [(random.choice(["orders", "payments"]), random.randrange(4), at) for at in range(0, 400, 7)]
    expected = Counter()
    for order, at in [row[1:] for row in rows if row[0] == "orders"]:
        delays = [paid_at - at for spout, paid, paid_at in rows if spout == "payments" and paid == order]
        partners = sum(within_s[0] <= delay <= within_s[1] for delay in delays)
        expected[at // 10 * 10] += max(partners, method == "left_join")

    with drive_topology(count_orders(method, within_s, config, result_time="left", parallelism=2)) as job:
        for number, (spout, order, at) in enumerate(rows):
            job.send(spout, [order, at])
            if number == 20:
                job.kill_worker("paid")
            elif number == 40:
                job.rebalance(parallelism={"paid": 3})
        advance_to(job, 1000)
        assert counts_in(job) == +expected


def test_a_second_join_measures_its_range_from_the_left_row():
    builder = StreamBuilder("shop")
    orders = read(builder, "orders", [(1, 0), (2, 0), (3, 0)])
    paid = orders.left_join(read(builder, "payments", [(1, 60)]), (0, 900), 0, result_time="left")
    parcels = read(builder, "parcels", [(1, 30), (2, 600), (3, 4000)])
    shipped = run_stream(paid.key_by(lambda pair: pair.key).join(parcels, (0, 3600), 0))
    assert sorted(pair.key for pair in shipped) == [1, 2]


def test_a_class_keeps_the_time_of_left_tuples_only():
    results = join_with_class(Paid()).stream("paid").map(lambda result: (result["result"], result.time))
    assert sorted(run_stream(results)) == [("orders", 5), ("pair", 0), ("payments", 40)]


def test_a_class_may_keep_a_state_with_the_name_of_the_option():
    class Older(Paid):
        result_time = State(0)

    results = join_with_class(Older()).stream("paid").map(lambda result: (result["result"], result.time))
    assert sorted(run_stream(results)) == [("orders", 105), ("pair", 30), ("payments", 40)]


def test_a_deploy_that_turns_it_on_warns_and_protects_new_rows():
    with drive_topology(count_orders()) as job:
        job.send("orders", [1, 0])
        advance_to(job, 50)
        job.deploy(count_orders(result_time="left"))
        job.send("orders", [1, 55])
        advance_to(job, 90)
        advance_to(job, 200)
        assert counts_in(job) == {50: 1}
        assert len(job.emitted("count", "late")) == 1
        assert sum(DEPLOY_WARNING in record.error for record in job.errors()) == 1


@pytest.mark.parametrize(
    ("before", "after", "dropped", "expected"),
    [(None, "left", (), 1), ("left", "left", (), 0), ("left", None, (), 0), (None, "left", ("paid",), 0)],
)
def test_the_review_of_that_deploy_has_the_warning_too(before, after, dropped, expected):
    old, new = count_orders(result_time=before).plan, count_orders(result_time=after).plan
    review = review_deploy(old, new, savepoint_of_positions(old, {}), Adjustments(drop_state=dropped))
    assert sum(DEPLOY_WARNING in warning for warning in review.warnings) == expected


def test_a_deploy_that_turns_it_off_leaves_no_hold_behind():
    with drive_topology(count_orders(result_time="left")) as job:
        job.send("orders", [1, 0], [1, 20])
        job.deploy(count_orders())
        advance_to(job, 200)
        assert counts_in(job) == {100: 1, 120: 1}


def test_bad_choices_are_refused():
    class Earliest(Paid):
        result_time = "earliest"

    with pytest.raises(InvalidTopology, match='result_time is \'earliest\': use "later" or "left"'):
        join_with_class(Earliest()).create_topology()
    with pytest.raises(InvalidTopology, match="a join was given result_time=True"):
        count_orders(result_time=True)
    with pytest.raises(InvalidTopology, match="would hold the watermark forever"):
        count_orders("join", (0, inf), result_time="left")
