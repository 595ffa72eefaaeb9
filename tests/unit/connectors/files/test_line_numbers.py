"""The line that a dead letter names does not depend on how many records are read at once."""

import io

import pytest

from rainband.connectors.files.source.decompression import Content
from rainband.connectors.files.source.text import BLOCK_BYTES, TextOptions, TextRecords
from rainband.formats import Csv, Decoder, Fields
from rainband.formats.splitting import MANY_LINES

ROWS = 3 * BLOCK_BYTES // 500


@pytest.mark.parametrize("limit", [500, MANY_LINES])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_the_first_record_of_each_block_has_its_line(limit, line_end):
    lines = ["line,text", *(f"{line},{'x' * 500}" for line in range(2, ROWS + 2))]
    content = Content(io.BytesIO(line_end.join([*lines, ""]).encode()), "a.csv", True)
    records = TextRecords(content, Csv(), Decoder(Fields(["line"])), TextOptions())
    blocks = list(iter(lambda: records.take("a.csv", limit, final=True), None))
    assert len(blocks) > 2
    assert sum(map(len, blocks)) == ROWS
    for block in blocks:
        line = block.raw(0).partition(",")[0]
        assert block.origin(0) == f"a.csv line {line}"
