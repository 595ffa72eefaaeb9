"""`--verify` compares each component's share of dead letters with that of the previous version."""

import pytest

from rainband import Bolt, LocalCluster, ReliableSpout, State, StatefulBolt, TopologyBuilder
from rainband.cli.submitting.deploy_checks import report_passed
from rainband.client.deploys.verification import find_letter_growth
from rainband.records.statistics import ComponentStatistics, Statistics
from rainband.sql import Query


class Numbers(ReliableSpout):
    outputs = ("n",)
    max_retries = 1
    n = 0

    def __init__(self, last):
        self.last = last

    def next_tuple(self):
        if self.n < self.last:
            self.n += 1
            self.emit([self.n], message_id=self.n)

    def position(self):
        return self.n

    def seek(self, position):
        self.n = position


class Parse(Bolt):
    outputs = ("n",)
    max_retries = 1
    waits_for_outages = False

    def __init__(self, bad):
        self.bad = bad

    def execute(self, tup):
        if tup["n"] in self.bad:
            raise ValueError("not a price")
        self.emit(tup.values)


class Total(Parse, StatefulBolt):
    total = State(0)


def job(last, bad=(), bad_below=(), has_state=True):
    builder = TopologyBuilder("prices")
    builder.set_spout("numbers", Numbers(last))
    builder.set_bolt("parse", Parse(bad)).shuffle_grouping("numbers")
    builder.set_bolt("total", (Total if has_state else Parse)(bad_below)).global_grouping("parse")
    return builder.create_topology()


@pytest.fixture
def cluster(background):
    with LocalCluster(virtual_clock=True) as cluster:
        yield cluster


def deploy(cluster, topology, replays=0, seconds=4):
    running = cluster.submit(topology, replace=True)
    cluster.advance(seconds)
    for _ in range(replays):
        running.replay_dead_letters()
        cluster.advance(seconds)
    return running


@pytest.mark.slow
@pytest.mark.parametrize(("has_state", "component"), [(True, "parse"), (False, "numbers")])
def test_an_old_dead_letter_and_its_replays_do_not_hide_a_bad_deploy(cluster, has_state, component):
    before = deploy(cluster, job(100, bad=[7], has_state=has_state), replays=2).statistics()
    running = deploy(cluster, job(150, bad=range(105, 151, 5), has_state=has_state))
    lines = []
    fields = report_passed(running, [], 4, lines.append, before)
    assert (fields["verified"], fields["blamed_rows"]) == (False, 0)
    assert fields["dead_letter_growth"] == {component: {"rows": 10, "share": 0.2, "share_before": 0.01}}
    assert lines[0].startswith(f"not verified: `{component}` has dead-lettered 10 rows, 20.0% of its input")


@pytest.mark.slow
@pytest.mark.parametrize("where", ["bad", "bad_below"])
def test_replays_that_fail_do_not_count_against_a_deploy(cluster, where):
    bad = range(1, 201, 20)
    before = deploy(cluster, job(200, bad=bad)).statistics()
    running = deploy(cluster, job(205, **{where: bad}), replays=1)
    assert running.statistics().dead_letters == 20
    assert report_passed(running, [], 4, print, before)["dead_letter_growth"] == {}


@pytest.mark.slow
def test_the_share_of_a_query_counts_rows_and_not_batches(cluster):
    script = """
    CREATE TABLE orders WITH (connector = 'generated', example = 'orders', rate = 30);
    SELECT CAST(CASE WHEN cents % {every} = 0 THEN region ELSE '1' END AS INT) AS amount FROM orders
    """
    before = deploy(cluster, Query(script.format(every=4)).topology()).statistics()
    running = deploy(cluster, Query(script.format(every=4)).topology(), replays=1, seconds=2)
    assert report_passed(running, [], 4, print, before)["verified"]
    [query] = [component for component in running.statistics().components.values() if component.dead_letters]
    assert 0.1 < query.new_dead_letters / query.acked < 0.3


def counted(name, rows, letters):
    component = ComponentStatistics(name, kind="bolt", acked=rows - letters, failed=letters, new_dead_letters=letters)
    return Statistics("prices", components={name: component})


@pytest.mark.parametrize(
    ("before", "now", "has_grown"),
    [
        (("parse", 1000, 0), (1000, 10), True),
        (("parse", 1000, 0), (1001, 10), False),
        (("parse", 1000, 0), (10, 9), False),
        (("parse", 1000, 30), (100, 30), True),
        (("parse", 1000, 30), (100, 29), False),
        (("parse", 0, 0), (100, 100), False),
        (("old name", 1000, 30), (100, 29), False),
        (("old name", 1000, 30), (100, 30), True),
        (("total", 1000, 30), (100, 10), True),
    ],
)
def test_a_share_must_grow_tenfold_with_ten_rows(before, now, has_grown):
    growth = find_letter_growth(counted(*before), counted("parse", *now), job(0).plan, {})
    assert list(growth) == ["parse"] * has_grown
