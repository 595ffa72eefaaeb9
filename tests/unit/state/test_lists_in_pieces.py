"""Long lists on disk: they behave as lists do, and the cost of a row does not depend on their length."""

from random import Random

import pytest

from kit.pieces import tiny_pieces
from rainband import (
    InPlaceState,
    JoinBolt,
    ListState,
    LocalCluster,
    MapState,
    ReliableSpout,
    Sessions,
    Sliding,
    State,
    StatefulBolt,
    TopologyBuilder,
    Tumbling,
    WindowedBolt,
)
from rainband.client.deploys.verification import why_failing
from rainband.runtime.checkpoints import file_chain
from rainband.runtime.checkpoints.files import MemoryStateFiles
from rainband.runtime.checkpoints.pieced_lists import join_lists, only_complete
from rainband.runtime.checkpoints.pieces import DamagedFile
from rainband.state.backend.tables import Call
from rainband.state.disk.long_lists import SCANNED_PIECES, LongList, Pieced, Pieces
from rainband.state.disk.stored import RowIds
from rainband.state.keys import PIECES
from rainband.worker.checkpointing.disk.memory_budget import HeldTime
from rainband.worker.checkpointing.disk.state import DiskState

ON_DISK = {"topology.state.memory.mb": 1}
TEXT = "x" * 1000
script = []


@pytest.mark.parametrize("seed", range(10))
def test_any_edits_give_what_a_list_gives_and_leave_no_piece_behind(seed):
    dice = Random(seed)
    pieces = Pieces(Call("keep"), RowIds([0], False, True, False), stored=None)
    pieces.begin_cutting(dice.choice([10, 150, 400]))
    items, expected = LongList(pieces, "ann", [], [0], 0, []), []
    for number in range(200):
        start = dice.choice([0, len(expected), dice.randint(-3, len(expected) + 1)])
        end = start + dice.choice([-1, 0, 0, 1, 1, 2, 9, 1000 * (number % 50 == 0)])
        added = [(number, place) for place in range(dice.choice([0, 1, 1, 2, 12]))]
        expected[start:end] = added
        items.replace(start, end, added)
        items.cut_tail()
        if number % 10 == 0:
            items = LongList(pieces, "ann", *items.saved()[1:])
        assert (items.copy(), items[start:end], len(items)) == (expected, expected[start:end], len(expected))
        assert pieces.rows.size == len(items.numbers)
        if expected:
            place = dice.randrange(len(expected))
            assert items[place] == items[place - len(expected)] == expected[place]
            assert items.first_where(set(expected[place:]).__contains__) == place


def test_a_task_refuses_a_list_that_lacks_a_piece(tmp_path):
    def records():
        yield 1, "items", [("ann", (Pieced, [1, 2], [0, 2, 4], 1, [4]))]
        yield 1, PIECES + "items", [(("ann", "ann", 1), [0, 1])]

    assert list(only_complete(join_lists(records(), tmp_path), tasks=[2]))
    with pytest.raises(DamagedFile, match="lack a piece of the list 'items' for the key 'ann'"):
        list(only_complete(join_lists(records(), tmp_path), tasks=[1]))


class Script(ReliableSpout):
    outputs = ("key", "value", "at")
    event_time, idle_s, next = "at", 1e6, 0

    def next_tuple(self):
        for at in range(self.next, min(len(script), self.next + 20)):
            self.emit([*script[at], at], message_id=at)
            self.next += 1

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


class Appends(StatefulBolt):
    items = ListState()

    def execute(self, tup):
        self.items.append(tup["value"])


class Windows(WindowedBolt):
    lateness_s = 0

    def __init__(self, window):
        self.window = window

    def execute_window(self, window):
        pass


class Pairs(JoinBolt):
    left, right = "script", "others"
    within_s, lateness_s = (1200, 1200), 0

    def match(self, left, right):
        pass


def job(bolt, config=ON_DISK, tasks=1):
    builder = TopologyBuilder("job", {"topology.checkpoint.interval.secs": 0.2, **config})
    builder.set_spout("script", Script())
    declarer = builder.set_bolt("keep", bolt, parallelism=tasks).fields_grouping("script", ["key"])
    if isinstance(bolt, JoinBolt):
        builder.set_spout("others", Script())
        declarer.fields_grouping("others", ["key"])
    return builder.create_topology()


@pytest.fixture
def cluster():
    script.clear()
    with LocalCluster(virtual_clock=True, supervisors=1, slots=2, check_values=False) as made:
        yield made


def add(cluster, rows):
    """Add rows to the source, and wait until a checkpoint has them."""
    running = cluster.topology("job")
    script.extend(rows)
    cluster.advance(1.5)
    running.wait_until(lambda now: not now.pending, 60)


def pieces_of(cluster):
    """The cache of the pieces of `items`, in the only task that has them."""
    (disk,) = cluster.do(lambda engine: [worker.keeper.disk for host in engine.hosts for _, worker in host.workers()])
    (rows,) = [table.rows for (_, name), table in disk.tables.cached.items() if name == PIECES + "items"]
    return rows


@pytest.fixture
def written(monkeypatch):
    """The sizes of the checkpoint files that are written."""

    def write(self, name, data, write=MemoryStateFiles.write):
        sizes.append(len(data))
        write(self, name, data)

    sizes = []
    monkeypatch.setattr(MemoryStateFiles, "write", write)
    # A chain merges its small files whenever they add up to 4 MB, which would count earlier changes again.
    monkeypatch.setattr(file_chain, "unmerged", lambda sizes, small_bytes: len(sizes))
    return sizes


@pytest.mark.slow
@pytest.mark.parametrize(
    "bolt",
    [Appends(), Windows(Tumbling(10_000)), Windows(Sliding(20_000, 10_000)), Windows(Sessions(100)), Pairs()],
    ids=["append", "tumbling", "sliding", "sessions", "join"],
)
def test_beyond_the_budget_a_checkpoint_writes_only_the_ends_of_busy_lists(cluster, written, bolt):
    cluster.submit(job(bolt))
    add(cluster, [(number % 4, f"{number}{TEXT}") for number in range(1000)])
    written.clear()
    add(cluster, [(number % 4, f"{number}{TEXT}") for number in range(40)])
    assert 40 * len(TEXT) < sum(written) < 200 * len(TEXT)


class KeepsValue(StatefulBolt):
    value = State("")

    def execute(self, tup):
        self.value += tup["value"]


class KeepsEntries(StatefulBolt):
    value = MapState()

    def execute(self, tup):
        self.value["text"] = self.value.get("text", "") + tup["value"]


def extended(text, more):
    return text + more, None


class KeepsInPlace(StatefulBolt):
    value = InPlaceState("", extended)

    def execute(self, tup):
        self.value.apply(tup["value"])


@pytest.mark.slow
@pytest.mark.parametrize("bolt", [KeepsValue, KeepsEntries, KeepsInPlace, Appends])
def test_one_large_key_among_small_ones_needs_no_extra_checkpoints(cluster, bolt):
    running = cluster.submit(job(bolt()))
    add(cluster, [("large", 800 * TEXT)])
    before = running.statistics().checkpoints.completed
    add(cluster, [("large" if number % 2 else number % 20, "x") for number in range(1000)])
    assert running.statistics().checkpoints.completed - before <= 4


@pytest.mark.slow
def test_a_job_that_its_budget_keeps_holding_back_is_not_healthy(cluster, monkeypatch):
    def store_slowly(self, writes, now, store=DiskState._store):
        is_stored = store(self, writes, now)
        if is_stored:
            self.store_at = now + 1
        return is_stored

    running = cluster.submit(job(KeepsEntries()))
    add(cluster, [(key, 200 * TEXT) for key in range(8)])
    assert running.statistics().health.verdict == "healthy"
    monkeypatch.setattr(DiskState, "_store", store_slowly)
    for _ in range(30):
        script.extend([(key, "x") for key in range(8)])
        cluster.advance(0.5)
    now = running.statistics()
    (finding,) = now.health.findings
    assert (finding.verdict, finding.kind, finding.component) == ("degraded", "memory_budget", "keep")
    assert "`keep.value`, with about 200." in finding.text
    assert "topology.state.memory.mb" in finding.cure
    assert (why_failing(now), finding.rollback_to) == ("", 0)
    (notice,) = running.errors()
    assert notice.count == 0
    assert "`keep.value`" in notice.error
    monkeypatch.undo()
    cluster.advance(40)
    assert running.statistics().health.verdict == "healthy"


def test_held_time_covers_the_last_30_seconds():
    held = HeldTime()
    for holds, now in (True, 0), (False, 6), (True, 10), (True, 11), (False, 13), (True, 30):
        held.note(holds, now)
    assert [round(30 * held.share(now)) for now in (30, 33, 42, 100)] == [9, 9, 13, 30]


@pytest.mark.slow
def test_only_a_full_budget_cuts_lists_and_a_deploy_without_it_joins_them(cluster, tmp_path):
    running = cluster.submit(job(Appends()))
    add(cluster, [(number % 4, f"{number}{TEXT}") for number in range(100)])
    assert not running.savepoint(tmp_path / "fits").has_pieces
    add(cluster, [(number % 4, f"{number}{TEXT}") for number in range(1500)])
    add(cluster, [(1, "one more")])
    assert running.savepoint(tmp_path / "full").has_pieces
    running = cluster.submit(job(Appends(), config={}), replace=True)
    add(cluster, [])
    assert not running.savepoint(tmp_path / "memory").has_pieces
    assert running.state("keep", 1) == {"items": [value for key, value in script if key == 1]}


class Expires(Appends):
    lateness_s = 0
    items = ListState(ttl_s=50)


@pytest.mark.slow
def test_the_pieces_of_an_expired_list_are_deleted(cluster):
    with tiny_pieces():
        running = cluster.submit(job(Expires()))
        add(cluster, [("ann", TEXT)] * 10 + [("ben", TEXT)] * 10)
        assert pieces_of(cluster).size == 18
        add(cluster, [(number, TEXT) for number in range(55)] + [("ann", "again")])
        assert (pieces_of(cluster).size, running.state("keep", "ann")) == (9, {"items": ["again"]})
        add(cluster, [(number, TEXT) for number in range(100, 200)])
        assert pieces_of(cluster).size == 0


class Scans(StatefulBolt):
    items = ListState()
    total = State(0)
    cached = State(0)

    def execute(self, tup):
        self.items.extend(range(tup["value"]))
        if not tup["value"]:
            self.total = sum(self.items)
            self.cached = len(self.items.row.pieces.rows.by_key)


@pytest.mark.slow
def test_a_scan_of_a_long_list_does_not_fill_the_cache(cluster):
    with tiny_pieces(rows_share=0.02):
        running = cluster.submit(job(Scans()))
        add(cluster, [("ann", 5000)])
        add(cluster, [("ann", 0)])
        state = running.state("keep", "ann")
        assert state["total"] == sum(range(5000))
        assert state["cached"] < 2 * SCANNED_PIECES < pieces_of(cluster).size / 2


class Marks(StatefulBolt):
    items = ListState(maxlen=200)

    def execute(self, tup):
        if tup["value"] is None:
            for item in self.items:
                item["value"].append("seen")
        self.items.append(tup)


class AsyncMarks(Marks):
    async def execute(self, tup):
        super().execute(tup)


@pytest.mark.slow
@pytest.mark.parametrize("bolt", [Marks, AsyncMarks])
def test_changes_inside_the_tuples_of_a_piece_are_saved(cluster, bolt):
    with tiny_pieces(rows_share=0.02):
        running = cluster.submit(job(bolt()))
        add(cluster, [("ann", [number]) for number in range(210)])
        add(cluster, [("ann", None)])
        cluster.kill_worker()
        add(cluster, [])
        values = [item["value"] for item in running.state("keep", "ann")["items"]]
        assert values == [[number, "seen"] for number in range(11, 210)] + [None]
