"""State files: what is read back is what was written, to the type of each value."""

from __future__ import annotations

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from rainband.runtime.checkpoints.files import encode_record, read_chain
from rainband.runtime.checkpoints.pieces import END

basic = st.one_of(st.text(), st.integers(), st.floats(allow_nan=False))
other = st.one_of(basic, st.booleans(), st.none(), st.binary(), st.tuples(basic), st.lists(basic, max_size=2))


@pytest.mark.slow
@example([(1, 2**70)])
@example([("\ud83d", 1.0)])
@example([(True, -0.0)])
@given(st.one_of(st.lists(st.tuples(basic, basic)), st.lists(st.tuples(other, other))))
def test_rows_are_read_back_as_they_were(rows: list[tuple[object, object]]) -> None:
    keys, contents = [key for key, _ in rows], [content for _, content in rows]
    data = encode_record((7, "count", keys, contents, [])) + END
    assert repr(list(read_chain(["file"], {"file": data}.get))) == repr([(7, "count", rows)])
    times: list[object] = [float(number) for number in range(len(rows))]
    data = encode_record((7, "count", keys, contents, times)) + END
    found = [(*row, time) for row, time in zip(rows, times, strict=True)]
    assert repr(list(read_chain(["file"], {"file": data}.get))) == repr([(7, "count", found)])
