"""Holds, expiry and late elements, which Beam's own tests hardly touch."""

import apache_beam as beam
import pytest
from apache_beam.testing.test_stream import TestStream as Stream
from apache_beam.transforms import trigger, userstate
from apache_beam.transforms.window import FixedWindows, GlobalWindows, Sessions, TimestampCombiner
from beam.pipelines import at, collect, late_count, pipeline, with_start

from rainband.beam.operators.records import Records

DISCARDING, ACCUMULATING = trigger.AccumulationMode.DISCARDING, trigger.AccumulationMode.ACCUMULATING
on_lanes = pytest.mark.parametrize("workers", ["--rainband_workers=1", "--rainband_workers=3"])


class Delay(beam.DoFn):
    """Emits the elements of a key a minute of processing time later, with their own timestamps."""

    KEPT = userstate.BagStateSpec("kept", beam.coders.PickleCoder())
    FLUSH = userstate.TimerSpec("flush", userstate.TimeDomain.REAL_TIME)

    def process(
        self, pair, time=beam.DoFn.TimestampParam, kept=beam.DoFn.StateParam(KEPT), flush=beam.DoFn.TimerParam(FLUSH)
    ):
        kept.add((time, pair))
        flush.set(60)

    @userstate.on_timer(FLUSH)
    def flush(self, kept=beam.DoFn.StateParam(KEPT)):
        yield from (at(time, pair) for time, pair in kept.read())
        kept.clear()


class Count(beam.DoFn):
    COUNT = userstate.CombiningValueStateSpec("count", sum)

    def process(self, pair, count=beam.DoFn.StateParam(COUNT)):
        count.add(1)
        yield pair[0], count.read()


@on_lanes
def test_a_timer_in_processing_time_holds_the_watermark(workers):
    stream = Stream().add_elements([at(3, ("a", 1)), at(4, ("b", 2))]).advance_watermark_to(500)
    stream.add_elements([at(501, ("c", 3))]).advance_processing_time(61).advance_watermark_to(1000)
    with pipeline(workers) as p:
        sums = p | stream | beam.ParDo(Delay()) | beam.WindowInto(FixedWindows(10)) | beam.CombinePerKey(sum)
        found = collect(sums | beam.Map(with_start))
    assert sorted(found) == [(0, ("a", 1)), (0, ("b", 2)), (500, ("c", 3))]
    assert late_count(p.result) == 0


def test_a_pane_that_has_its_earliest_timestamp_holds_the_watermark():
    stream = Stream().add_elements([at(3, ("a", 1))]).advance_watermark_to(50).add_elements([at(55, ("a", 2))])
    with pipeline() as p:
        earliest = beam.WindowInto(FixedWindows(100), timestamp_combiner=TimestampCombiner.OUTPUT_AT_EARLIEST)
        first = p | stream.advance_watermark_to(200) | "Long" >> earliest | "First" >> beam.CombinePerKey(sum)
        found = collect(first | beam.WindowInto(FixedWindows(10)) | beam.CombinePerKey(sum) | beam.Map(with_start))
    assert found == [(0, ("a", 3))]


def test_elements_that_wait_for_a_side_input_hold_the_watermark_and_their_timers():
    class Sum(beam.DoFn):
        TOTAL = userstate.CombiningValueStateSpec("total", sum)
        END = userstate.TimerSpec("end", userstate.TimeDomain.WATERMARK)

        def process(self, pair, factor, total=beam.DoFn.StateParam(TOTAL), end=beam.DoFn.TimerParam(END)):
            total.add(pair[1] * factor)
            end.set(19)

        @userstate.on_timer(END)
        def end(self, total=beam.DoFn.StateParam(TOTAL)):
            yield "a", total.read()

    stream = Stream().add_elements([at(1, ("a", 1))], "main").advance_watermark_to(5, "main")
    stream.add_elements([at(6, ("a", 2))], "main").advance_watermark_to(100, "main")
    stream.add_elements([at(1, 10)], "side").advance_watermark_to(100, "side")
    with pipeline() as p:
        both = p | stream
        side = beam.pvalue.AsSingleton(both["side"] | "Side" >> beam.WindowInto(FixedWindows(20)))
        totals = both["main"] | beam.WindowInto(FixedWindows(20)) | beam.ParDo(Sum(), side)
        found = collect(totals | beam.CombinePerKey(sum))
    assert found == [("a", 30)]


@pytest.mark.parametrize(
    "grouping",
    [
        beam.WindowInto(FixedWindows(10)) | beam.CombinePerKey(sum),
        beam.WindowInto(Sessions(10)) | beam.CombinePerKey(sum),
        beam.WindowInto(FixedWindows(10)) | beam.ParDo(Count()),
    ],
    ids=["fixed", "sessions", "state"],
)
def test_late_elements_are_dropped_and_counted(grouping, caplog):
    stream = Stream().add_elements([at(1, ("a", 1))]).advance_watermark_to(100).add_elements([at(2, ("a", 1))])
    with pipeline() as p:
        found = collect(p | stream | grouping)
    assert found == [("a", 1)]
    assert late_count(p.result) == 1
    assert "has dropped 1 late element" in caplog.text


@pytest.mark.parametrize(
    "fires", [trigger.AfterCount(2), trigger.AfterProcessingTime(1000)], ids=["count", "processing time"]
)
@pytest.mark.parametrize("is_bounded", [False, True])
def test_what_no_trigger_has_fired_is_emitted_when_its_window_expires(fires, is_bounded):
    elements = [at(1, ("a", 1)), at(11, ("a", 2))]
    with pipeline() as p:
        bounded = beam.Create([1, 11]) | beam.Map(lambda time: at(time, ("a", time // 10 + 1)))
        source = p | (bounded if is_bounded else Stream().add_elements(elements).advance_watermark_to(50))
        windows = beam.WindowInto(FixedWindows(10), trigger=trigger.Repeatedly(fires), accumulation_mode=DISCARDING)
        found = collect(source | windows | beam.GroupByKey() | beam.Map(with_start))
    assert sorted(found) == [(0, ("a", [1])), (10, ("a", [2]))]


def test_a_count_or_a_delay_fires_after_each_delay():
    stream = Stream()
    for value in range(3):
        stream.add_elements([("a", value)]).advance_processing_time(10)
    either = trigger.Repeatedly(trigger.AfterAny(trigger.AfterCount(100), trigger.AfterProcessingTime(5)))
    with pipeline() as p:
        windows = beam.WindowInto(GlobalWindows(), trigger=either, accumulation_mode=DISCARDING)
        found = collect(p | stream | windows | beam.GroupByKey())
    assert found == [("a", [0]), ("a", [1]), ("a", [2])]


@pytest.fixture
def tables(monkeypatch):
    """The tables in which the tasks keep their records."""
    found, original = [], Records.__init__

    def note_tables(records, scope, bolt):
        original(records, scope, bolt)
        found.extend(scope._tables.values())

    monkeypatch.setattr(Records, "__init__", note_tables)
    return found


@pytest.mark.parametrize("windows", [FixedWindows(10), Sessions(3)], ids=["fixed", "sessions"])
def test_nothing_is_kept_of_expired_windows(windows, tables):
    stream = Stream()
    for start in range(0, 100, 10):
        stream.add_elements([at(start + key, (key, 1)) for key in range(5)]).advance_watermark_to(start + 10)
    early = trigger.AfterWatermark(early=trigger.AfterCount(1), late=trigger.AfterCount(1))
    with pipeline() as p:
        source = p | stream
        panes = source | beam.WindowInto(windows, trigger=early, accumulation_mode=ACCUMULATING, allowed_lateness=5)
        grouped = collect(panes | beam.GroupByKey())
        counted = collect(source | "Fixed" >> beam.WindowInto(FixedWindows(10)) | beam.ParDo(Count()))
    assert (len(grouped), len(counted)) == (100, 50)
    assert tables
    assert sum(table.rows.size for table in tables) == 0


def test_a_running_total_keeps_few_accumulators():
    class Lengths(beam.combiners.CountCombineFn):
        def merge_accumulators(self, accumulators):
            beam.metrics.Metrics.distribution("test", "merged").update(len(accumulators))
            return sum(accumulators)

    stream = Stream()
    for _ in range(40):
        stream.add_elements([("a", None)])
    each = beam.WindowInto(GlobalWindows(), trigger=trigger.Always(), accumulation_mode=ACCUMULATING)
    with pipeline() as p:
        found = collect(p | stream | each | beam.CombinePerKey(Lengths()) | beam.Values())
    assert found == list(range(1, 41))
    assert p.result.metrics().query()["distributions"][0].committed.max < 12
