"""A spool returns its pieces in any order, whether they are in memory or in its file."""

from contextlib import closing

import pytest

from rainband.connectors.files.sink import spool


@pytest.mark.parametrize(("memory_bytes", "has_file"), [(0, True), (8, True), (100, False)])
def test_pieces_come_back_in_any_order(monkeypatch, memory_bytes, has_file):
    monkeypatch.setattr(spool, "MEMORY_BYTES", memory_bytes)
    with closing(spool.Spool()) as pieces:
        rain, sun, empty, snow = [pieces.add(data) for data in (b"rain", b"sun", b"", b"snow")]
        assert list(pieces.read([snow, rain, empty, sun])) == [b"snow", b"rain", b"", b"sun"]
        assert (pieces.file is not None) == has_file
