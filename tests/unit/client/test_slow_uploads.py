"""Each piece of an upload arrives within the client's timeout, whatever the speed of the link."""

import pytest

from rainband.client.blobs import PIECE_BYTES, upload
from rainband.messaging.rpc.calls import TIMEOUT_S


class Link:
    """Its speed is multiplied by `decay` after each piece, down to 25 kB/s."""

    def __init__(self, bytes_per_s, decay=1.0):
        self.bytes_per_s = bytes_per_s
        self.decay = decay
        self.time = 0.0
        self.pieces = []

    def call(self, piece):
        took_s = len(piece.data) / self.bytes_per_s
        assert took_s < TIMEOUT_S
        assert piece.offset == sum(len(earlier.data) for earlier in self.pieces)
        self.time += took_s
        self.bytes_per_s = max(25_000, self.bytes_per_s * self.decay)
        self.pieces.append(piece)

    def send(self, data):
        upload(self, "digest", data, None, now=lambda: self.time)
        return self.pieces


@pytest.mark.parametrize(("bytes_per_s", "decay"), [(25_000, 1), (150_000, 1), (500_000, 0.8)])
@pytest.mark.parametrize("size", [0, 1 << 16, 4_000_000])
def test_a_slow_link_gets_all_bytes(bytes_per_s, decay, size):
    data = bytes(range(256)) * (size // 256)
    pieces = Link(bytes_per_s, decay).send(data)
    assert b"".join(piece.data for piece in pieces) == data
    assert [piece for piece in pieces if piece.done] == pieces[-1:]


def test_a_fast_link_soon_gets_whole_pieces():
    pieces = Link(1e8).send(bytes(8 * PIECE_BYTES))
    assert {len(piece.data) for piece in pieces[4:-1]} == {PIECE_BYTES}
