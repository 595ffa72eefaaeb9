"""What `--verify`, `submit` and health report after a deploy, and whether their advice works."""

import asyncio
import re

import pytest

from rainband import Bolt, Last, LocalCluster, ReliableSpout, Sink, State, TopologyBuilder, Tumbling, WindowedBolt
from rainband.cli.submitting.deploy_checks import point_to_rollback, report_passed, roll_back
from rainband.cli.submitting.guarantees import report_guarantee
from rainband.client.deploys.verification import watch
from rainband.runtime.health import new_errors
from rainband.streams import StreamBuilder

pytestmark = pytest.mark.slow

DOWN = set()
TOTALS = {}
COMMAND = re.compile(r"\((rainband [^)]+)\)")


def call(service):
    if service in DOWN:
        raise ConnectionRefusedError("the server is down")


class Feed(ReliableSpout):
    """One row a second, for two shops in turn."""

    outputs = ("shop", "at")
    event_time = "at"
    max_retries = 0
    at = 0

    async def next_tuple(self):
        await asyncio.sleep(1)
        call("next_tuple")
        self.emit([self.at % 2, self.at], message_id=self.at)
        self.at += 1


class Log(Feed):
    def position(self):
        return self.at

    def seek(self, position):
        self.at = position


class Count(WindowedBolt):
    outputs = ("sales",)
    lateness_s = 0
    max_retries = 1

    def __init__(self, bad_shops, window):
        self.bad_shops = bad_shops
        self.window = window or Tumbling(4)

    def execute_window(self, window):
        call("execute_window")
        self.emit([window.typo if self.key[0] in self.bad_shops else len(window.tuples)])


class Total(WindowedBolt):
    outputs = ("start", "sales")
    window = Tumbling(8)
    lateness_s = 0
    sales = State(0)

    def execute(self, tup):
        self.sales += tup["sales"]

    def execute_window(self, window):
        self.emit([window.start, self.sales])


class Table(Sink):
    key = ("start",)

    def write(self, tups, batch):
        TOTALS.update({tup["start"]: tup["sales"] for tup in tups})


def classes(bad_shops=(), spout=Log, window=None, has_total=True):
    builder = TopologyBuilder("job")
    builder.set_spout("sales", spout())
    builder.set_bolt("count", Count(bad_shops, window), 2).fields_grouping("sales", ["shop"])
    if has_total:
        builder.set_bolt("total", Total()).global_grouping("count")
        builder.set_bolt("table", Table()).global_grouping("total")
    return builder.create_topology()


def counted(bad_shops=()):
    return classes(bad_shops, window=Last(3, every=3))


def stream(bad_shops=()):
    builder = StreamBuilder("job")
    counts = builder.source(Log(), name="sales").key_by("shop").window(Tumbling(4), lateness_s=0).count(name="count")
    counts.map(lambda result: result.typo if result.key in bad_shops else result).to("archive", Archive())
    return builder.create_topology()


class Notify(Bolt):
    def __init__(self, fault):
        self.fault = fault

    def prepare(self, context):
        if self.fault == "crash":
            raise FileNotFoundError("model.bin")

    def execute(self, tup):
        call("execute")
        if self.fault == "bug":
            raise KeyError("typo")

    def tick(self):
        call("tick")


class Archive(Sink):
    def write(self, tups, batch):
        call("write")


def notifier(fault="", has_state=True):
    builder = TopologyBuilder("job")
    builder.set_spout("sales", Log())
    builder.set_bolt("notify", Notify(fault), config={"topology.tick.tuple.freq.secs": 5}).shuffle_grouping("sales")
    if has_state:
        builder.set_bolt("archive", Archive()).shuffle_grouping("sales")
    return builder.create_topology()


@pytest.fixture
def cluster(background):
    DOWN.clear()
    TOTALS.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        yield cluster
        DOWN.clear()


def deploy(cluster, *topologies, seconds=3):
    for topology in topologies:
        running = cluster.submit(topology, replace=True)
        cluster.advance(seconds)
    return running


def health(running):
    return " ".join(f"{finding.text} {finding.cure}" for finding in running.statistics().health.findings)


def verify(running, seconds):
    failure, blamed = watch(running, seconds)
    assert not failure
    lines = []
    return report_passed(running, blamed, seconds, lines.append), "\n".join(lines)


@pytest.mark.parametrize("build", [classes, counted, stream])
@pytest.mark.parametrize("bad_shops", [(0,), (0, 1)])
def test_a_deploy_is_not_verified_if_all_closed_windows_have_failed(cluster, build, bad_shops):
    fields, text = verify(deploy(cluster, build(), build(bad_shops)), 9)
    all_fail = len(bad_shops) == 2
    assert fields["verified"] is not all_fail
    assert list(fields["failed_windows"]) == ["count"] * all_fail
    assert ("Every closed window of `count` has failed" in text) is all_fail
    assert ("bad input" in text) is not all_fail
    assert len(COMMAND.findall(text)) == 1


@pytest.mark.parametrize("build", [classes, stream])
def test_verify_says_that_no_window_has_closed(cluster, build):
    fields, text = verify(deploy(cluster, build(), seconds=0), 3)
    assert fields["verified"]
    assert "no window has closed yet in count" in text


def test_long_windows_are_blamed_when_they_close_and_are_not_forgotten(cluster, monkeypatch):
    monkeypatch.setattr(new_errors, "BLAME_S", 10)
    running = deploy(cluster, classes(window=Tumbling(90)), classes((0, 1), window=Tumbling(90)))
    cluster.advance(165)
    (finding,) = running.statistics().health.findings
    assert (finding.kind, finding.verdict, finding.rollback_to) == ("windows_fail", "degraded", 1)


def test_all_commands_name_the_step_that_restores_a_second_window(cluster):
    running = deploy(cluster, classes(), classes((0, 1)), seconds=10)
    advice = [health(running)]
    point_to_rollback(running, advice.append)
    error, fields = roll_back(running, "it fails", classes().plan, {}, has_dropped=False)
    assert (fields["rollback_to"], fields["with_state"]) == (1, False)
    cluster.advance(10)
    advice += [error.fix, health(running)]
    assert list(map(COMMAND.findall, advice)) == [["rainband rollback job --with-state --to 1"]] * 4
    assert 8 not in TOTALS
    running.rollback(1, with_state=True)
    cluster.advance(28)
    assert TOTALS == {0: 8, 8: 8, 16: 8, 24: 8}


def test_the_step_is_the_same_before_and_after_the_retries(cluster):
    running = deploy(cluster, stream())
    cluster.submit(stream((0, 1)), replace=True)
    assert not running.wait_until(lambda now: now.components["count"].errors, 10).dead_letters
    advice = []
    point_to_rollback(running, advice.append)
    cluster.advance(8)
    advice.append(running.statistics().health.findings[0].cure)  # summaries show only the first
    assert list(map(COMMAND.findall, advice)) == [["rainband rollback job --with-state --to 1"]] * 2


def test_a_fix_that_crashes_does_not_hide_the_repair(cluster, monkeypatch):
    deploy(cluster, classes(), classes((0, 1)), seconds=6)
    monkeypatch.setattr(Count, "prepare", lambda self, context: context.typo)
    assert "--with-state --to 1" in health(deploy(cluster, classes(), seconds=8))


@pytest.mark.parametrize(("has_total", "text"), [(True, "stay incomplete in `total`."), (False, "restores their")])
def test_the_advice_names_what_stays_missing_if_the_spout_cannot_rewind(cluster, has_total, text):
    good = classes(spout=Feed, has_total=has_total)
    running = deploy(cluster, good, classes((0, 1), spout=Feed, has_total=has_total))
    cluster.advance(8)
    assert text in health(running)
    assert text in roll_back(running, "it fails", good.plan, {}, has_dropped=False)[0].fix


@pytest.mark.parametrize(
    ("callback", "has_state"),
    [("execute", True), ("execute", False), ("write", True), ("next_tuple", False), ("tick", False)],
)
def test_a_later_outage_is_not_blamed_on_the_deploy(cluster, callback, has_state):
    running = deploy(cluster, notifier(has_state=has_state), notifier(has_state=has_state))
    cluster.advance(62)
    DOWN.add(callback)
    cluster.advance(25)
    assert {error.is_new for error in running.errors()} == {False}
    text = health(running)
    assert "rollback" not in text
    assert callback == "tick" or re.search(r"began [67]\d s after the last deploy", text)
    assert ("Rows are safe" in text) is (callback == "write"), "a trickle has dead letters before its outage"
    cluster.kill_worker("notify")
    cluster.advance(15)
    assert {error.is_new for error in running.errors() if error.code == "service"} == {False}


@pytest.mark.parametrize(("size_s", "works_s"), [(70, 0), (4, 50)], ids=["never succeeded", "within a minute"])
def test_other_errors_of_a_service_are_blamed(cluster, size_s, works_s):
    running = deploy(cluster, classes(window=Tumbling(size_s)), classes(window=Tumbling(size_s)))
    cluster.advance(works_s)
    DOWN.add("execute_window")
    cluster.advance(size_s + 2)
    assert "began with the last deploy" in health(running)


def test_an_error_that_continues_stays_recent(cluster):
    running = deploy(cluster, notifier())
    DOWN.add("write")
    cluster.advance(70)
    errors = [error for error in running.errors() if error.count]
    assert errors[-1].at - (errors[0].first_at or errors[0].at) > 55


@pytest.mark.parametrize("fault", ["bug", "crash"])
@pytest.mark.parametrize(("first", "commands"), [("", ["rainband rollback job --to 1"]), ("crash", [])])
def test_no_rollback_is_offered_to_a_version_that_only_crashed(cluster, first, commands, fault):
    running = deploy(cluster, notifier(first), notifier("crash"), notifier(fault), seconds=8)
    advice = [health(running)]
    point_to_rollback(running, advice.append)
    advice.append(roll_back(running, "it fails", notifier().plan, {}, has_dropped=False)[0].fix)
    assert list(map(COMMAND.findall, advice)) == [commands] * (3 if fault == "bug" else 2)  # the crash is not new


def test_a_crash_loop_quotes_its_exception(cluster):
    assert "'notify' raised FileNotFoundError: model.bin" in health(deploy(cluster, notifier("crash"), seconds=8))


def test_a_crash_loop_quotes_no_unrelated_error(cluster):
    running = deploy(cluster, notifier(), notifier("bug"))
    for _ in range(3):
        cluster.kill_worker("notify")
        cluster.advance(6)
    (finding,) = [finding for finding in running.statistics().health.findings if finding.kind == "crash_loop"]
    assert "KeyError" not in finding.text + finding.cure


def test_exactly_once_excepts_the_attributes_of_plain_bolts():
    for topology, count in (notifier(), 1), (notifier(has_state=False), 0), (classes(), 0), (stream(), 0):
        lines = []
        report_guarantee(topology, None, lines.append)
        assert sum("ordinary attributes are not saved" in line for line in lines) == count
