"""A large array crosses a link without being copied for its alignment, and its sender may reuse it after a flush."""

import numpy as np
import pytest

from rainband import Bolt, LocalCluster, Spout, TopologyBuilder
from rainband.messaging.codec.values import decode_rows, encode_large_rows
from rainband.messaging.links.frames import DATA, FRAME_BYTES_MAX
from rainband.messaging.links.memory_network import MemoryHub
from rainband.messaging.links.pool import Links

RECEIVED = []


class Frames(Spout):
    outputs = ("frame",)

    def open(self, context):
        self.number, self.buffer = 0, np.zeros(100_000)

    def next_tuple(self):
        if self.number == 8:
            self.finish()
            return
        self.emit([{"name": "x" * self.number, "array": self.buffer + self.number}], message_id=self.number)
        self.number += 1


class Keep(Bolt):
    def execute(self, tup):
        RECEIVED.append(tup["frame"]["array"])


@pytest.mark.parametrize("buffer_bytes", [FRAME_BYTES_MAX, 16 << 20])
def test_the_array_is_an_aligned_view_of_its_message(buffer_bytes):
    builder = TopologyBuilder("frames", config={"topology.workers": 2, "topology.transfer.buffer.bytes": buffer_bytes})
    builder.set_spout("frames", Frames())
    builder.set_bolt("keep", Keep()).global_grouping("frames")
    RECEIVED.clear()
    with LocalCluster(virtual_clock=True, check_values=False) as cluster:
        cluster.submit(builder.create_topology()).wait_drained(30)
    assert [(array.min(), array.max()) for array in RECEIVED] == [(number, number) for number in range(8)]
    for array in RECEIVED:
        assert (array.flags.aligned, array.flags.writeable) == (True, False)
        assert len(array.base) > array.nbytes


def test_an_array_that_has_to_wait_is_copied():
    links, array = Links("here:1", 1, 1), np.zeros(100_000)
    link = links.link("here:2")
    link.send_pieces(DATA, encode_large_rows([(array,)]), None)
    links.flush(0.0, MemoryHub().network("here:1"))
    array += 1
    [(sent,)] = decode_rows(b"".join(piece for piece, _, _ in link.sender.queue.by_kind[DATA]))
    assert not sent.any()
