"""Side inputs that change while the pipeline runs."""

import apache_beam as beam
import pytest
from apache_beam.pvalue import AsDict, AsList, AsSingleton
from apache_beam.testing.test_stream import TestStream as Stream
from apache_beam.transforms import trigger
from apache_beam.transforms.periodicsequence import PeriodicImpulse
from apache_beam.transforms.window import FixedWindows, GlobalWindows
from beam.pipelines import at, collect, late_count, pipeline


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
