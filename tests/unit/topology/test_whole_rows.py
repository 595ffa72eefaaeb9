"""A whole row becomes a tuple with a field for each column."""

from rainband import Tuple
from rainband.topology.rows.whole_rows import WHOLE_ROW, spread_out
from rainband.topology.tuples import Source, make_tuple


def test_each_row_keeps_its_columns_stream_and_time():
    left = Source("shop", "left", 1, (WHOLE_ROW,), timed=True)
    right = Source("shop", "right", 1, (WHOLE_ROW,), timed=True)
    rows = [(left, {"a": 1, "b": 2}), (left, {"b": 4, "a": 3}), (right, {"a": 5, "b": 6}), (right, {"a": 7})]
    tups = [make_tuple((row, float(time)), source, None) for time, (source, row) in enumerate(rows)]
    ordinary = Tuple.of([8], ["c"])
    *spread, last = spread_out([*tups, ordinary])
    assert [(tup.fields, tup.values, tup.stream, tup.time) for tup in spread] == [
        (("a", "b"), (1, 2), "left", 0),
        (("a", "b"), (3, 4), "left", 1),
        (("a", "b"), (5, 6), "right", 2),
        (("a",), (7,), "right", 3),
    ]
    assert last is ordinary
