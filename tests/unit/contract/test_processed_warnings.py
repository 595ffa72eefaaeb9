"""What users are told about the rows that `topology.spout.ack = "processed"` repeats or fails."""

from dataclasses import dataclass

import pytest
from msgspec.structs import replace

from kit.spool import Journal, SeekingSpool, Spool, Store, Work, chain
from rainband import LocalCluster, Tumbling
from rainband.cli.submitting.guarantees import report_guarantee
from rainband.cli.text.output import DeployOutput
from rainband.client.deploys.previews import review_submit
from rainband.client.deploys.unacked_rows import describe_repeats
from rainband.client.savepoints import UNCHANGED
from rainband.records.checkpoints import Checkpoint, CheckpointPart
from rainband.records.statistics import Statistics, TaskStatistics
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder


@pytest.fixture
def journal(tmp_path):
    return Journal(tmp_path)


@dataclass
class Row:
    row: int


class Unreachable(Work):
    def execute(self, tup):
        raise ConnectionError("the service is down")


class Promising(Spool):
    delivery_guarantee = "no row is repeated"


@pytest.mark.parametrize("spout", [Spool, SeekingSpool, Promising])
def test_submit_does_not_promise_exactly_once(journal, spout):
    lines = []
    fields = report_guarantee(chain(spout(journal), Work(journal), Store(journal)), None, lines.append)
    assert fields["guarantee"] == "at least once"
    assert "exactly once" not in " ".join(lines)
    assert lines[1].startswith("spout spool: rows count at least once")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("spout", "work", "ack", "repeats"),
    [
        (Spool, Unreachable, "processed", True),
        (SeekingSpool, Unreachable, "processed", True),
        (Spool, Unreachable, "saved", False),
        (Spool, Work, "processed", False),
    ],
)
def test_a_deploy_warns_before_and_after_it_repeats_rows(journal, spout, work, ack, repeats):
    fixed = chain(spout(journal), Work(journal), Store(journal), ack=ack)
    output = DeployOutput(as_json=True)
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(chain(spout(journal), work(journal), Store(journal), ack=ack))
        cluster.advance(3)
        review, _ = review_submit(running._control, fixed, True, None, UNCHANGED)
        with output.printing_log():
            cluster.submit(fixed, replace=True, wait_s=3).wait_drained(30)
    assert len(journal.rows("store")) == Spool.total * (1 + repeats)
    assert ["waiting for a retry in work" in warning for warning in review.warnings] == [True] * repeats
    expected = "warning: spout spool stopped with 12 unacked rows"
    assert [warning.startswith(expected) for warning in output.warnings] == [True] * repeats


@pytest.mark.slow
@pytest.mark.parametrize(("work", "repeats"), [(Unreachable, True), (Work, False)])
def test_a_rebalance_warns_once_of_the_rows_that_it_repeats(journal, work, repeats):
    output = DeployOutput(as_json=True)
    with LocalCluster(virtual_clock=True) as cluster, output.printing_log():
        running = cluster.submit(chain(Spool(journal), work(journal), Store(journal)))
        cluster.advance(3)
        running.rebalance(parallelism={"work": 3}, wait_s=3)
        running.rebalance(wait_s=3)  # nothing moves
        running.kill(wait_s=0)
    assert ["spool stopped with 12 unacked rows" in warning for warning in output.warnings] == [True] * repeats


@pytest.mark.parametrize("is_still", [True, False])
def test_the_pending_rows_of_older_workers_count_as_unacked(journal, is_still):
    plan = chain(Spool(journal), Work(journal), Store(journal)).plan
    part = CheckpointPart(1, 0, (1, 2, 3), (), paused=is_still)
    statistics = Statistics("spool", tasks=(TaskStatistics(2, "spool", pending=1200),))
    savepoint = Checkpoint(1, 0, (part,), plan=plan.encode())
    warnings = describe_repeats(savepoint, lambda: statistics)
    assert ["1,200 unacked rows" in warning for warning in warnings] == [True] * (not is_still)
    assert describe_repeats(replace(savepoint, parts=(replace(part, unacked={"spool": 0}),)), lambda: statistics) == []


def batch_warnings(journal, add_steps, spout=None, ack="processed"):
    builder = StreamBuilder("job")
    rows = builder.source(spout or Spool(journal), name="spool", config={"topology.spout.ack": ack})
    add_steps(builder, rows).write(Store(journal))
    return [warning for warning in builder.create_topology().warnings if "batch-fail" in warning]


def in_batches(builder, rows):
    return rows.map_batches(list, name="score")


def test_a_fail_that_a_batch_would_call_for_good_rows_is_warned_about(journal):
    [warning] = batch_warnings(journal, lambda builder, rows: in_batches(builder, rows).map_batches(list))
    assert warning.startswith("spout 'spool': one bad row at or after 'score' calls fail() for its whole batch")


@pytest.mark.slow
def test_a_query_fails_whole_batches_too(journal):
    def query(builder, rows):
        return builder.sql("SELECT row + 1 AS row FROM spool", spool=builder.stream("spool", of=Row))

    assert len(batch_warnings(journal, query)) == 1


def test_a_fail_that_only_gets_the_bad_row_is_not_warned_about(journal):
    def after_a_window(builder, rows):
        return in_batches(builder, rows.key_by(str).window(Tumbling(60)).count())

    assert batch_warnings(journal, lambda builder, rows: rows.map(str)) == []
    assert batch_warnings(journal, lambda builder, rows: rows.map_batches(list, size=1)) == []
    assert batch_warnings(journal, after_a_window) == []
    assert batch_warnings(journal, in_batches, ack="saved") == []
    assert batch_warnings(journal, in_batches, spout=IterableSpout([1], outputs=["row"])) == []
    assert batch_warnings(journal, in_batches, spout=Spool(journal, ignore_warnings=["batch-fail"])) == []
