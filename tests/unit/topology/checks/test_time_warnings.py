"""Timers, joins and batches whose results may surprise get a warning or are refused, and others are not."""

import pytest

from kit.refusals import refusals_of
from rainband import AsofJoinBolt, Bolt, JoinBolt, StatefulBolt, TopologyBuilder, Tumbling
from rainband.patterns import Pattern
from rainband.sinks import PrintSink
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder

FIELDS = ["shop", "till", "at"]


class Overdue(StatefulBolt):
    lateness_s = 5

    def execute(self, tup):
        self.set_timer(tup.time + 60)

    def on_timer(self, at, name):
        pass


class AsyncOverdue(Overdue):
    async def on_timer(self, at, name):
        pass


class Paid(JoinBolt):
    left = "sales"
    right = "payments"
    within_s = (0, 60)
    lateness_s = 0

    def match(self, left, right):
        pass


class Priced(AsofJoinBolt):
    table = "payments"
    lateness_s = 0

    def match(self, tup, row):
        pass


class Batched(Bolt):
    def execute_batch(self, tups):
        pass


def subclass(base, **attributes):
    return type("Chosen", (base,), attributes)()


def build_with(bolt, event_time="at", **options):
    builder = TopologyBuilder("shop")
    builder.set_spout("sales", IterableSpout([], outputs=FIELDS, event_time=event_time))
    builder.set_bolt("overdue", bolt, **options).fields_grouping("sales", ["shop"])
    return builder.create_topology()


def read(builder, name):
    return builder.source(IterableSpout([], outputs=FIELDS, event_time="at"), name=name)


def warnings_of_stream(builder, stream):
    stream.map(repr).write(PrintSink())
    return builder.create_topology().warnings


def key_of(result):
    return result.key


def test_an_async_bolt_with_timers_is_refused_until_it_accepts_any_order():
    (problem,) = refusals_of(build_with(AsyncOverdue()))
    assert "set in_order = False" in problem
    assert not refusals_of(build_with(subclass(AsyncOverdue, in_order=False)))
    assert not refusals_of(build_with(Overdue()))


def test_tuples_wait_only_for_timers_in_event_time_without_a_choice_of_order():
    def waits(bolt, **options):
        return build_with(bolt, **options).plan.components["overdue"].waits_for_timers

    assert waits(Overdue())
    assert not waits(subclass(Overdue, in_order=False))
    assert not waits(subclass(Overdue, lateness_s=None), event_time=None)
    assert not waits(Overdue(), ordered=False)


def join_again(pairs, other):
    return pairs.join(other, (0, 60), 0, name="next")


def join_as_of(pairs, other):
    return pairs.asof_join(other, 0, name="next")


def sort_and_join(pairs, other):
    return join_again(pairs.first(lateness_s=0).key_by(key_of), other)


def join_latest(pairs, other):
    return pairs.latest_join(other)


def count_and_join(pairs, other):
    return join_again(pairs.window(Tumbling(60), 0).count().key_by(key_of), other)


def match_pattern(pairs, other):
    return pairs.match(Pattern("one", bool).then("two", bool), 60, 0)


def warnings_behind_join(continued, method="left_join", within_s=(0, 60), **options):
    builder = StreamBuilder("shop")
    sales, payments, refunds = [read(builder, name).key_by("shop") for name in ("sales", "payments", "refunds")]
    pairs = getattr(sales, method)(payments, within_s, 0, name="paid", **options)
    return warnings_of_stream(builder, continued(pairs.key_by(key_of), refunds))


@pytest.mark.parametrize("continued", [join_again, join_as_of, sort_and_join])
def test_a_join_by_time_behind_an_outer_join_gets_a_warning(continued):
    (warning,) = warnings_behind_join(continued)
    assert warning.startswith("'next' joins by the time of the results of 'paid'")
    assert "Give 'paid' result_time=\"left\"" in warning


@pytest.mark.parametrize("continued", [join_latest, count_and_join, match_pattern])
def test_other_steps_behind_an_outer_join_get_none(continued):
    assert not warnings_behind_join(continued)


@pytest.mark.parametrize(
    "options", [{"result_time": "left"}, {"result_time": "later"}, {"method": "join"}, {"within_s": (-60, 0)}]
)
def test_a_join_that_has_chosen_its_time_or_delays_no_unmatched_row_gets_none(options):
    assert not warnings_behind_join(join_again, **options)


def refusals_of_keys(bolt, right_key):
    builder = TopologyBuilder("shop")
    for name in ("sales", "payments"):
        builder.set_spout(name, IterableSpout([], outputs=FIELDS, event_time="at"))
    builder.set_bolt("paid", bolt).fields_grouping("sales", ["shop", "till"]).fields_grouping("payments", right_key)
    return refusals_of(builder.create_topology())


@pytest.mark.parametrize("kind", [Paid, Priced])
def test_a_join_whose_keys_swap_their_fields_is_refused(kind):
    (problem,) = refusals_of_keys(kind(), ["till", "shop"])
    assert problem.startswith("'paid' joins the key ['shop', 'till'] with ['till', 'shop']")
    assert not refusals_of_keys(kind(), ["shop", "till"])
    assert not refusals_of_keys(kind(), ["till", "at"])
    assert not refusals_of_keys(subclass(kind, ignore_warnings=["key-order"]), ["till", "shop"])


@pytest.mark.parametrize("join", [join_again, join_as_of, join_latest])
def test_so_is_the_join_of_a_stream_unless_a_function_swaps_them(join):
    def refusals_with(*right_key):
        builder = StreamBuilder("shop")
        sales = read(builder, "sales").key_by("shop", "till")
        join(sales, read(builder, "payments").key_by(*right_key))
        return refusals_of(builder.create_topology())

    (problem,) = refusals_with("till", "shop")
    assert "pass a function to one key_by" in problem
    assert not refusals_with("shop", "till")
    assert not refusals_with(lambda row: (row["till"], row["shop"]))


@pytest.mark.parametrize(
    ("wait_s", "config", "has_sink", "is_warned"),
    [
        (30, {}, False, True),
        (29, {}, False, False),
        (60, {"topology.message.timeout.secs": 90}, False, False),
        (60, {"topology.enable.message.timeouts": False}, False, False),
        (60, {"topology.acker.executors": 0}, False, False),
        (60, {}, True, False),
    ],
)
def test_a_batch_that_outwaits_the_message_timeout_gets_a_warning(wait_s, config, has_sink, is_warned):
    builder = StreamBuilder("shop", config)
    batches = read(builder, "sales").map_batches(list, wait_s=wait_s, name="batches")
    if has_sink:
        batches.write(PrintSink())
    else:
        batches.to("show", repr)
    warnings = [text for text in builder.create_topology().warnings if "topology.message.timeout.secs" in text]
    assert [text.partition(",")[0] for text in warnings] == ["'batches' waits up to 30 s for a batch"] * is_warned


def test_the_batch_timeout_of_the_whole_topology_counts_too():
    builder = TopologyBuilder("shop", {"topology.batch.timeout.ms": 45_000})
    builder.set_spout("sales", IterableSpout([], outputs=FIELDS))
    builder.set_bolt("batches", Batched()).shuffle_grouping("sales")
    (warning,) = builder.create_topology().warnings
    assert warning.startswith("'batches' waits up to 45 s for a batch, but its rows time out after 30 s")
