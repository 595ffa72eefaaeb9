"""NumPy arrays in streams: batches, sums, and the report of a write to a received array."""

import numpy as np
import pandas as pd
import pytest

from rainband import LocalCluster, Sliding, Tumbling, run_bolt
from rainband.aggregates import Mean, Sum
from rainband.streams import StreamBuilder, run_stream
from rainband.sums import plus


def numbers(count=3):
    return StreamBuilder("arrays").source(list(range(count)), event_time=float)


def notices_of(stream):
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(stream.builder.create_topology())
        running.wait_drained(60)
        return [error.error for error in running.errors()]


@pytest.mark.parametrize("shape", [(), (2,), (2, 2, 3)])
def test_the_rows_of_a_result_can_stay_arrays(shape):
    buffer = np.zeros((1, *shape), np.float32)

    def fill(batch):
        buffer[:] = batch[0]
        return buffer

    rows = run_stream(numbers().map_batches(fill, of=np.ndarray, size=1))
    assert [(row.dtype, row.shape, row.max()) for row in rows] == [(np.float32, shape, n) for n in range(3)]
    assert run_stream(numbers().map_batches(fill, size=1)) == [row.tolist() for row in rows]


def test_masked_values_stay_masked():
    rows = numbers(2).map_batches(lambda batch: np.ma.masked_equal([[n, 9] for n in batch], 9), of=np.ndarray)
    assert run_stream(rows.map(lambda row: row.tolist())) == [[0, None], [1, None]]


@pytest.mark.parametrize(
    ("shape", "of", "count"), [((1, 2, 2), None, 1), ((1, 2), None, 0), ((1, 2, 2), np.ndarray, 0)]
)
def test_nested_lists_get_one_notice(shape, of, count):
    notices = notices_of(numbers().map_batches(lambda batch: np.zeros(shape), of=of, size=1))
    assert ["of=numpy.ndarray" in notice for notice in notices] == [True] * count


EXTREMES = [(True, "bool"), (200, "uint8"), (-30_000, "int16"), (-(2**62), "int64"), (2**63, "uint64")]


@pytest.mark.parametrize("window", [None, Tumbling(10), Sliding(4, 2)])
@pytest.mark.parametrize(("item", "dtype"), EXTREMES)
def test_sums_and_means_do_not_overflow(item, dtype, window):
    def results(name):
        keyed = numbers().map(lambda n: np.full(2, item, dtype)).key_by(len)
        stream = getattr(keyed if window is None else keyed.window(window, 0), name)()
        return [result[1] for result in run_stream(stream)]

    assert [3 * item] * 2 in [total.tolist() for total in results("sum")]
    assert {(mean.dtype.name, *mean) for mean in results("mean")} == {("float64", item, item)}


@pytest.mark.parametrize(("item", "dtype"), EXTREMES)
def test_nor_do_those_of_aggregate_bolts(item, dtype):
    rows = [["door", np.full(2, item, dtype)]] * 3
    for bolt, expected in ((Sum("frame"), 3 * item), (Mean("frame"), item)):
        _, result = run_bolt(bolt, rows, fields=["camera", "frame"], key=["camera"])[-1]
        assert result.tolist() == [expected] * 2


def test_nor_do_those_of_mapped_or_masked_arrays():
    totals = run_stream(numbers().key_by(lambda n: "all").sum(lambda n: np.uint8([200]).view(np.memmap)))
    assert totals[-1][1].tolist() == [600]
    masked = np.ma.array([200, 1], np.uint8, mask=[False, True])
    assert plus(masked, masked).tolist() == [400, None]


def test_nor_do_those_of_pandas():
    pixels = pd.Series([200], dtype="uint8")
    assert plus(pixels, pixels).tolist() == [400]
    frame = pd.DataFrame({"narrow": pixels, "nullable": pixels.astype("UInt8"), "float": pixels.astype("float32")})
    total = plus(frame, frame)
    assert total.iloc[0].tolist() == [400, 400, 400]
    assert list(map(str, total.dtypes)) == ["int64", "Int64", "float32"]


def test_a_stored_narrow_total_is_widened_but_floats_keep_their_type():
    assert plus(np.uint8([200]), np.uint8([200])).tolist() == [400]
    assert plus(np.float32([1]), np.float32([2])).dtype == np.float32


@pytest.mark.parametrize("write", [lambda a: a.fill(1), lambda a: np.add(a, 1, out=a), lambda a: a.sort()])
def test_a_write_to_a_read_only_array_says_to_copy_it(write):
    with pytest.raises(ValueError, match=r"array\.copy\(\)"):
        run_stream(numbers(1).map(lambda n: write(np.frombuffer(bytes(16)))))
