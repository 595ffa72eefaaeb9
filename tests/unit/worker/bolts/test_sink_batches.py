"""Which checkpoint a batch of a sink waits for. The tests take the snapshots and confirm them."""

import pytest

from kit.parts import ReliableNumbers
from rainband import FailTuple, LocalCluster, Sink, TopologyBuilder
from rainband.acker.tree import Tree
from rainband.runtime.checkpoints.files import SINK
from rainband.runtime.checkpoints.snapshot import Restoring, Snapshot
from rainband.state.pickles import Reducers
from rainband.topology.tuples import Source, Tuple
from rainband.worker.bolts.sinks.early_writes import EarlyWrites
from rainband.worker.bolts.sinks.processor import MOVED

SOURCE = Source("numbers", "default", 1, ("n",))
BAD = -1


class Unused(Sink):
    def write(self, tups, batch):
        raise NotImplementedError


class Table:
    """Drives a sink's processor, and takes its writes on the loop."""

    def __init__(self, processor):
        self.processor = processor
        self.rows = []
        self.names = []
        self.is_down = False
        processor.runner = None
        processor.write = self.write

    def write(self, tups, batch):
        self.names.append(batch)
        if self.is_down:
            raise ConnectionError("down")
        if bad := [tup for tup in tups if tup["n"] == BAD]:
            raise FailTuple("bad", tups=bad)
        self.rows += [tup["n"] for tup in tups]

    def save(self, number, *rows):
        """Gather the rows and take a snapshot. Returns the rows that it reports as saved in batches."""
        if rows:
            self.processor.gathered.add([Tuple((row,), SOURCE) for row in rows])
        saved = []
        snapshot = Snapshot(number, True, 0.0, 0.0, Reducers())
        snapshot.on_saved = lambda task, tups, in_batches: saved.extend(tup["n"] for tup in tups if in_batches)
        self.processor.take_snapshot(snapshot)
        return saved

    def restore(self, *batches):
        rows = [(number, name, [(SOURCE.number, SOURCE.task, (n,)) for n in batch]) for number, name, batch in batches]
        self.processor.restore(SINK, rows, Restoring(10, 0.0, 0.0, lambda stream, task: SOURCE, print))

    def confirm(self, number):
        self.processor.confirm(number)
        return self.rows

    def advance(self, seconds, *rows):
        if rows:
            self.processor.gathered.add([Tuple((row,), SOURCE) for row in rows])
        self.processor.task.run_queue.now += seconds
        self.processor.write_next()
        return self.rows


class Staging(Unused):
    publish_staged_s = 100


@pytest.fixture
def table(request):
    builder = TopologyBuilder("job")
    builder.set_spout("numbers", ReliableNumbers(0), config={"topology.spout.ack": "processed"})
    builder.set_bolt("sink", getattr(request, "param", Unused)()).global_grouping("numbers")
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(builder.create_topology()).wait_drained(30)
        (worker,) = cluster.do(lambda engine: engine.running_workers())
        (sink,) = worker.wiring.local_bolts.values()
        yield Table(sink.runner.processor)


def test_a_batch_waits_for_its_checkpoint_and_is_saved_until_it_is_written(table):
    assert (table.save(10, 1), table.save(11, 2), table.confirm(9)) == ([1], [1, 2], [])
    before = table.processor.work_done()
    assert (table.confirm(10), table.save(12)) == ([1], [2])
    assert table.processor.work_done() > before
    assert table.confirm(11) == [1, 2]
    assert table.names[1].previous == table.names[0] != table.names[1]


def test_a_restored_batch_is_written_under_its_name_despite_an_old_confirmation(table):
    table.restore((10, "old-9", []), (10, "old-10", [1]))
    assert (table.processor.is_complete, table.processor.delays_checkpoints) == (False, False)
    assert (table.confirm(3), table.names, table.names[0].previous) == ([1], ["old-10"], "old-9")


def test_a_failed_write_is_repeated_under_its_name_after_a_delay(table):
    table.save(10, 1)
    table.is_down = True
    table.confirm(10)
    table.is_down = False
    assert table.confirm(10) == []
    table.processor.task.run_queue.now += 60
    assert (table.confirm(10), table.processor.failures) == ([1], 0)
    assert table.names[0] == table.names[1]


def test_the_rest_of_a_batch_waits_for_a_checkpoint_with_its_dead_letters(table):
    table.save(10, 1, BAD)
    table.save(11)
    (batch,) = table.processor.batches
    outdated = batch.record
    assert (table.confirm(10), table.confirm(11), table.save(12)) == ([], [], [1])
    assert batch.record != outdated
    assert table.confirm(12) == [1]


def test_a_moved_batch_delays_checkpoints_so_it_never_waits_for_one(table):
    table.restore((MOVED, "old-1", [1, BAD]), (MOVED, "old-2", [2]))
    table.processor.merge_batches()
    assert table.processor.delays_checkpoints
    assert (table.confirm(10), table.processor.delays_checkpoints) == ([1, 2], False)


@pytest.mark.parametrize(("first", "suffix"), [("untried", "-10"), ("restored", "-11"), ("interrupted", "-11")])
def test_merged_batches_wait_for_a_checkpoint_and_avoid_a_name_that_may_be_stored(table, first, suffix):
    if first == "restored":
        table.restore((10, "old-10", [1]))
    else:
        table.save(10, 1)
    if first == "interrupted":
        table.is_down = True
        table.confirm(10)
    table.save(11, 2)
    before = table.processor.work_done()
    table.processor.merge_batches()
    (merged,) = table.processor.batches
    assert (merged.number, merged.count, merged.name[-3:]) == (12, 2, suffix)
    assert table.processor.work_done() > before


def test_the_parts_of_a_merged_batch_wait_for_another_checkpoint(table):
    table.save(10, 1)
    table.save(11, 2)
    table.processor.merge_batches()
    assert table.processor.wants_checkpoint
    table.save(12)
    assert not table.processor.wants_checkpoint
    table.processor.split_first(table.processor.parts_of_first)
    assert table.confirm(12) == []
    assert table.confirm(13) == [1, 2]


def test_a_gathered_tuple_releases_its_tree_but_its_dead_letter_still_names_the_root(table):
    trees = [Tree(7), Tree(8)]
    for tree in trees:
        tree.count = 1
    tups = [Tuple((1,), SOURCE, trees[0]), Tuple((BAD,), SOURCE, trees[1])]
    table.processor.gathered.add(tups)
    table.processor.finish_keeping_roots(tups)
    assert [tree.count for tree in trees] == [0, 0]
    table.save(10)
    table.confirm(10)
    assert table.processor.task.run_queue.dead_lettered == {8}


def test_early_writes_begin_after_the_first_checkpoint_and_keep_their_gap(table):
    table.processor.early = EarlyWrites(0, gap_s=2.0)
    assert table.advance(5, 1) == []
    table.save(10)
    assert table.advance(5) == []
    assert table.confirm(10) == [1]
    table.confirm(3)
    assert table.advance(0, 2) == [1, 2]
    assert table.advance(1, 3) == [1, 2]
    table.save(11)
    assert table.advance(0) == [1, 2, 3]


def test_the_rest_of_an_early_batch_needs_a_checkpoint_only_if_it_was_saved(table):
    table.processor.early = EarlyWrites(0, gap_s=0.0)
    table.save(10, 1, BAD)
    assert (table.confirm(10), table.processor.wants_checkpoint) == ([], True)
    table.save(11)
    assert not table.processor.wants_checkpoint
    table.confirm(11)
    assert table.advance(0, 2, BAD) == [1, 2]


@pytest.mark.parametrize("table", [Staging], indirect=True)
def test_later_writes_do_not_postpone_publishing_and_an_ending_sink_publishes_each_write(table):
    table.processor.publish = lambda: table.rows.append("published")
    for number in 10, 11:
        table.save(number, number)
        table.confirm(number)
        assert table.processor.waits_for_end
        table.advance(60)
    assert (table.rows, table.processor.waits_for_end) == ([10, 11, "published"], False)
    table.processor.stop_staging()
    table.save(12, 12)
    assert table.confirm(12)[3:] == [12, "published"]


@pytest.mark.parametrize("table", [Staging], indirect=True)
def test_a_failed_publish_holds_up_the_end_and_a_kill_retries_it_at_once(table):
    processor = table.processor
    processor.publish = lambda: table.write([], "published")
    table.save(10, 1)
    table.confirm(10)
    assert "staged" not in processor.report(0.0)
    table.is_down = True
    processor.end(None)
    assert (processor.is_complete, processor.waits_for_end) == (False, False)
    assert "down" in processor.report(0.0)["staged"]
    table.is_down = False
    processor.stop_staging()
    assert (processor.is_complete, processor.failures, table.names[1:]) == (True, 0, ["published"] * 2)
    assert "staged" not in processor.report(0.0)
