"""Windows that users derive from the built-in ones."""

from fractions import Fraction

import pytest

from rainband import Tumbling, UsageError, WindowedBolt, run_bolt
from rainband.streams import StreamBuilder, run_stream
from rainband.windows import Aligned


class EvenSeconds(Tumbling):
    def spans(self, time):
        return [] if time % 2 else [*super().spans(time), (0.0, 100.0)]


class Counts(WindowedBolt):
    outputs = ("end", "rows")
    window = EvenSeconds(10)
    lateness_s = 0

    def execute_window(self, window):
        self.emit([window.end, len(window.tuples)])


def counted(bolt):
    return run_bolt(bolt, [["a", at] for at in range(14)], fields=["key", "at"], key=["key"], event_time="at")


def test_a_kind_with_its_own_spans_is_asked_for_each_tuple():
    assert counted(Counts()) == [(10, 5), (20, 2), (100, 7)]


def test_the_interval_of_early_results_may_be_any_kind_of_number():
    class Early(Counts):
        early_s = Fraction(1, 2)

        def early(self, window):
            pass

    assert counted(Early()) == counted(Counts())


class Whole(Aligned):
    def spans(self, time):
        return [(0.0, 1e15)]


class InclusiveEnd(Aligned):
    def spans(self, time):
        end = -(-time // 10) * 10
        return [(end - 10, end)]


class OpeningHours(Aligned):
    """A row between two windows belongs to the next one."""

    def spans(self, time):
        start = time // 10 * 10 + (10 if time % 10 >= 6 else 0)
        return [(start, start + 6)]


def counts_in(kind):
    return StreamBuilder("job").source([1, 9, 15], event_time=float).key_by(bool).window(kind, lateness_s=20).count()


@pytest.mark.parametrize("kind", [Whole(), InclusiveEnd()])
def test_spans_that_repeat_a_closed_window_are_an_error(kind):
    with pytest.raises(UsageError, match=rf"{type(kind).__name__}.spans\("):
        run_stream(counts_in(kind))


def test_spans_may_give_a_row_to_a_later_window():
    assert [(result.start, result.value) for result in run_stream(counts_in(OpeningHours()))] == [(0, 1), (10, 2)]
