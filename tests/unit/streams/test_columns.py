"""`map_batches` with columns and lazy frames, and values on their way through tables."""

from dataclasses import dataclass
from enum import Enum

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest

from rainband import Tumbling, Tuple
from rainband.streams import StreamBuilder, Windowed, run_stream
from rainband.streams.running.dataframes import columns_of_alike, columns_of_any


@pytest.mark.parametrize("kind", [pd.Series, pl.Series, np.ndarray, "pd.Series[float]"])
def test_a_function_gets_the_column_that_it_asks_for(kind):
    def doubled(values: kind):
        return values * 2

    assert run_stream(StreamBuilder("columns").source([1, 2.5]).map_batches(doubled)) == [2, 5]


def test_a_lazy_frame_is_collected():
    def doubled(rows: pl.LazyFrame) -> pl.LazyFrame:
        return rows.select(pl.col("n") * 2)

    assert run_stream(StreamBuilder("lazy").source([{"n": 1}]).map_batches(doubled)) == [{"n": 2}]


class Size(Enum):
    SMALL = "s"


@dataclass
class Order:
    id: int | None
    cents: int | None
    size: Size


@pytest.mark.parametrize("kind", [pd.DataFrame, pl.DataFrame, pa.Table])
def test_integers_and_enums_come_back_from_a_table_as_they_were(kind):
    def unchanged(rows: kind):
        return rows

    orders = [Order(2**53 + 1, 3, Size.SMALL), Order(None, None, Size.SMALL)]
    assert repr(run_stream(StreamBuilder("same").source(orders).map_batches(unchanged, of=Order))) == repr(orders)


def test_the_numbers_in_a_key_stay_numbers_in_a_table():
    counts = run_stream(StreamBuilder("keys").source([("tea", 3), ("jam", None)]).key_by(tuple).count())
    keys = [{"field_0": "tea", "field_1": 3}, {"field_0": "jam", "field_1": None}]
    assert counts.to_polars()["key"].to_list() == counts.to_arrow()["key"].to_pylist() == keys


def test_the_counts_of_a_top_stay_numbers_in_a_table():
    words = StreamBuilder("top").source(["tea"], event_time=len).key_by(str)
    top = run_stream(words.window(Tumbling(60), lateness_s=0).top(1))
    assert top.to_polars()["value"].to_list() == [[{"field_0": "tea", "field_1": 1}]]


@pytest.mark.parametrize(
    ("elements", "fields", "are_alike"),
    [
        ([Order(1, 2, Size.SMALL), Order(None, 3, Size.SMALL)], (), True),
        ([Order(1, 2, Size.SMALL)], ("cents", "id"), True),
        ([Windowed("tea", 3, 0.0, 60.0)], ("value", "key"), True),
        ([Tuple.of(["tea", 3], ["item", "cents"])] * 2, ("other",), True),
        ([{"item": "tea", "cents": 3}, {"item": "jam", "cents": None}], (), True),
        ([Windowed("tea", 3, 0.0, 60.0)], ("a", "b", "c", "d"), False),
        ([Tuple.of(["tea"], ["item"]), Tuple.of([3], ["cents"])], (), False),
        ([{"item": "tea", "cents": 3}, {"cents": 4, "item": "jam"}], (), False),
        ([{"id": 1}, Order(1, 2, Size.SMALL)], (), False),
        ([1, 2], (), False),
    ],
)
def test_elements_of_one_shape_are_read_by_column(elements, fields, are_alike):
    expected = columns_of_any(elements, fields) if are_alike else None
    assert repr(columns_of_alike(elements, fields)) == repr(expected)
