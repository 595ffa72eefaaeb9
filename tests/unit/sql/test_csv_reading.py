"""A CSV record gives the same row or dead letter, whichever reader its neighbours cause to be used."""

from random import Random

import pytest

from kit.arrow_json import describe_rows, make_decoder
from rainband.formats import Csv, Fields
from rainband.formats.csv.reading import CsvDecoder
from rainband.sources import Block
from rainband.sql.connectors import model_of

PLAIN = {
    "BIGINT": "7",
    "TINYINT": "7",
    "DOUBLE": "1.5",
    "DECIMAL(10,2)": "2.25",
    "BOOLEAN": "true",
    "VARCHAR": "tea",
    "DATE": "2026-03-04",
    "TIME": "10:00:05",
    "TIMESTAMP": "2026-03-04 10:00:05",
    "TIMESTAMP WITH TIME ZONE": "2026-03-04T10:00:05Z",
}
QUOTES = ['"Big" Bob', '"a" ', ' "a"', '"a"b"', '"a,"b', '""', '"""a"""', '""a', '"a,b"', '"a\nb"', '5" nail', '"7"']
NUMBERS = ["+7", "-0", "007", " 7 ", "7.0", "7.", ".5", "1e3", "1e400", "0x10", "1_000", "300", "9" * 20, "2.255", "７"]
WORDS = ["", " ", "NA", "NULL", "nan", "-inf", "Infinity", "1", "0", "TRUE", "t", "yes", "naïve", "\ufeffa", "a\rb"]
TIMES = ["2026-03-04", "20260304", "2026-02-30", "0000-01-01", "10:00", "25:00:00", "10:00:05.1234567"]
TIMES += [f"2026-03-04{rest}" for rest in ("T10", " 10:00", " 10:00:05+01", " 10:00:05.1234567", " 23:59:60")]
ODD = [*QUOTES, *NUMBERS, *WORDS, *TIMES, "a,b"]


def check_batch(decoder, source, lines):
    """Assert that the lines give what each of them gives in Python."""
    records = [line.encode() for line in lines]
    block = Block(records, source.decode, str, layout=source.layout, columns=source.columns)
    table, bad = decoder.decode([block])
    expected, errors = decoder.of_rows([row for record in records for row in source.decode([record])], "text")
    assert {index: str(error) for _, index, error in bad} == {at: str(error) for at, error in errors.items()}, lines
    assert describe_rows(table) == describe_rows(expected), lines


def make_readers(kind):
    columns = {"value": kind, "id": "BIGINT"}
    return make_decoder(columns), CsvDecoder(Csv(delimiter=","), "value,id", Fields(of=model_of(columns)), None)


@pytest.mark.slow
@pytest.mark.parametrize("kind", PLAIN)
def test_odd_cells_are_read_as_in_python(kind):
    decoder, source = make_readers(kind)
    random = Random(kind)
    plain = [f"{PLAIN[kind]},{number}" for number in range(8)]
    for cell in ODD:
        check_batch(decoder, source, [f"{cell},1"])
        lines = [*plain, f"{cell},1", f"{random.choice(ODD)},2"]
        random.shuffle(lines)
        check_batch(decoder, source, lines)


def test_only_the_odd_lines_of_a_batch_are_read_in_python():
    decoder, source = make_readers("VARCHAR")
    records = [b"tea,1"] * 10 + [b'"Big" Bob,2', b'"a, b",3', b"tea,many"] + [b"tea,4"] * 10
    decoded = []
    block = Block(records, lambda part: decoded.extend(part) or source.decode(part), str)
    block.layout, block.columns = source.layout, source.columns
    table, bad = decoder.decode([block])
    assert decoded == [b'"Big" Bob,2', b"tea,many"]
    assert [index for _, index, _ in bad] == [10, 12]
    assert table["id"].to_pylist() == [1] * 10 + [3] + [4] * 10


@pytest.mark.slow
def test_a_wide_file_with_hexadecimal_text_is_read_in_bulk():
    columns = {"tag": "VARCHAR"} | {f"n{place}": "BIGINT" for place in range(400)}
    source = CsvDecoder(Csv(delimiter=","), ",".join(columns), Fields(of=model_of(columns)), None)
    records = [tag + b",7" * 400 for tag in (b"1920x1080", b"0x1F", b'"a,0x1F"', b"0X1F")]
    decoded = []
    block = Block(records, lambda part: decoded.extend(part) or source.decode(part), str)
    block.layout, block.columns = source.layout, source.columns
    table, bad = make_decoder(columns).decode([block])
    assert (decoded, bad, table["n399"].to_pylist()) == ([], [], [7] * 4)
    check_batch(make_decoder(columns), source, [*map(bytes.decode, records), "a" + ",7" * 399 + ",0x10"])
