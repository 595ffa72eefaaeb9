"""An iterator is read ahead by count and by size."""

import numpy as np
import pytest

from rainband.sources.iterables import AHEAD_BYTES_MAX, AHEAD_MAX, ReadAhead

QUARTER = AHEAD_BYTES_MAX // 4
ITEMS = {
    "small": (1, AHEAD_MAX),
    "frame": ({"frame": np.zeros(QUARTER, np.uint8)}, 4),
    "buffer": (("name", bytearray(QUARTER)), 4),
    "larger than the limit": (bytes(5 * QUARTER), 1),
}


@pytest.mark.parametrize("kind", ITEMS)
def test_it_is_full_after_so_many_items(kind):
    item, count = ITEMS[kind]
    ahead = ReadAhead()
    for _ in range(2):
        while ahead.has_room():
            ahead.put(item)
        assert len(ahead.take(2 * AHEAD_MAX, 0)) == count


def test_nothing_waits_for_a_closed_reader():
    ahead = ReadAhead()
    ahead.put(bytes(AHEAD_BYTES_MAX))
    ahead.close()
    assert ahead.has_room()
