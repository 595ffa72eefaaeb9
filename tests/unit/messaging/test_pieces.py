"""Large rows are encoded in pieces, to the same bytes as others."""

import numpy
import pyarrow
import pytest

from rainband.messaging.codec.values import encode_large_rows, encode_rows

LONG = bytes(range(256)) * 256
VALUES = [LONG, LONG[1:], b"", [LONG], (LONG,), "\ud83d", 1 << 70, numpy.arange(9000), pyarrow.table({"a": [LONG]})]
VALUES += [{}, {"frame": LONG, "more": {"a": 1}}, dict.fromkeys("abcdefghijklmnop")]


@pytest.mark.parametrize("count", [1, 15, 16])
@pytest.mark.parametrize("value", VALUES, ids=lambda value: type(value).__name__)
def test_the_pieces_add_up(value, count):
    rows = [(number, value, LONG) for number in range(count)]
    pieces = encode_large_rows(rows)
    assert all(pieces)
    assert b"".join(pieces) == encode_rows(rows)


def test_long_bytes_are_not_copied():
    assert any(piece is LONG for piece in encode_large_rows([("name", LONG, 1.5)]))
    assert any(piece is LONG for piece in encode_large_rows([({"frame": LONG},)]))
