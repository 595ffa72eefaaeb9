"""Side inputs that change while the pipeline runs."""

import math
from itertools import count
from pathlib import Path

import apache_beam as beam
import pytest
from apache_beam.pvalue import AsDict, AsList, AsSingleton
from apache_beam.testing.test_stream import TestStream as Stream
from apache_beam.transforms import trigger, userstate
from apache_beam.transforms.periodicsequence import PeriodicImpulse
from apache_beam.transforms.window import FixedWindows, GlobalWindows
from beam import pipelines
from beam.pipelines import at, collect, late_count, pipeline

from rainband import LocalCluster, ReliableSpout
from rainband.beam import RainbandResult, ReadFromSpout
from rainband.beam.operators import pardo
from rainband.beam.operators.agenda import Agenda
from rainband.beam.operators.side_inputs import Sides
from rainband.beam.operators.stateful import Stateful


def each_pane(mode):
    fires = trigger.Repeatedly(trigger.AfterCount(1))
    return beam.WindowInto(GlobalWindows(), trigger=fires, accumulation_mode=getattr(trigger.AccumulationMode, mode))


@pytest.mark.parametrize("workers", [1, 2])
@pytest.mark.parametrize(
    ("side", "view", "expected"),
    [
        (each_pane("DISCARDING") | beam.Values(), AsSingleton, [1, 2, 3]),
        (each_pane("DISCARDING") | beam.Values(), AsList, [[1], [2], [3]]),
        (each_pane("ACCUMULATING") | beam.Values(), AsList, [[1], [1, 2], [1, 2, 3]]),
        (each_pane("ACCUMULATING") | beam.CombinePerKey(sum), AsDict, [{"a": 1}, {"a": 1, "b": 2}, {"a": 4, "b": 2}]),
        (
            each_pane("ACCUMULATING") | beam.Values() | beam.CombineGlobally(sum).without_defaults(),
            AsSingleton,
            [1, 3, 6],
        ),
    ],
    ids=["singleton", "latest list", "growing list", "dict", "total"],
)
def test_later_panes_replace_earlier_ones(side, view, expected, workers):
    stream = Stream().add_elements([0], "main")  # it has to wait for the first pane
    stream.add_elements([at(1, ("a", 1))], "side").add_elements([at(2, ("b", 2))], "side").add_elements([1], "main")
    stream.add_elements([at(3, ("a", 3))], "side").add_elements([2], "main")
    with pipeline(f"--rainband_workers={workers}") as p:
        both = p | stream
        found = collect(both["main"] | beam.Map(lambda number, side: side, view(both["side"] | side)))
    assert found == expected


def unchanged(element, *sides):
    return element


class Pass(beam.DoFn):
    UNUSED = userstate.CombiningValueStateSpec("unused", sum)

    def process(self, pair, unused=beam.DoFn.StateParam(UNUSED)):
        yield pair


@pytest.mark.parametrize("workers", [1, 2])
@pytest.mark.parametrize(
    ("derive", "expected"),
    [
        (lambda counts: counts | beam.Keys(), ["ann", "bo"]),
        (lambda counts: counts | beam.KvSwap(), [(1, "ann"), (2, "bo")]),
        (lambda counts: counts | beam.Values() | beam.Reshuffle(), [1, 2]),
        (lambda counts: counts | beam.ParDo(Pass()) | beam.Values(), [1, 2]),
        (lambda counts: counts | beam.Values() | beam.Map(unchanged, AsList(counts)), [1, 2]),
        (lambda counts: (counts | beam.Values(), counts | "Again" >> beam.Values()) | beam.Flatten(), [1, 1, 2, 2]),
    ],
    ids=["keys", "other keys", "reshuffle", "state", "side input", "flatten"],
)
def test_a_pane_replaces_only_what_came_from_its_own_key(derive, expected, workers):
    stream = Stream()
    for user in ("ann", "bo", "bo"):
        stream.add_elements([user], "side")
    with pipeline(f"--rainband_workers={workers}") as p:
        both = p | stream.add_elements([0], "main")
        side = derive(both["side"] | each_pane("ACCUMULATING") | beam.combiners.Count.PerElement())
        found = collect(both["main"] | beam.Map(lambda _, side: sorted(side), AsList(side)))
    assert found == [expected]


def test_the_example_of_the_manual_blocks_both_users():
    manual = (Path(__file__).parents[2] / "docs" / "reference" / "beam.md").read_text()
    stream = Stream()
    for user in ("ann", "bo", "bo"):
        stream.add_elements([user], "reports")
    with pipeline() as p:
        names = {"beam": beam, "trigger": trigger, **(p | stream.add_elements(["ann", "bo", "cy"], "logins"))}
        exec(manual.partition("## Side inputs")[2].split("```py\n")[1].split("```")[0], names)
        found = collect(names["allowed"])
    assert found == ["cy"]


def test_side_windows_are_removed_when_nothing_on_time_can_read_them():
    stream = Stream()
    for start in (0, 10, 20, 30):
        stream.add_elements([at(start, start)], "side").advance_watermark_to(start + 10, "side")
        stream.add_elements([at(start + 1, "on time")], "main").advance_watermark_to(start + 10, "main")
    stream.add_elements([at(1, "late"), at(31, "a little late")], "main")
    with pipeline() as p:
        both = p | stream
        side = AsSingleton(both["side"] | "Side" >> beam.WindowInto(FixedWindows(10)))
        found = collect(both["main"] | beam.WindowInto(FixedWindows(10)) | beam.Map(lambda *pair: pair, side))
    assert found == [*(("on time", start) for start in (0, 10, 20, 30)), ("a little late", 30)]
    assert late_count(p.result) == 1


def test_side_windows_stay_while_the_main_input_has_no_watermark(tmp_path):
    with pipeline() as p:  # in this sink, the side input with the temporary folders is far ahead
        lines = p | PeriodicImpulse(1000, 1100, 1) | beam.Map(int)
        lines | beam.io.WriteToText(f"{tmp_path}/out", triggering_frequency=30, num_shards=2)
    written = [int(line) for file in tmp_path.glob("out*") for line in file.read_text().split()]
    assert sorted(written) == list(range(1000, 1100))


def in_windows(main, side, do_fn):
    view = AsList(side | "Side" >> beam.WindowInto(FixedWindows(10)))
    return collect(main | beam.WindowInto(FixedWindows(10)) | beam.ParDo(do_fn, view))


def with_side(element, side):
    yield element, side


def test_a_late_element_that_waits_for_its_side_window_gets_all_of_it():
    stream = Stream().advance_watermark_to(100, "main").add_elements([at(1, "late")], "main")
    stream.add_elements([at(1, 1)], "side").add_elements([at(2, 2)], "side")
    with pipeline() as p:
        both = p | stream
        found = in_windows(both["main"], both["side"], with_side)
    assert found == [("late", [1, 2])]


class Remind(beam.DoFn):
    LATER = userstate.TimerSpec("later", userstate.TimeDomain.WATERMARK)

    def process(self, pair, side, later=beam.DoFn.TimerParam(LATER)):
        later.set(pair[1])
        yield pair[0], side

    @userstate.on_timer(LATER)
    def remind(self):
        pass


class Silent(ReliableSpout):
    """Gives no watermark until the pipeline has a result."""

    outputs, event_time = ("at",), "at"

    def next_tuple(self):
        if pipelines.COLLECTED[-1]:
            self.finish()

    def position(self):
        return 0

    def seek(self, position):
        pass


def test_the_first_watermark_removes_no_side_window_for_which_an_element_waits(monkeypatch):
    calls = count()

    def wake(operator, name, original=Stateful.wake):
        original(operator, name)
        if name[0] == "agenda" and next(calls) == 0:  # as if a side value had come just before the watermark
            operator.scope.set_real_timer(0, ("horizon",))

    monkeypatch.setattr(Stateful, "wake", wake)
    monkeypatch.setattr(Sides, "clock", lambda sides: math.inf)  # only the hold protects the window
    side = Stream().add_elements([at(11, 1)]).advance_watermark_to(10)
    for _ in range(5):
        side.advance_processing_time(1)
    with pipeline() as p:
        rows = [(1, ("a", 30)), (1, ("b", 40)), (1, ("c", 50)), (11, ("waits", 19))]
        main = (p | beam.Create(rows) | beam.MapTuple(at), p | ReadFromSpout(Silent())) | beam.Flatten()
        pairs = main | beam.MapTuple(lambda key, time: (key, time))
        found = in_windows(pairs, p | side.add_elements([at(12, 2)]), Remind())
    assert found[-1] == ("waits", [1, 2])


def test_timers_behind_a_waiting_element_do_not_poll(monkeypatch):
    calls, original = [], Agenda.take
    monkeypatch.setattr(Agenda, "take", lambda agenda, name: calls.append(name[2]) or original(agenda, name))
    stream = Stream().advance_watermark_to(10, "side").add_elements([at(1, ("a", 30)), at(11, ("b", 19))], "main")
    with pipeline() as p:
        both = p | stream.advance_watermark_to(100, "main").advance_watermark_to(15, "side")
        found = in_windows(both["main"], both["side"], Remind())
    assert found == [("a", []), ("b", [])]
    assert calls.count(30) == 2


def run_with_update(p, monkeypatch):
    """Replace the job by itself after three seconds. Returns the number of late elements."""
    started, submit = [], LocalCluster.submit
    monkeypatch.setattr(LocalCluster, "submit", lambda *both: started.extend(both) or submit(*both))
    monkeypatch.setattr(RainbandResult, "wait_until_finish", lambda result: None)
    result, (cluster, topology) = p.run(), started
    with cluster:
        cluster.advance(3)
        submit(cluster, topology, replace=True).wait_until(lambda statistics: statistics.drained, 600)
        return late_count(result)


def test_short_side_windows_outlive_an_update_while_elements_wait_for_a_long_one(monkeypatch):
    monkeypatch.setattr(pardo, "GRACE_S", 0)
    stream = Stream().add_elements([at(1, 1), at(41, 41)], "side").advance_watermark_to(50, "side")
    stream.add_elements([at(time, time) for time in (45, 2, 46, 3)], "main").advance_watermark_to(3000, "main")
    for _ in range(30):
        stream.add_elements([at(50, 50)], "side")
    p = pipeline("--rainband_workers=2")
    both = p | stream
    sides = [AsList(both["side"] | f"Side{size}" >> beam.WindowInto(FixedWindows(size))) for size in (10, 100)]
    main = both["main"] | beam.WindowInto(FixedWindows(10))
    found = collect(main | beam.Map(lambda time, short, long: (time, short, len(long)), *sides))
    assert run_with_update(p, monkeypatch) == 0
    assert sorted(found) == [(2, [1], 32), (3, [1], 32), (45, [41], 32), (46, [41], 32)]


@pytest.mark.parametrize("is_kept", [True, False])
def test_the_side_window_of_an_element_in_any_task_outlives_an_update(is_kept, monkeypatch):
    """All tasks get the side inputs of the first one. If a window is gone there, its elements count as late."""
    if not is_kept:
        monkeypatch.setattr(Sides, "clock", lambda sides: math.inf)
        monkeypatch.setattr(pardo, "GRACE_S", 0)
    stream = Stream().advance_watermark_to(10, "side").add_elements([at(1, "a"), at(11, "b")], "main")
    stream.advance_watermark_to(100, "main")
    for number in range(30):
        stream.add_elements([at(11, number)], "side")
    p = pipeline("--rainband_workers=2")
    both = p | stream
    found = in_windows(both["main"], both["side"], with_side)
    late = run_with_update(p, monkeypatch)
    assert (found[1:], late) == (([("b", list(range(30)))], 0) if is_kept else ([], 1))
