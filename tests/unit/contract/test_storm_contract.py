"""The table "What state or a sink changes" in docs/reference/programming/acking.md, in each kind of topology.

tests/integration/test_storm_contract.py runs the same classes on real workers.
"""

import asyncio
from collections import namedtuple

import pytest

from kit.spool import LAST_STEPS, STYLES, Journal, Keep, ReliableSpool, SeekingSpool, Spool, Store, Work, chain
from rainband import Bolt, LocalCluster, ManualBolt, ShellSpout, TopologyBuilder, Tumbling, WindowedBolt
from rainband.aggregates import Count
from rainband.cli.submitting.guarantees import guarantee_of
from rainband.errors import InvalidTopology
from rainband.sources import IterableSpout
from rainband.storm.streamparse import components as streamparse
from rainband.storm.streamparse.tasks import StreamparseSpout
from rainband.streams import Latest, StreamBuilder

ROWS = list(range(Spool.total))
BAD = 9
GOOD = [row for row in ROWS if row != BAD]
PENDING = "topology.max.spout.pending"

Setting = namedtuple("Setting", "kind ack")
SETTINGS = [Setting("stateless", None), *[Setting(k, ack) for k in ("sink", "state") for ack in (None, "processed")]]
each_setting = pytest.mark.parametrize("setting", SETTINGS, ids=lambda setting: f"{setting.kind}-{setting.ack}")
each_kind = pytest.mark.parametrize("kind", LAST_STEPS)
each_style = pytest.mark.parametrize("style", STYLES)
some_spouts = pytest.mark.parametrize(
    ("spout", "style"), [(SeekingSpool, "plain"), (SeekingSpool, "blocking"), (ReliableSpool, "async")]
)


def acks_like_storm(setting):
    return setting.kind == "stateless" or setting.ack == "processed"


def drain(running):
    """As `wait_drained`, whose frequent statistics would cost more than these jobs."""
    for _ in range(30):
        running._cluster.advance(2)
        if (statistics := running.statistics()).drained:
            return statistics
    pytest.fail("it was not drained")


@pytest.fixture
def journal(tmp_path):
    return Journal(tmp_path)


@pytest.fixture
def cluster():
    with LocalCluster(virtual_clock=True, seed=1) as cluster:
        yield cluster


@pytest.fixture
def submit(cluster, journal):
    def submit(kind, ack, *, spout=Spool, work=None, **options):
        last = LAST_STEPS[kind](journal)
        return cluster.submit(chain(spout(journal), work or Work(journal), last, ack=ack, **options))

    return submit


@each_setting
@each_style
def test_ack_follows_processing_or_the_first_checkpoint(submit, journal, setting, style):
    drain(submit(*setting, style=style, rate=4))
    assert journal.rows("ack") == journal.rows("store") == ROWS
    assert (journal.early_acks() == []) == acks_like_storm(setting)


@each_setting
@each_style
def test_fail_and_retries(submit, journal, setting, style):
    drain(submit(*setting, style=style, work=Work(journal, bad=[BAD], max_retries=2)))
    assert (journal.rows("ack"), journal.rows("fail")) == ((GOOD, [BAD]) if acks_like_storm(setting) else (ROWS, []))
    tries, stored = (1, ROWS) if setting.kind == "stateless" else (3, GOOD)
    assert (journal.rows("execute").count(BAD), journal.rows("store")) == (tries, stored)


@each_setting
def test_rows_time_out_only_without_state(submit, journal, setting):
    config = {"topology.message.timeout.secs": 1}
    drain(submit(*setting, style="async", work=Work(journal, call_s=3), config=config))
    assert journal.rows("fail" if setting.kind == "stateless" else "ack") == ROWS


@each_setting
@each_style
def test_the_pending_limit_counts_unacked_rows(submit, journal, setting, style):
    drain(submit(*setting, style=style, config={PENDING: 3}))
    assert journal.rows("ack") == ROWS
    assert (journal.most_pending() <= 3) == acks_like_storm(setting)


class ByHand(Work, ManualBolt):
    def execute(self, tup):
        self.emit(tup.values, anchors=tup)
        self.ack(tup)


@each_style
def test_a_manual_bolt_works_in_a_stateless_topology(submit, journal, style):
    drain(submit("stateless", None, style=style, work=ByHand(journal)))
    assert journal.rows("ack") == journal.rows("store") == ROWS


@each_style
@pytest.mark.parametrize("kind", ["sink", "state"])
def test_only_a_plain_manual_bolt_works_with_a_sink_or_state(submit, journal, style, kind):
    if style == "plain":
        drain(submit(kind, "processed", style=style, work=ByHand(journal)))
        assert journal.rows("ack") == journal.rows("store") == ROWS
    else:
        with pytest.raises(InvalidTopology, match="use a StatefulBolt"):
            submit(kind, "processed", style=style, work=ByHand(journal))


class Ticking(Work):
    ticks = 0

    def tick(self):
        self.ticks += 1
        self.emit([-self.ticks])
        if self.ticks == 1:
            raise ValueError("a bad tick")


@each_kind
@each_style
def test_a_tick_that_raises_emits_only_without_state(submit, cluster, journal, kind, style):
    submit(kind, "processed", style=style, work=Ticking(journal), config={"topology.tick.tuple.freq.secs": 1})
    cluster.advance(4.5)
    assert -2 in journal.rows("store")
    assert (-1 in journal.rows("store")) == (kind == "stateless")
    assert journal.rows("ack") == ROWS


@pytest.mark.slow
@each_setting
@each_style
def test_prepare_runs_again_when_another_worker_dies(submit, cluster, journal, setting, style):
    running = submit(*setting, spout=ReliableSpool, style=style, rate=6, workers=3)
    cluster.advance(1.3)
    cluster.kill_worker("last")
    drain(running)
    assert len(journal.rows("prepare")) == (1 if setting.kind == "stateless" else 2)
    assert len(journal.rows("open")) == 1
    assert journal.rows("ack") == sorted(set(journal.rows("store"))) == ROWS


@each_setting
@each_style
def test_a_plain_spout_gets_fail_for_rows_that_a_crash_has_lost(submit, cluster, journal, setting, style):
    running = submit(*setting, style=style, rate=6, workers=3)
    cluster.advance(0.5)
    cluster.kill_worker("work")
    drain(running)
    assert ROWS[-1] in journal.rows("fail")
    assert sorted(journal.rows("ack") + journal.rows("fail")) == ROWS


# topology.spout.ack = "processed"


@pytest.mark.slow
@some_spouts
def test_restored_tuples_keep_their_rows(submit, cluster, journal, spout, style):
    work = Work(journal, bad=[BAD], max_retries=0)
    running = submit("state", "processed", spout=spout, style=style, work=work, rate=2, workers=3)
    for seconds in (0.5, 2.2, 1.6):
        cluster.advance(seconds)
        cluster.kill_worker("work")
    statistics = drain(running)
    assert (journal.rows("ack"), journal.rows("fail"), journal.early_acks()) == (GOOD, [BAD], [])
    assert sorted(running.state("last")["rows"]) == GOOD
    assert (statistics.pending, statistics.lost) == (0, 0)


@pytest.mark.slow
@pytest.mark.parametrize("delivery", ["exactly-once", "at-least-once"])
@pytest.mark.parametrize("is_killed", [False, True])
def test_acks_wait_for_a_slow_sink_and_its_dead_letter_fails(cluster, journal, delivery, is_killed):
    sink = Store(journal, bad=[BAD], call_s=3)
    config = {"topology.sink.delivery": delivery}
    running = cluster.submit(chain(ReliableSpool(journal), Work(journal), sink, workers=3, config=config))
    if is_killed:
        cluster.advance(2.5)
        cluster.kill_worker("last")
    drain(running)
    assert (journal.rows("ack"), journal.rows("fail"), journal.early_acks()) == (GOOD, [BAD], [])


class Upsert(Store):
    key = ("key",)

    def needs_replaced_rows(self):
        return False


class Multiply(Work):
    outputs = ("key", "row")

    def execute(self, tup):
        self.journal.add("execute", tup["row"])
        self.emit_many([["same", tup["row"]]] * 60)


def test_a_row_that_a_newer_one_replaces_waits_for_the_write(cluster, journal):
    drain(cluster.submit(chain(Spool(journal), Multiply(journal), Upsert(journal, call_s=3))))
    assert (journal.rows("ack"), journal.early_acks()) == (ROWS, [])


@some_spouts
def test_a_restarted_spout_repeats_unacked_rows(submit, cluster, journal, spout, style):
    running = submit("state", "processed", spout=spout, style=style, rate=4)
    cluster.advance(1.5)
    cluster.kill_worker("spool")
    drain(running)
    assert (sorted(set(journal.rows("ack"))), journal.early_acks()) == (ROWS, [])
    assert running.state("last")["rows"].count(ROWS[-1]) == 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "spout"), [("deploy", SeekingSpool), ("rescale", ReliableSpool), ("move", SeekingSpool)]
)
@pytest.mark.parametrize("wait_s", [None, 0], ids=["drained", "with a backlog"])
def test_no_ack_is_early_or_lost_in_a_handover(cluster, journal, spout, change, wait_s):
    topology = chain(spout(journal), Work(journal), Store(journal, call_s=0.5), rate=4, workers=3)
    running = cluster.submit(topology)
    cluster.advance(1.2)
    if change == "deploy":
        running = cluster.submit(topology, replace=True, wait_s=wait_s)
    else:
        running.rebalance(workers=2, parallelism={"work": 2} if change == "rescale" else None, wait_s=wait_s)
    drain(running)
    assert (sorted(set(journal.rows("ack"))), journal.early_acks()) == (ROWS, [])
    if wait_s is None:
        assert journal.rows("ack") == journal.rows("store") == ROWS


class SlowAck(SeekingSpool):
    async def ack(self, message_id):
        await asyncio.sleep(3)
        super().ack(message_id)


@pytest.mark.slow
@pytest.mark.parametrize(("victim", "emits"), [("spool", 2), ("work", 1)])
def test_the_position_passes_a_row_once_its_ack_has_returned(submit, cluster, journal, victim, emits):
    submit("state", "processed", spout=SlowAck, workers=3)
    cluster.advance(3.5)
    assert journal.rows("ack") == []
    cluster.kill_worker(victim)
    cluster.advance(10)
    assert journal.rows("ack") == ROWS
    cluster.kill_worker("spool")
    cluster.advance(4)
    assert journal.rows("emit") == sorted(ROWS * emits)


class SetAside(Work):
    def execute(self, tup):
        if tup["row"] == BAD:
            self.context.dead_letter(tup.values, "a bad row")


class Oversize(Work):
    def execute(self, tup):
        self.emit([bytes(5000) if tup["row"] == BAD else tup["row"]])


@pytest.mark.parametrize("bolt", [SetAside, Oversize])
@each_style
def test_other_dead_letters_fail_their_row_too(submit, journal, bolt, style):
    config = {"topology.max.value.bytes": 2048}
    drain(submit("state", "processed", style=style, work=bolt(journal), workers=3, config=config))
    assert (journal.rows("ack"), journal.rows("fail")) == (GOOD, [BAD])


class SetAsideInBatch(Bolt):
    outputs = ("row",)

    def prepare(self, context):
        self.context = context

    def execute_batch(self, tups):
        if BAD in [tup["row"] for tup in tups]:
            self.context.dead_letter([BAD], "a bad row")


@pytest.mark.parametrize("style", ["plain", "blocking"])
def test_a_dead_letter_from_a_batch_fails_all_its_rows(submit, journal, style):
    config = {"topology.batch.size": 4, "topology.batch.timeout.ms": 500}
    drain(submit("sink", "processed", style=style, work=SetAsideInBatch(), config=config))
    assert journal.rows("fail") == [8, 9, 10, 11]


class Burst(Spool):
    """Emits all rows in one call, and never finishes."""

    def next_tuple(self):
        while self.rows:
            super().next_tuple()


def test_a_refused_total_fails_only_its_own_row(cluster, journal):
    builder = TopologyBuilder("totals", {"topology.spout.ack": "processed"})
    builder.set_spout("spool", Burst(journal))
    builder.set_bolt("count", Count()).fields_grouping("spool", ["row"])
    builder.set_bolt("store", Store(journal, bad=[BAD], key=("row",))).global_grouping("count")
    cluster.submit(builder.create_topology())
    cluster.advance(6)
    assert (journal.rows("ack"), journal.rows("fail")) == (GOOD, [BAD])


def test_a_stream_sets_it_for_one_source(cluster, journal):
    def check(tup):
        if tup["row"] == BAD:
            raise ValueError("a bad row")
        return tup["row"]

    builder = StreamBuilder("stream", {"topology.state.memory.mb": 1})
    rows = builder.source(Burst(journal), config={"topology.spout.ack": "processed"})
    rows.map(check, max_retries=0).key_by(int).count().write(Store(journal), fields=["row", "count"])
    cluster.submit(builder.create_topology())
    cluster.advance(4)
    assert (journal.rows("store"), journal.rows("ack"), journal.rows("fail")) == (GOOD, GOOD, [BAD])


class Hourly(WindowedBolt):
    window = Tumbling(3600)
    lateness_s = 0

    def execute_window(self, window):
        raise AssertionError("it is still open")


def test_rows_in_an_open_window_count_as_processed(cluster, journal):
    running = cluster.submit(chain(Burst(journal), Work(journal), Hourly()))
    cluster.advance(3)
    assert (journal.rows("ack"), running.errors()) == (ROWS, ())


def test_a_stuck_sink_delays_only_its_own_rows(cluster, journal):
    builder = TopologyBuilder("two", {"topology.spout.ack": "processed"})
    builder.set_spout("spool", Spool(journal))
    builder.set_bolt("store", Store(journal)).global_grouping("spool")
    builder.set_spout("other", IterableSpout([100], outputs=["row"]))
    builder.set_bolt("stuck", Store(journal, call_s=100)).global_grouping("other")
    cluster.submit(builder.create_topology())
    cluster.advance(4)
    assert journal.rows("ack") == ROWS


@pytest.mark.slow
def test_a_spout_at_its_limit_does_not_wait_for_the_checkpoint_interval(submit, cluster, journal):
    submit("sink", "processed", config={PENDING: 1})
    cluster.advance(6)
    assert journal.rows("ack") == ROWS


def test_submit_does_not_promise_exactly_once_across_restarts(journal):
    topology = chain(SeekingSpool(journal), Work(journal), Keep(journal))
    assert "at least once: a restart or deploy repeats" in guarantee_of(topology, topology.plan.components["spool"])


# The warning


class SparseWithoutAck(streamparse.ReliableSpout):
    pass


class SparseWithAck(streamparse.Spout):
    def ack(self, tup_id):
        pass


def ack_warnings(topology):
    return [warning for warning in topology.warnings if "topology.spout.ack" in warning]


@each_kind
def test_a_spout_with_ack_is_warned_until_it_chooses(journal, kind):
    def build(ack):
        return chain(Spool(journal), Work(journal), LAST_STEPS[kind](journal), ack=ack)

    assert len(ack_warnings(build(None))) == (kind != "stateless")
    for choice in ("saved", "processed"):
        assert ack_warnings(build(choice)) == []
        assert ack_warnings(build(None).with_config({"topology.spout.ack": choice})) == []


@pytest.mark.parametrize(
    ("make_spout", "count"),
    [
        (lambda: ShellSpout(["node", "spout.js"], ["row"]), 1),
        (lambda: StreamparseSpout(f"{__name__}:SparseWithAck", ["row"], inline=True), 1),
        (lambda: StreamparseSpout(f"{__name__}:SparseWithoutAck", ["row"], inline=True), 0),
        (lambda: IterableSpout([1], outputs=["row"]), 0),
    ],
)
def test_only_an_ack_of_the_user_is_warned_about(journal, make_spout, count):
    assert len(ack_warnings(chain(make_spout(), Work(journal), Store(journal), ack=None))) == count


def early_ack_warnings(topology):
    return [warning for warning in topology.warnings if "early-ack" in warning]


class Sorted(Keep):
    in_order = True
    lateness_s = 5


def test_an_ack_before_an_in_order_bolt_is_warned_about(journal):
    def find_warnings(last, ack="processed", **attributes):
        return early_ack_warnings(chain(Spool(journal, **attributes), Work(journal), last, ack=ack))

    [warning] = find_warnings(Sorted(journal))
    assert "'last' buffers for in_order" in warning
    assert find_warnings(Sorted(journal), ignore_warnings=["early-ack"]) == []
    assert find_warnings(Sorted(journal), ack="saved") == find_warnings(Keep(journal)) == find_warnings(Hourly()) == []


def test_an_early_ack_of_a_shell_or_streamparse_spout_is_warned_about(journal):
    names = ("SparseWithAck", "SparseWithoutAck")
    spouts = [StreamparseSpout(f"{__name__}:{name}", ["row"], inline=True) for name in names]
    spouts += [ShellSpout(["node", "spout.js"], ["row"]), IterableSpout([1], outputs=["row"])]
    topologies = [chain(spout, Work(journal), Sorted(journal), ack="processed") for spout in spouts]
    assert [len(early_ack_warnings(topology)) for topology in topologies] == [1, 0, 1, 0]


def test_an_ack_before_a_side_input_arrives_is_warned_about(journal):
    builder = StreamBuilder("scores", {"topology.spout.ack": "processed"})
    model = Latest(builder.source(Spool(journal), name="models"))
    builder.source(Spool(journal), name="images").map(lambda image, model: 1, side=model).print()
    [warning] = early_ack_warnings(builder.create_topology())
    assert warning.startswith("spout 'images'")
    assert "its side input" in warning


def test_a_choice_without_effect_is_pointed_out(journal):
    config = {"topology.spout.ack": "processed"}
    builder = TopologyBuilder("misplaced")
    builder.set_spout("rows", IterableSpout([1], outputs=["row"]), config=config)
    builder.set_bolt("store", Store(journal), config=config).global_grouping("rows")
    assert ["has no effect" in warning for warning in ack_warnings(builder.create_topology())] == [True, True]
