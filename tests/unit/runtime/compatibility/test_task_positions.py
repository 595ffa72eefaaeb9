"""The tasks of a spout never get each other's offsets, and spouts with partitions still change their tasks."""

import pytest
from msgspec.structs import replace

from kit.appended import ROWS
from rainband import Bolt, LocalCluster, Refused, ReliableSpout, State, StatefulBolt, TopologyBuilder, UsageError
from rainband.runtime.checkpoints.positions import select_entries
from rainband.runtime.compatibility.task_positions import has_stale_entries, has_uneven_keys
from rainband.topology.plan import ComponentPlan


class Shards(ReliableSpout):
    """Each task reads the list with its index, and names its offset by each word of the pattern `key`."""

    outputs = ("shard", "row")
    offset = 0

    def __init__(self, key, server):
        self.key = key
        self.server = server

    def reads_from(self):
        return {"server": self.server}

    def open(self, context):
        self.shard = context.task_index
        self.key = self.key.format(self.shard)

    def next_tuple(self):
        for row in ROWS[self.shard][self.offset :]:
            self.emit([self.shard, row], message_id=self.offset)
            self.offset += 1

    def position(self):
        return dict.fromkeys(self.key.split(), self.offset)

    def seek(self, position):
        self.offset = position.get(self.key.split()[0], 0)


class Partitioned(Shards):
    def own_partitions(self):
        return [self.key]


class Note(Bolt):
    def execute(self, tup):
        ROWS["seen"].append(tup["row"])


class NoteWithState(Note, StatefulBolt):
    unused = State(0)


@pytest.fixture(params=[Note, NoteWithState], ids=["stateless", "stateful"])
def deploy(request):
    """Return a function that deploys the job, and then lets it read a new row of each shard."""

    def deploy(tasks, key="offset", server="old", **options):
        builder = TopologyBuilder("job", config={"topology.spout.wait.ms": 500})
        builder.set_spout("shards", (Partitioned if "{}" in key else Shards)(key, server), tasks)
        builder.set_bolt("note", request.param()).fields_grouping("shards", ["shard"])
        running = cluster.submit(builder.create_topology(), replace=True, **options)
        for shard in range(tasks):
            ROWS[shard].append(f"{shard}-{len(ROWS[shard])}")
        cluster.advance(3)
        return running

    ROWS.clear()
    ROWS[0] = ["first", "second"]
    with LocalCluster(virtual_clock=True) as cluster:
        yield deploy


def has_seen_each_row_once():
    return sorted(ROWS["seen"]) == sorted(ROWS[0] + ROWS[1] + ROWS[2])


@pytest.mark.slow
@pytest.mark.parametrize(("before", "after"), [(1, 2), (2, 3), (2, 1)])
def test_other_tasks_cannot_share_an_offset(deploy, before, after):
    deploy(before)
    with pytest.raises(Refused, match="does not define own_partitions"):
        deploy(after)
    deploy(before)
    assert has_seen_each_row_once()


@pytest.mark.slow
def test_a_rebalance_is_refused_and_the_user_may_overrule(deploy):
    running = deploy(2, key="page row")
    with pytest.raises(Refused, match="shards cannot have 3 tasks"):
        running.rebalance(parallelism={"shards": 3})
    assert deploy(3, keep_state=["shards"]).statistics().components["shards"].tasks == 3


@pytest.mark.slow
def test_tasks_keep_their_offsets_at_another_address(deploy):
    deploy(2)
    with pytest.raises(Refused, match="--keep-state shards"):
        deploy(2, server="new")
    deploy(2, server="new", keep_state=["shards"])
    assert has_seen_each_row_once()


@pytest.mark.slow
def test_partitions_go_to_more_tasks(deploy):
    deploy(1, key="shard-{}")
    deploy(3, key="shard-{}")
    assert has_seen_each_row_once()


@pytest.mark.slow
def test_an_unchanged_spout_is_never_refused_for_its_keys(deploy):
    for _ in range(2):
        deploy(2, key="shard-{0}")
    assert has_seen_each_row_once()
    with pytest.raises(Refused, match="needless"):
        deploy(2, key="shard-{0}", keep_state=["shards"])


@pytest.mark.slow
def test_a_spout_can_gain_own_partitions_together_with_tasks(deploy):
    deploy(2, key="shard-{0}")
    deploy(3, key="shard-{}")
    assert has_seen_each_row_once()


OWN = ComponentPlan("shards", "spout", {}, (), 2, 2, 0, digest="a", seeks=True, has_own_position=True)


def test_different_keys_are_a_doubt_only_for_a_changed_spout():
    uneven, changed = [{"east": 1}, {"west": 1}], replace(OWN, digest="b")
    assert has_uneven_keys(OWN, changed, uneven)
    assert not has_uneven_keys(OWN, OWN, uneven)
    assert not has_uneven_keys(OWN, changed, [{"offset": 1}, {"offset": 2}])
    assert not has_uneven_keys(OWN, replace(changed, declares_partitions=True), uneven)


def test_partitions_cannot_move_while_tasks_have_stale_cursors():
    declared = replace(OWN, declares_partitions=True)
    cursors = [{"east": "page-12", "west": "page-6"}, {"east": "page-6", "west": "page-12"}]
    assert has_stale_entries(OWN, replace(declared, tasks=3), cursors)
    assert not has_stale_entries(OWN, declared, cursors)
    assert not has_stale_entries(OWN, replace(declared, tasks=3), [{"east": 12, "west": 6}, {"east": 6, "west": 12}])


def test_only_the_entries_of_own_partitions_are_stored():
    assert select_entries({"east": 1, "west": 2}, ["west", "north"]) == {"west": 2}
    for mistake in ("west", None):
        with pytest.raises(UsageError, match=r"own_partitions\(\) returned"):
            select_entries({"west": 2}, mistake)
