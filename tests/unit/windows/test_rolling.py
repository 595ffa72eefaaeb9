"""The totals over trailing ranges, against a model that reads each range anew."""

import pickle
import random
from decimal import Decimal
from math import fsum, inf, nan

import pytest

from rainband.errors.bad_values import BadValue
from rainband.state.backend.tables import FOREVER, Call, ValueTable
from rainband.state.record_editor import RecordEditor
from rainband.streams.running.aggregation.merges import larger, smaller
from rainband.windows.features import Feature
from rainband.windows.paged_queue import PAGE
from rainband.windows.rolling import Rolling

MODELS = {
    "count": len,
    "distinct": lambda values: len(set(values)),
    "sum": lambda values: fsum(values) if values else None,
    "mean": lambda values: fsum(values) / len(values) if values else None,
    "min": lambda values: min(values, default=None),
    "max": lambda values: max(values, default=None),
}


class Key:
    """The state of one key, which gets each row in a call of its own."""

    def __init__(self, features):
        self.call = Call("features")
        self.tables = [ValueTable(name, self.call, None, FOREVER, False, None) for name in ("heads", "overflow")]
        self.heads, self.overflow = map(RecordEditor, self.tables)
        self.deploy(features)

    def deploy(self, features):
        self.rolling = Rolling(features, self.heads, self.overflow, smaller, larger)

    def add(self, *row, keeps=True):
        self.call.begin("card", 0.0)
        try:
            self.rolling.load(None, row[0])
            self.rolling.add(row)
            self.rolling.save()
            self.written = len(self.heads.written) + len(self.overflow.written)
            if keeps:
                self.call.commit()
            return self.rolling.results()
        finally:
            self.call.rollback()

    def dump(self):
        return pickle.dumps(self.tables[0].rows.get("card"))


def all_statistics(*spans):
    return [Feature(statistic, "v", span) for span in spans for statistic in MODELS]


def model(rows, features):
    values = {span: [v for at, v in rows if at >= rows[-1][0] - span and v is not None] for _, _, span in features}
    return [MODELS[statistic](values[span]) for statistic, _, span in features]


def make_rows(seed, count=700):
    """The values fall or rise for long stretches, so that the candidates of an extreme fill pages and are beaten."""
    chance, at, value, step, rows = random.Random(seed), 0, 0.0, 0.0, []
    for _ in range(count):
        if chance.random() < 0.008 or not rows:
            value, step = chance.uniform(-300, 300), chance.choice([-1.1, 1.1, 0.0])
        value += step
        at += chance.choices([0, 1, 90, 500], [30, 70, 0.4, 0.1])[0]
        rows.append((at, chance.choices([value, None, rows[-1][1] if rows else None], [20, 1, 1])[0]))
    return rows


@pytest.mark.parametrize("seed", range(3))
def test_results_equal_those_of_reading_each_range_anew(seed):
    features = all_statistics(0, 7, 130)
    key, rows = Key(features), make_rows(seed)
    for count, row in enumerate(rows, 1):
        if count % 5 == 0:
            key.add(row[0] + 60, 1e9, keeps=False)
        assert key.add(*row) == model(rows[max(0, count - 400) : count], features)


def test_new_features_are_computed_from_the_kept_rows():
    key, rows, features = Key([Feature("sum", "v", 200)]), make_rows(5, 400), all_statistics(9, 150)
    for row in rows[:300]:
        key.add(*row)
    key.deploy(features)
    for count in range(301, 401):
        assert key.add(*rows[count - 1]) == model(rows[:count], features)


def test_a_kept_row_that_new_features_cannot_take_is_left_out():
    key = Key([Feature("distinct", "v", 9)])
    for at, value in enumerate([2, "ten", 3]):
        key.add(at, value)
    key.deploy([Feature("count", "", 9), Feature("sum", "v", 9)])
    assert key.add(3, 4) == [3, 9]


def test_a_key_continues_if_its_oldest_page_has_expired():
    key = Key([Feature("count", "", 1000)])
    for at in range(3 * PAGE):
        key.add(at)
    key.tables[1].expired(min(key.tables[1].rows.by_key))  # under a version with a shorter range
    key.deploy([Feature("count", "", 1000)])
    assert key.add(3 * PAGE) == [2 * PAGE + 1]


def test_a_small_key_is_one_record_and_a_row_of_a_large_one_changes_a_few():
    key = Key(all_statistics(30))
    for at in range(200):
        key.add(at, -float(at))
    assert [table.rows.size for table in key.tables] == [1, 0]
    key, written = Key(all_statistics(500)), []
    for at in range(1500):
        key.add(at, -float(at))
        written.append(key.written)
    assert max(written) <= 7
    assert key.tables[1].rows.size < 500 + 2 * 500 / PAGE
    assert len(key.dump()) < 5000


LONG = Decimal("1234567890123456789012345678901234.56")


@pytest.mark.parametrize(
    ("values", "sums"),
    [
        ([1e18, 0.1, 0.2, 0.0, 0.0], [1e18, 1e18, fsum([0.1, 0.2]), 0.2, 0.0]),
        ([inf, 1.5, -inf, nan, 1.0, 2.0], [inf, inf, -inf, nan, nan, 3.0]),
        ([1e308, 1e308, 5e-324, 0.0], [1e308, inf, 1e308, 5e-324]),
        ([LONG, Decimal("0.01"), 1, 2], [LONG, Decimal(f"{LONG!s:.36}7"), Decimal("1.01"), 3]),
        ([2**70, None, None, True, 0.5], [2**70, 2**70, None, 1, 1.5]),
    ],
)
def test_a_sum_depends_only_on_the_rows_in_its_range(values, sums):
    key = Key([Feature("sum", "v", 1)])
    assert repr([key.add(at, value)[0] for at, value in enumerate(values)]) == repr(sums)


def test_extremes_skip_nan_and_all_nans_are_one_value():
    key = Key([Feature(statistic, "v", 2) for statistic in ("min", "max", "distinct")])
    results = [key.add(at, value) for at, value in enumerate([nan, 1.0, float("nan"), nan, nan])]
    assert repr(results) == repr([[nan, nan, 1], [1.0, 1.0, 2], [1.0, 1.0, 2], [1.0, 1.0, 2], [nan, nan, 1]])


@pytest.mark.parametrize(("statistic", "bad"), [("sum", "ten"), ("mean", Decimal("NaN")), ("max", b"ten")])
def test_a_bad_value_changes_nothing(statistic, bad):
    key = Key([Feature("distinct", "v", 9), Feature(statistic, "v", 9)])
    key.add(0, 4)
    before = key.dump()
    with pytest.raises(BadValue):
        key.add(1, bad)
    assert key.dump() == before
