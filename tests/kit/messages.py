"""Messages between workers, for tests of their receiver."""

import msgspec

from rainband.messaging.codec.packing import ROW_BYTES_MAX, pack_row
from rainband.worker.flow.wire import IdBuffer


def tuple_message(source, target, rows, runs=(), edge_state=0, credited=True):
    """Plain rows of stream 0 from one task to another. `runs` are pairs of a root and a length."""
    packed, size, ids = bytearray(), 0, IdBuffer()
    for row in rows:
        size = pack_row(packed, size, row, ROW_BYTES_MAX)
    for root, length in runs:
        ids.add_run(root, length, 0)
    return msgspec.msgpack.encode(
        [0, credited, target, [source, len(rows)], ids.take(), edge_state, {}, packed[:size], b""]
    )
