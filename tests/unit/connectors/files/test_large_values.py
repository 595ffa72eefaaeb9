"""Files whose size says little about their rows: wide CSV headers, and Parquet columns that repeat long values."""

import csv
import gzip
import io
import tracemalloc
from random import Random

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from kit.reading import keeping, read
from rainband import complete_topology
from rainband.connectors.files.source import parquet
from rainband.connectors.files.source.decompression import PIECE, Content, is_damage
from rainband.connectors.files.source.text import TextOptions, TextRecords
from rainband.formats import Csv, Decoder, Fields
from rainband.formats.splitting import CsvSplitter
from rainband.sources import FileSpout
from rainband.sources.contract import Damaged

pytestmark = pytest.mark.slow
NAMES = [f"feature {number} {'x' * 100}" for number in range(1500)]
WANTED = [NAMES[1], NAMES[-1]]
HEADER = ",".join(NAMES)
ROW = ",".join(map(str, range(len(NAMES))))
WIDE = {
    "plain.csv": f"{HEADER}\n{ROW}\n".encode(),
    "unended.csv": f"{HEADER}\n{ROW}".encode(),
    "title.csv": f"Features of March\n\n{HEADER}\n{ROW}\n".encode(),
    "semicolons.csv": f"{HEADER}\r\n{ROW}\r\n".replace(",", ";").encode("utf-16"),
    "mac.csv": f"{HEADER}\r{ROW}\r".encode(),
    "quoted.csv": (HEADER.replace(NAMES[5], '"two\nlines"') + f"\n{ROW}\n").encode(),
    "packed.csv.gz": gzip.compress(f"{HEADER}\n{ROW}\n".encode()),
}
LONG = "x" * 40_000
ROWS = 2000


@pytest.mark.parametrize("name", WIDE)
def test_a_wide_header_is_read_whole(name, tmp_path):
    (tmp_path / name).write_bytes(WIDE[name])
    assert read(FileSpout(tmp_path / name, outputs=WANTED)) == ([("1", "1499")], [])
    assert list(FileSpout(tmp_path / name).outputs)[-2:] == NAMES[-2:]


def records_of(file, **options):
    return TextRecords(Content(file, "a.csv", True), Csv(), Decoder(Fields(WANTED)), TextOptions(**options))


def test_a_wide_header_that_is_still_being_written_waits(tmp_path):
    path = tmp_path / "a.csv"
    path.write_text(HEADER[: PIECE + 100])
    with path.open("rb", buffering=0) as file:
        records = records_of(file)
        assert records.take("a.csv", 10, final=False) is None
        path.write_bytes(WIDE["plain.csv"])
        assert records.take("a.csv", 10, final=False).decode() == [("1", "1499")]


def test_a_header_above_the_limit_of_a_record_is_named():
    with pytest.raises(Damaged, match="its header is larger than"):
        records_of(io.BytesIO(WIDE["plain.csv"]), bytes_max=PIECE).take("a.csv", 10, final=True)


def repeated(first):
    """The long value follows many rows that would mislead a sample."""
    return pa.DictionaryArray.from_arrays(pa.array([first] * 1100 + [1] * (ROWS - 1100), pa.int32()), ["1", LONG])


@pytest.mark.parametrize(
    ("make_column", "options"),
    [
        (lambda: repeated(0), {}),
        (lambda: repeated(None), {}),
        (lambda: pa.StructArray.from_arrays([pa.array(range(ROWS)), repeated(0)], ["id", "text"]), {}),
        (lambda: pa.ListArray.from_arrays([0] * 1100 + list(range(1100, ROWS + 1)), repeated(0)), {}),
        (lambda: repeated(0).cast(pa.string()).cast(pa.json_()), {}),
        (lambda: pa.array([LONG] * 200), {"use_dictionary": False, "column_encoding": "DELTA_BYTE_ARRAY"}),
        (lambda: pa.array([LONG.encode()] * 200, pa.binary(len(LONG))), {}),
        (lambda: pa.array([[0] * 2000] * 200), {}),
    ],
    ids=["text", "nulls", "struct", "list", "json", "prefixes", "fixed", "numbers"],
)
def test_repeated_parquet_values_are_decoded_in_small_batches(make_column, options, monkeypatch):
    monkeypatch.setattr(parquet, "DECODED_BYTES_MAX", 1 << 20)
    file = io.BytesIO()
    table = pa.table({"value": make_column()})
    pq.write_table(table, file, store_schema=False, **options)
    sizes = [(len(batch), batch.nbytes) for batch in parquet.ParquetRows(file, "a", Fields(["value"])).batches(7)]
    assert sum([rows for rows, _ in sizes]) == len(table) - 7
    assert max([size for _, size in sizes]) < 2 << 20


def test_a_long_parquet_column_that_is_not_read_does_not_shrink_batches():
    file = io.BytesIO()
    pq.write_table(pa.table({"id": range(ROWS), "text": repeated(1)}), file)
    assert list(map(len, parquet.ParquetRows(file, "a", Fields(["id"])).batches(0))) == [ROWS]


def test_running_out_of_memory_loses_no_parquet_rows(tmp_path, monkeypatch):
    pq.write_table(pa.table({"id": range(4)}), tmp_path / "a.parquet", row_group_size=2)
    errors = [pa.ArrowMemoryError("realloc of size 1073741824 failed")]
    read_group = parquet.ParquetRows._group

    def fail_once(self, number, size):
        if number == 1 and errors:
            raise errors.pop()
        return read_group(self, number, size)

    monkeypatch.setattr(parquet.ParquetRows, "_group", fail_once)
    done = complete_topology(keeping(FileSpout(tmp_path / "a.parquet")), raise_errors=False)
    assert (done.emitted("rows"), done.statistics.dead_letters) == ([(0,), (1,), (2,), (3,)], 0)
    assert not errors
    assert not is_damage(OSError("ZSTD decompression failed: Allocation error : not enough memory"))
    assert is_damage(OSError("Corrupt snappy compressed data."))


CELLS = {"plain": "x" * 8, "quoted": 'a ""b"",', "lines": '7,""x""\n', "semicolons": "a;b\n"}


@pytest.mark.parametrize(("name", "before"), [("a.csv", 0), ("a.csv.gz", 1), ("utf-16.csv", 1)])
@pytest.mark.parametrize("kind", CELLS)
def test_an_oversized_cell_is_one_dead_letter(tmp_path, kind, name, before):
    csv.field_size_limit(131_072)  # as in a new process
    cell = CELLS[kind] * 100_000 if kind == "plain" else f'"{CELLS[kind] * 100_000}"'
    text = "id,text\n" + "1,a\n" * before + f'2,{cell}\n3,"c"\n'
    data = text.encode("utf-16" if "16" in name else "utf-8")
    (tmp_path / name).write_bytes(gzip.compress(data) if name.endswith(".gz") else data)
    rows, [(_, reason)] = read(FileSpout(tmp_path / name), config={"topology.max.value.bytes": PIECE})
    assert rows == [("1", "a")] * before + [("3", "c")]
    assert f"line {2 + before}: ValueError: it is larger than" in reason
    assert reason.endswith(f"Reading continues at line {len(text.splitlines())}")


def test_an_oversized_cell_takes_a_few_times_the_limit():
    limit = 4 << 20
    content = Content(io.BytesIO(b"id,text\n1,a\n2," + b"x" * 5 * limit + b"\n3,c\n"), "a.csv", True)
    records = TextRecords(content, Csv(), Decoder(Fields(["id"])), TextOptions(bytes_max=limit))
    tracemalloc.start()
    try:
        rows = [records.take("a.csv", 10, final=True).decode()[0] for _ in range(3)]
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert rows[::2] == [("1",), ("3",)]
    assert peak < 6 * limit


def test_skipping_in_pieces_ends_a_record_where_splitting_does():
    random = Random(1)
    splitter = CsvSplitter(",")
    for _ in range(3000):
        data = "".join(random.choices(['"', '""', ',"', '",', ",", "a", "\n", "\r\n"], k=12)).encode() + b"\n"
        size = random.randint(1, 9)
        quote = splitter.find_last_quote([data[at : at + size] for at in range(0, len(data), size)])
        assert data.index(b"\n", quote) + 1 == splitter._end(data, 0, True), data
