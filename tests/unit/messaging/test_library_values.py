"""Models, tables and times of other libraries arrive as they were sent, and can be keys and state."""

from collections import Counter, OrderedDict, defaultdict, deque
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from ipaddress import IPv4Address

import attrs
import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pydantic
import pytest
import pytz
from dateutil import tz

from rainband import State, StatefulBolt, ValueRefused, run_bolt, stable_hash
from rainband.formats import text_of
from rainband.groupings.hashing import plain_key
from rainband.messaging.codec.values import check_value, decode_rows, encode_rows


def sent(value):
    assert check_value(value) is None
    ((alone,),) = decode_rows(encode_rows([(value,)]))
    (_, (in_column,)) = decode_rows(encode_rows([(value,), (value,)]))
    assert type(alone) is type(in_column) is type(value)
    assert repr(alone) == repr(in_column)
    return alone


class Visit(pydantic.BaseModel, extra="allow"):
    page: pydantic.HttpUrl
    address: IPv4Address
    at: datetime
    cents: int = pydantic.Field(alias="euros")
    note: str = ""
    _seen: int = 0

    @pydantic.field_validator("cents")
    @classmethod
    def in_cents(cls, euros):
        return euros * 100


class Shop(pydantic.BaseModel, frozen=True):
    number: float


class Tags(pydantic.RootModel[list[str]]):
    pass


@attrs.frozen
class Item:
    name: str = attrs.field(converter=lambda name: name + "!")
    _cents: float = 0


def test_models_are_not_validated_or_converted_again():
    visit = Visit(page="https://example.org/a", address="10.0.0.1", at="2026-01-02T03:04:05+02:00", euros=2, more=[1])
    visit._seen = 3
    for model in visit, Tags(["a"]), Item("tea", 3):
        assert sent(model) == model
    assert sent(visit).model_fields_set == visit.model_fields_set


FRAME = pd.DataFrame({
    "n": [1, 2],
    "text": ["a", None],
    "objects": [{"a": [1]}, Decimal("1.10")],
    "words": pd.Series(["a", "b"], dtype=object),
    "nullable": pd.array([2**62 + 1, None], dtype="Int64"),
    "bins": pd.cut([1, 5], 2),
    "at": pd.date_range("2026-03-28 12:00", periods=2, tz="Europe/Berlin"),
    "month": pd.period_range("2026-01", periods=2, freq="M"),
    7: pd.array([[1], None], dtype=pd.ArrowDtype(pa.list_(pa.int8()))),
})  # fmt: skip


@pytest.mark.parametrize(
    "frame",
    [
        FRAME,
        FRAME[:0],
        FRAME[[]],
        FRAME[["n", "n"]],
        FRAME.set_index(["n", "at"]),
        FRAME.set_index("month"),
        FRAME.resample("D", on="at").agg({"n": ["min", "max"]}),
    ],
)
def test_frames_of_pandas_keep_their_types_and_indexes(frame):
    pd.testing.assert_frame_equal(sent(frame), frame, check_exact=True)
    for _, series in frame.items():
        pd.testing.assert_series_equal(sent(series), series, check_exact=True)


def test_tables_of_arrow_and_polars_travel():
    columns = {"n": [1, None, 3], "tags": [["a"], [], None]}
    for table in pa.table(columns), pa.record_batch(columns), pl.DataFrame(columns), pl.Series("n", [1, 2]):
        for part in table, table[1:], table[:0]:
            assert sent(part).equals(part)


def test_a_table_with_a_value_that_cannot_travel_is_refused():
    for table in pd.DataFrame({"a": [object()]}), pl.DataFrame({"a": [object()]}):
        assert "cannot be sent" in str(check_value(table))


def test_arrays_of_objects_and_with_fields_travel():
    for array in np.array([["a", None]]), np.ones(2, dtype=[("a", "i2"), ("b", "f4", 3)]):
        assert sent(array).dtype == array.dtype
        assert np.array_equal(sent(array), array)


TWICE = datetime(2026, 10, 25, 2, 30)  # in Berlin


@pytest.mark.parametrize(
    "value",
    [
        pd.Timestamp("2026-01-02 03:04:05.123456789"),
        pd.Timestamp("2026-10-25 01:30:00.000000001Z").tz_convert("Europe/Berlin"),
        pd.Timedelta(1),
        pd.NaT,
        pytz.timezone("Europe/Berlin").localize(TWICE, is_dst=False),
        pytz.utc.localize(TWICE),
        TWICE.replace(tzinfo=tz.gettz("Europe/Berlin"), fold=1),
    ],
)
def test_times_keep_their_zone_and_nanoseconds(value):
    assert repr(sent(value)) == repr(value)


@pytest.mark.parametrize(
    ("key", "plain"),
    [
        (np.float32(2.5), 2.5),
        (np.datetime64("2026-01-02"), date(2026, 1, 2)),
        (np.datetime64(TWICE, "ns"), TWICE),
        (np.timedelta64(5000, "ns"), timedelta(microseconds=5)),
        (pd.Timestamp(TWICE, tz="UTC"), TWICE.replace(tzinfo=UTC)),
        (pd.Timedelta(days=1), timedelta(1)),
        (Item("tea", 1.0), Item("tea", 1)),
        (Shop(number=1), Shop.model_construct(number=1)),
    ],
)
def test_keys_equal_their_plain_value(key, plain):
    assert stable_hash(key) == stable_hash(plain)
    assert plain_key((key,)) in {(plain,)}


def test_keys_that_differ_by_a_nanosecond_stay_apart():
    assert plain_key(np.datetime64(1, "ns")) != plain_key(np.datetime64(2, "ns"))


def test_a_model_that_can_change_is_no_key():
    with pytest.raises(ValueRefused, match="not hashable"):
        stable_hash(Tags([]))


class Previous(StatefulBolt):
    outputs = ("value",)
    last = State(None)

    def execute(self, tup):
        self.emit([self.last])
        self.last = tup["value"]


def test_they_can_be_state():
    values = [FRAME, pl.DataFrame({"n": [1]}), pa.table({"n": [1]}), np.arange(3), Tags(["a"]), Item("tea")]
    seen = run_bolt(Previous(), [[value] for value in [*values, None]], fields=["value"])
    assert [repr(value) for (value,) in seen.emitted()[1:]] == list(map(repr, values))


def reordered():
    items = OrderedDict(a=1, b=2)
    items.move_to_end("a")
    return items


@pytest.mark.parametrize(
    ("value", "json"),
    [
        (Counter(a=2, b=0, c=-1), '{"a":2,"b":0,"c":-1}'),
        (reordered(), '{"b":2,"a":1}'),
        (deque([1, (2, deque())], maxlen=5), "[1,[2,[]]]"),
        (defaultdict(Counter, {1: Counter("x")}), '{"1":{"x":1}}'),
        (defaultdict(), "{}"),
    ],
)
def test_collections_keep_their_order_and_options(value, json):
    assert repr(sent(value)) == repr(value)
    assert text_of(value).replace(" ", "") == json


def test_the_items_of_collections_are_checked():
    endless = deque()
    endless.append(endless)
    assert "in itself" in str(check_value(endless))
    assert "cannot be sent" in str(check_value(OrderedDict(a=object())))
