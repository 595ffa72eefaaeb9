"""The compiled writer gives the bytes of the Python one, and the C code of `arrow_json` builds without warnings."""

import math
import shutil
from random import Random

import numpy as np
import pyarrow as pa
import pytest

from kit.arrow_json import FIRST_DAY, LAST_DAY, check_random_table, check_writing, compile_extension, make_rows
from rainband import build
from rainband.formats.arrow_json import scanning, writing

needs_writer = pytest.mark.skipif(writing.write_lines is None, reason="the writer is not compiled")


@pytest.mark.skipif(not build.compiled(), reason="rainband is not compiled")
def test_a_compiled_build_has_both_extensions():
    assert scanning.scan_records is not None
    assert writing.write_lines is not None


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("cc"), reason="there is no C compiler")
def test_the_c_code_compiles_without_warnings(tmp_path):
    for name in "scanner", "writer":
        assert compile_extension(name, tmp_path, "-O2").exists()


@needs_writer
@pytest.mark.slow
def test_random_tables_are_written_as_in_python():
    random = Random(0)
    for _ in range(600):
        check_random_table(random)


@needs_writer
@pytest.mark.slow
def test_every_day_of_a_cycle_of_leap_years_is_written_as_in_python():
    days = [*range(FIRST_DAY, FIRST_DAY + 401 * 366), *range(LAST_DAY - 366, LAST_DAY + 1)]
    check_writing(pa.table({"day": pa.array(days, pa.date32())}), None)


@needs_writer
def test_the_doubles_around_each_power_of_two_and_ten_are_written_as_in_python(monkeypatch):
    monkeypatch.setattr(writing, "list_values", None)
    powers = np.array([*[2.0**power for power in range(-13, 50)], *[float(f"1e{power}") for power in range(-4, 16)]])
    doubles = (powers.view(np.int64)[:, None] + np.arange(-20, 21)).ravel().view(np.float64)
    doubles = [0.0, -0.0, *doubles[(doubles >= 1e-4) & (doubles < 1e15)].tolist()]
    lines = b"".join(writing.encode_table(make_rows(pa.table({"x": doubles})), None))
    assert lines.decode().splitlines() == [f'{{"x":{double!r}}}' for double in doubles]


@pytest.mark.parametrize("double", [math.nextafter(1e-4, 0), 1e15, -1e300, 5e-324, math.nan, math.inf])
def test_any_double_may_be_among_plain_ones(double):
    check_writing(pa.table({"value": [0.1, double, None, 2.0]}), None)


@needs_writer
def test_ordinary_columns_need_no_python_values(monkeypatch):
    monkeypatch.setattr(writing, "json_lines", None)
    monkeypatch.setattr(writing, "list_values", None)
    table = pa.table({"id": [-7, None], "name": ["é\n", ""], "seen": pa.array([-1, 0], pa.timestamp("us", "UTC"))})
    assert b"".join(writing.encode_table(make_rows(table), "iso")) == (
        b'{"id":-7,"name":"\xc3\xa9\\n","seen":"1969-12-31T23:59:59.999999Z"}\n'
        b'{"id":null,"name":"","seen":"1970-01-01T00:00:00Z"}\n'
    )


@pytest.mark.parametrize(
    "array",
    [pa.array([0, LAST_DAY + 1], pa.date32()), pa.array([b"ok", b"\xe2\x82"]).view(pa.string())],
    ids=["year 10000", "not UTF-8"],
)
def test_a_value_that_python_lacks_is_left_to_the_python_writer(array):
    check_writing(pa.table({"value": array}), None)
