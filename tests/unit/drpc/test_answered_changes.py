"""An answered change is never undone unasked, and whatever would drop one says so."""

from contextlib import suppress

import pytest

from rainband import LocalCluster, NotReached, State, StatefulBolt, TopologyBuilder, TopologyFailed, drive_topology
from rainband.client.deploys.previews import review_rollback, review_submit
from rainband.client.deploys.review import review_deploy
from rainband.client.savepoints import Adjustments
from rainband.drpc import serve
from rainband.records.requests import Kill
from rainband.sources import IterableSpout, KafkaSpout

LOSES_ALL = "seats loses all changes that calls have made, although they were answered"


class Seats(StatefulBolt):
    sold = State(0)

    def execute(self, row):
        pass

    @serve(once="id")
    def buy(self, request):
        self.sold += 1
        return self.sold


class Closed(StatefulBolt):
    sold = State(0)

    def execute(self, row):
        pass


def build(bolt=Seats, spout=None):
    builder = TopologyBuilder("shop")
    builder.set_spout("shows", spout or IterableSpout([("show",)], outputs=["show"]))
    builder.set_bolt("seats", bolt()).fields_grouping("shows", ["show"])
    return builder.create_topology()


def drive(**options):
    return drive_topology(build(spout=KafkaSpout("shows", servers="127.0.0.1:1", outputs=["show"])), **options)


def buy(job, buyer):
    return job.call("buy", {"show": "show", "id": buyer})


@pytest.mark.slow
@pytest.mark.parametrize("is_repaired", [True, False])
def test_a_damaged_checkpoint_waits_for_a_repair_or_for_consent(is_repaired, caplog):
    with drive(raise_errors=False) as job:
        assert [buy(job, "ann"), buy(job, "ben")] == [1, 2]
        (submitted,) = job._engine.submitted_topologies.values()
        files = submitted.state_files.files
        newest = max(files, key=lambda name: int(name.rpartition("-")[2]))
        whole, files[newest] = files[newest], files[newest][:-9]
        for restart in job.kill_worker, job.activate:  # a plain activate is no consent
            with suppress(NotReached, TopologyFailed):
                restart()
                job.advance(90)
            assert "--accept-gaps" in job.statistics().failure
        if is_repaired:
            files[newest] = whole
        job.activate(accept_gaps=not is_repaired)
        job.advance(90)  # the worker's back-off
        assert (buy(job, "cy") == 3) == is_repaired
    assert ("seats loses any changes that calls have made since" in caplog.text) != is_repaired


@pytest.mark.parametrize(
    ("dropped", "successor", "expected"),
    [
        ("*", Seats, LOSES_ALL),
        ("seats", Seats, LOSES_ALL),
        ("seats", Closed, LOSES_ALL),
        ("seats.sold", Seats, "seats loses all changes that calls have made to sold"),
        ("seats._answers_of_buy", Seats, "a caller that repeats one makes its change twice"),
        ("seats._answers_of_buy", Closed, None),
        ("shows", Seats, None),
    ],
)
def test_a_review_says_what_dropping_state_does_to_calls(dropped, successor, expected):
    warnings = review_deploy(build().plan, build(successor).plan, None, Adjustments([dropped])).warnings
    assert [expected in warning for warning in warnings] == [True] * (expected is not None)


@pytest.mark.slow
def test_each_way_to_drop_the_state_warns_once(caplog):
    def count_warnings():
        count = caplog.text.count(LOSES_ALL)
        caplog.clear()
        return count

    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build())
        running.wait_drained(60)
        cluster.submit(build(), replace=True)
        assert count_warnings() == 0
        review, _ = review_rollback(cluster, "shop", 1, Adjustments(["*"]), with_state=False, is_dry_run=True)
        assert [LOSES_ALL in warning for warning in review.warnings] == [True]
        running.rollback(1, drop_state=["*"])
        assert count_warnings() == 1
        running.kill()
        assert count_warnings() == 0
        cluster.submit(build(), replace=True, drop_state=["seats"])
        assert count_warnings() == 1
        running.kill(drop_state=True)
        assert count_warnings() == 1
        cluster.submit(build()).wait_drained(60)
        running.kill()
        assert LOSES_ALL in cluster.call(Kill("shop", drops_state=True)).note


@pytest.mark.slow
def test_a_submit_warns_if_it_leaves_the_changes_of_a_killed_topology_behind(caplog, tmp_path):
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build())
        running.wait_drained(60)
        running.kill(savepoint=tmp_path / "first")
        review, _ = review_submit(cluster, build(), False, None, Adjustments())
        assert [LOSES_ALL in warning for warning in review.warnings] == [True]
        cluster.submit(build(), start_from=tmp_path / "first").wait_drained(60)
        running.kill(savepoint=tmp_path / "second")
        assert "loses" not in caplog.text
        cluster.submit(build(), start_from=tmp_path / "first")
    assert caplog.text.count("seats loses any changes that calls have made since the savepoint") == 1


@pytest.mark.slow
def test_state_can_be_set_and_keeps_its_answers():
    with drive() as job:
        assert buy(job, "ann") == 1
        job.set_state("seats", "show", values={"sold": 50})
        assert [buy(job, "ann"), buy(job, "ben")] == [1, 51]
