"""What FileSink writes, FileSpout reads back equal, given its type."""

from dataclasses import make_dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from itertools import zip_longest
from math import inf
from uuid import UUID

import pytest

from kit.sinks import Colour, Item, tuples, write_values, writing
from rainband import TopologyBuilder, complete_topology
from rainband.formats import Avro, Csv, Json, MessageEncoder, Parquet
from rainband.sinks import FileSink
from rainband.sources import FileSpout

VALUES = {
    int: [0, -(2**63)],
    float: [1.234, 1e-300, -inf],
    str: ["", " a ", "007", "NA", "null", 'a;"b"\r\nc', "=1", "Grüße\u2028"],
    bool: [True, False],
    bytes: [b"", b"\xfb\0"],
    Decimal: [Decimal("1.100"), Decimal("-1E+3")],
    UUID: [UUID(int=5)],
    datetime: [datetime(2026, 3, 1, 12, 0, 0, 5, UTC)],
    date: [date(2026, 3, 4)],
    time: [time(1, 2, 3, 4)],
    timedelta: [timedelta(-1, 5, 7), timedelta(0, 90)],
    Colour: [Colour.RED],
    Item: [Item("tea", Decimal("1.5"))],
    list[float]: [[], [1.5, inf]],
    dict[int, timedelta]: [{}, {1: timedelta(2)}],
    set[bytes]: [{b"a"}],
    tuple[str, int]: [("a", 1)],
}
FORMATS = [
    Json(), Json(times="iso"), Json(times="ms"), Csv(escape_formulas=False), Csv(escape_formulas=False, decimal=","),
    Parquet(),
]  # fmt: skip


def read(folder, **options):
    builder = TopologyBuilder("back")
    builder.set_spout("rows", FileSpout(folder, **options))
    return sorted(complete_topology(builder.create_topology()).emitted("rows"))


@pytest.mark.parametrize("format", FORMATS)
def test_typed_values(tmp_path, format):
    fields = {f"field{at}": kind | None for at, kind in enumerate([int, *VALUES])}
    model, rows = make_dataclass("Row", fields.items()), list(zip_longest(range(9), *VALUES.values()))
    with writing(FileSink(tmp_path, format=format, of=model, roll_s=9)) as write:
        for row in reversed(rows):
            assert write(" ".join(fields), [row]) == {}
    assert read(tmp_path, of=model, format=format) == rows


def test_avro_is_merged_and_refuses_what_does_not_fit(tmp_path):
    fields = [{"name": "id", "type": "long"}, {"name": "value", "type": "float"}]
    avro = Avro({"type": "record", "name": "Row", "fields": fields})
    write_values(FileSink(tmp_path, format=avro, roll_s=9), [[0.5, "a"], [1e39, 2**24 + 1]])
    assert len(list(tmp_path.glob("*.avro"))) == 1
    assert read(tmp_path) == [(0, 0.5), (3, 2**24)]
    assert MessageEncoder(avro).encode(tuples("id value", [[1, 2.0]])) == [b"\x02\0\0\0\x40"]
