"""Built-in aggregates give what a plain window gives, although they combine elements and share panes."""

import random
from collections import Counter

import pytest

from rainband import LocalCluster, Refused, ReliableSpout, Sliding, Tumbling, complete_topology
from rainband.streams import StreamBuilder, run_stream
from rainband.streams.running.aggregation.built_in import BuiltIn


class Rows(ReliableSpout):
    outputs = ("key", "at", "n")
    event_time = "at"
    next = 0

    def __init__(self, rows, ends=True):
        self.rows, self.ends = rows, ends

    def next_tuple(self):
        for row in self.rows[self.next : self.next + 10]:
            self.next += 1
            self.emit(row, message_id=self.next)
        if self.ends and self.next == len(self.rows):
            self.finish()

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


def rows(count, step_s, disorder_s):
    """Each has its own bit as `n`, so that a sum says which rows it has."""
    dice = random.Random(count)
    keys = ["a", None, ("b", 1.0)]
    return [(dice.choice(keys), round(n * step_s - dice.random() * disorder_s, 1), 1 << n) for n in range(count)]


@pytest.mark.parametrize("kind", [Tumbling(2), Sliding(3, 1), Sliding(2.5, 1), Sliding(1, 3), Sliding(0.7, 0.3)])
def test_panes_give_what_whole_windows_give(kind):
    builder = StreamBuilder("t", parallelism=2)
    windows = builder.source(Rows([])).key_by("key").window(kind, lateness_s=0.5)
    windows.sum("n", name="panes")
    windows.aggregate(0, lambda total, row: total + row["n"], name="whole")
    done = complete_topology(builder.create_topology(), {"source": rows(40, 0.4, 5)})
    assert Counter(done.emitted("panes")) == Counter(done.emitted("whole"))
    assert done.late("panes") == done.late("whole") != []


def summed(given, *, ends=True, parallelism=2, size_s=2, aggregate="sum", before=lambda rows: rows):
    builder = StreamBuilder("t", {"topology.workers": 2}, parallelism=parallelism)
    keyed = builder.source(Rows(given, ends), of=dict).pipe(before).key_by("key")
    getattr(keyed.window(Tumbling(size_s), lateness_s=0), aggregate)("n", name="sums")
    return builder.create_topology()


@pytest.mark.slow
def test_elements_are_combined_but_a_late_one_is_kept_as_itself(monkeypatch):
    partials, combiner = [], BuiltIn.combiner
    monkeypatch.setattr(
        BuiltIn, "combiner", lambda self, receive: combiner(self, lambda part: partials.append(part) or receive(part))
    )
    done = complete_topology(summed(rows(600, 0.02, 1)))
    late = [row["n"] for _, row in done.late("sums")]
    assert late
    assert sum([total for _, total, _, _ in done.emitted("sums")] + late) == (1 << 600) - 1
    assert 1.5 * len(partials) < sum(map(int.bit_count, partials))
    assert len(done.executed("sums")) == 600


def test_a_bad_element_is_one_dead_letter():
    done = complete_topology(summed([("a", 0, None), ("a", 0, 1), ("a", 1, "2"), ("a", 1, 4)]), raise_errors=False)
    assert done.emitted("sums") == [("a", 5, 0, 2)]
    assert done.statistics.dead_letters == 2


@pytest.mark.slow
def test_panes_move_with_their_keys_but_do_not_change_their_meaning():
    given = rows(40, 0.01, 0)
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        cluster.submit(summed(given[:20], ends=False))
        cluster.advance(2)
        for change in ({"size_s": 3}, {"aggregate": "max"}):
            with pytest.raises(Refused, match="--drop-state sums"):
                cluster.submit(summed(given, **change), replace=True)
        running = cluster.submit(summed(given, parallelism=5), replace=True)
        running.wait_drained(30)
        totals = [total for _, total, _, _ in running.emitted("sums")]
    assert (len(totals), sum(totals)) == (3, (1 << 40) - 1)


@pytest.mark.slow
@pytest.mark.parametrize("options", [{}, {"name": "key_by", "blocking": True}], ids=["renamed", "not combining"])
def test_a_deploy_may_change_the_steps_that_combine(options):
    given = rows(40, 0.01, 0)
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        cluster.submit(summed(given[:20], ends=False))
        cluster.advance(2)
        running = cluster.submit(summed(given, before=lambda rows: rows.map(dict, **options)), replace=True)
        running.wait_drained(30)
        assert sum([total for _, total, _, _ in running.emitted("sums")]) == (1 << 40) - 1


def test_an_element_is_added_once_however_many_windows_it_has():
    calls = []
    windows = StreamBuilder("t").source([0], event_time=float).key_by(str).window(Sliding(50, 1), lateness_s=0)
    assert len(run_stream(windows.sum(lambda n: calls.append(n) or 1))) == 50
    assert calls == [0]
