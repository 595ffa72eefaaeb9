"""An iterator is read ahead by count and by size."""

from array import array
from dataclasses import make_dataclass

import msgspec
import numpy as np
import pytest

from rainband.sources.iterables import AHEAD_BYTES_MAX, AHEAD_MAX, ReadAhead

QUARTER = AHEAD_BYTES_MAX // 4
RELEASED = memoryview(b"")
RELEASED.release()
ITEMS = {
    "small": (1, AHEAD_MAX),
    "frame": ({"frame": np.zeros(QUARTER, np.uint8)}, 4),
    "buffer": (("name", bytearray(QUARTER)), 4),
    "samples": (array("h", bytes(QUARTER)), 4),
    "row as a list": (["door", 1, 640, 480, bytes(QUARTER)], 4),
    "slots": (make_dataclass("Frame", ["image"], slots=True)(bytes(QUARTER)), 4),
    "struct": (msgspec.defstruct("Frame", ["image"])(bytes(QUARTER)), 4),
    "cannot be weighed": (RELEASED, AHEAD_MAX),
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
