"""The warnings about late replays, duplicates and earlier dead letters appear where they apply, and only there."""

import pytest

from rainband import Bolt, Days, LocalCluster, ReliableSpout, Sink, Sliding, State, TopologyBuilder, WindowedBolt
from rainband.cli.commands.dead_letters import list_letters, replay_letters
from rainband.streams import StreamBuilder

pytestmark = pytest.mark.slow

HOUR, DAY = 3600, 86_400
ORDERS = []
WRITTEN = []


class Orders(ReliableSpout):
    outputs = ("at", "price")
    event_time = "at"
    index = 0

    def next_tuple(self):
        if self.index < len(ORDERS):
            self.emit(ORDERS[self.index], message_id=self.index)
            self.index += 1

    def position(self):
        return self.index

    def seek(self, position):
        self.index = position


class Parse(Bolt):
    outputs = ("cents",)
    max_retries = 0

    def __init__(self, is_fixed):
        self.is_fixed = is_fixed

    def execute(self, order):
        self.emit([int(order["price"].strip("$") if self.is_fixed else order["price"])])


class Daily(WindowedBolt):
    outputs = ("start", "cents")
    lateness_s = 0
    cents = State(0)

    def __init__(self, window):
        self.window = window

    def execute(self, sale):
        self.cents += sale["cents"]

    def execute_window(self, window):
        self.emit([window.start, self.cents])


class Ledger(Sink):
    allows_at_least_once = True

    def write(self, tups, batch):
        WRITTEN.extend(tup.values for tup in tups)


class Ignore(Bolt):
    def execute(self, tup):
        pass


def sales(is_fixed=False, window=None, config=None, has_subscriber=False):
    builder = TopologyBuilder("sales", config=config or {})
    builder.set_spout("orders", Orders())
    builder.set_bolt("parse", Parse(is_fixed)).shuffle_grouping("orders")
    builder.set_bolt("daily", Daily(window or Days("UTC"))).global_grouping("parse")
    builder.set_bolt("out", Ledger()).global_grouping("daily")
    if has_subscriber:
        builder.set_bolt("ignore", Ignore()).shuffle_grouping("parse", stream="dead_letters")
    return builder.create_topology()


class Shop:
    def __init__(self, cluster):
        self.cluster = cluster

    def deploy(self, topology=None, **options):
        self.running = self.cluster.submit(topology or sales(**options), replace=True)
        self.cluster.advance(3)

    def sell(self, at, price="1"):
        ORDERS.append([at, price])
        self.cluster.advance(3)

    def roll_back(self, to=None):
        self.running.rollback(to, with_state=True)
        self.cluster.advance(3)

    def findings(self):
        return [finding.kind for finding in self.running.statistics().health.findings]

    def list_and_replay(self, capsys):
        list_letters(self.running, late=False, component=None, limit=None, newest=False, as_json=False)
        assert replay_letters(self.running, None, yes=True, as_json=False, out_of_order=False) == 0
        self.cluster.advance(3)
        return "".join(capsys.readouterr())


@pytest.fixture
def shop():
    ORDERS[:] = [[HOUR, "1"], [DAY + HOUR, "1"]]
    WRITTEN.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        yield Shop(cluster)


@pytest.mark.parametrize(
    ("window", "bad_at", "newest_at", "is_late"),
    [
        (Days("UTC"), DAY + 2 * HOUR, DAY + 3 * HOUR, False),
        (Days("UTC"), DAY, DAY + 3 * HOUR, False),
        (Days("UTC"), DAY - 1, DAY + 3 * HOUR, True),
        (Days("UTC"), DAY + 2 * HOUR, 2 * DAY, True),
        (Sliding(DAY, every_s=HOUR), DAY + 2 * HOUR, DAY + 2.5 * HOUR, False),
        (Sliding(DAY, every_s=HOUR), DAY + 2 * HOUR, DAY + 3 * HOUR, True),
    ],
)
def test_a_replay_warns_only_if_a_window_of_a_letter_has_closed(shop, capsys, window, bad_at, newest_at, is_late):
    shop.deploy(window=window)
    shop.sell(bad_at, "$5")
    shop.sell(newest_at)
    shop.deploy(window=window, is_fixed=True)
    printed = shop.list_and_replay(capsys)
    assert bool(shop.running.statistics().late) is is_late
    assert ("will be late for 'daily'" in printed) is is_late
    assert ("--drop-state" in printed) is is_late


def test_one_late_letter_among_others_is_enough_for_the_warning(shop, capsys):
    shop.deploy()
    for at in DAY + 2 * HOUR, DAY - 1, DAY + 3 * HOUR:
        shop.sell(at, "$5")
    shop.deploy(is_fixed=True)
    assert "will be late for 'daily'" in shop.list_and_replay(capsys)


@pytest.mark.parametrize(("newest_at", "is_late"), [(DAY + 3 * HOUR, False), (2 * DAY, True)])
def test_the_window_of_a_stream_is_judged_likewise(shop, newest_at, is_late):
    builder = StreamBuilder("sales")
    cents = builder.source(Orders()).map(lambda order: int(order["price"]), name="parse", max_retries=0)
    cents.window(Days("UTC"), lateness_s=0).sum(name="daily").write(Ledger(), name="out")
    shop.deploy(builder.create_topology())
    shop.sell(DAY + 2 * HOUR, "$5")
    shop.sell(newest_at)
    now = shop.running.statistics()
    assert now.dead_letters == 1
    assert any(component.replays_late_for for component in now.components.values()) is is_late
    assert (now.window_repair is not None) is is_late


def test_the_letters_before_a_deploy_are_reported_while_they_are_stored(shop):
    shop.deploy()
    shop.sell(DAY + 2 * HOUR, "$5")
    shop.deploy(is_fixed=True)
    assert shop.findings() == ["dead_letters"]
    shop.running.replay_dead_letters()
    shop.cluster.advance(2)
    assert shop.findings() == []


def test_those_that_went_to_a_bolt_are_reported_although_none_is_stored(shop):
    shop.deploy(has_subscriber=True)
    shop.sell(DAY + 2 * HOUR, "$5")
    shop.deploy(is_fixed=True, has_subscriber=True)
    assert shop.findings() == ["dead_letters"]


@pytest.mark.parametrize("event", ["nothing", "crash", "deploy", "kill"])
@pytest.mark.parametrize(("at", "has_written"), [(DAY + 2 * HOUR, False), (2 * DAY, True)])
def test_a_rollback_reports_duplicates_only_if_the_sink_has_written_since(shop, at, has_written, event):
    shop.deploy()
    shop.deploy(is_fixed=True)
    shop.sell(at)
    if event == "crash":
        shop.cluster.kill_worker("out")
        shop.cluster.advance(10)
    elif event == "deploy":
        shop.deploy()
    elif event == "kill":
        shop.running.kill()
    shop.roll_back(to=1)
    assert (len(WRITTEN) > len(set(WRITTEN))) is has_written
    assert ("suspect_table" in shop.findings()) is has_written
    assert bool(shop.running.table_notes()) is has_written


def test_a_write_that_an_earlier_rollback_has_undone_still_counts(shop):
    shop.deploy()
    shop.deploy(is_fixed=True)
    shop.sell(2 * DAY)
    ORDERS.pop()
    shop.roll_back(to=1)
    shop.running.activate(accept_tables=True)
    shop.roll_back(to=1)
    assert shop.findings() == ["suspect_table"]


def test_a_sink_that_writes_ahead_of_checkpoints_is_always_reported(shop):
    config = {"topology.sink.delivery": "at-least-once"}
    shop.deploy(config=config)
    shop.deploy(config=config, is_fixed=True)
    shop.roll_back()
    assert shop.findings() == ["suspect_table"]
