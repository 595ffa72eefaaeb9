"""Files as people save them give the rows of a clean one, or say what is wrong."""

import bz2
import csv
import gzip
import io
import json
import lzma
import tracemalloc
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from random import Random
from typing import Annotated, NotRequired, TypedDict
from urllib.parse import quote

import msgspec
import pyarrow.parquet
import pydantic
import pytest

from kit.reading import keeping, read
from rainband import EventTime, UsageError
from rainband.formats import Avro, Csv, Json, Raw
from rainband.formats.decoding import Decoder
from rainband.formats.fields import Fields
from rainband.formats.schema.codecs import avro_file
from rainband.sources import FileSpout


@dataclass
class Trip:
    zone: str
    fare: float
    pickup_day: date
    tip: float | None = None


CLEAN = "zone,fare,pickup_day,tip\nCafé,1234.5,2026-03-04,\nPier,7.25,2026-03-25,1.5\n"
ROWS = [("Café", 1234.5, date(2026, 3, 4), None), ("Pier", 7.25, date(2026, 3, 25), 1.5)]
OBJECTS = [msgspec.to_builtins(Trip(*row)) for row in ROWS]
LINES = "".join(json.dumps(each, ensure_ascii=False) + "\n" for each in OBJECTS)
SAME_TEXT = {
    "bom.csv": CLEAN.encode("utf-8-sig"),
    "utf-16.csv": CLEAN.encode("utf-16"),
    "unmarked.csv": CLEAN.encode("utf-16-be"),
    "mac.csv": CLEAN.replace("\n", "\r"),
    "tabs.tsv": CLEAN.replace(",", "\t"),
    "excel.csv": "sep=;\n" + CLEAN.replace(",", ";"),
    "spaces.csv": CLEAN.replace(",", ", "),
    "header.csv": CLEAN.replace("zone,fare,pickup_day", " Zone ,FARE,Pickup Day"),
    "empty-rows.csv": "\n" + CLEAN.replace("\n", "\n,,,\n\n"),
    "title.csv": "Trips, March 2026\n\n" + CLEAN,
    "padded-title.csv": "Trips,,,\n" + CLEAN,
    "trailing.csv": CLEAN.replace("\n", ",\n"),
    "unended.csv": CLEAN.rstrip(),
    "a.csv.gz": gzip.compress(CLEAN.encode("utf-16")),
    "a.csv.bz2": bz2.compress(CLEAN.encode()),
    "a.csv.xz": lzma.compress(CLEAN.encode()),
    "a.csv.zst": pyarrow.compress(CLEAN.encode(), "zstd", asbytes=True),
    "unpacked.csv.gz": CLEAN,
}
SAME_VALUES = {
    "german.csv": "zone;fare;pickup_day;tip\nCafé;1.234,5;04.03.2026;\nPier;7,25;25.03.2026;1,500\n",
    "american.txt": 'tip,zone,fare,pickup_day\nN/A,Café,"1,234.50",3/4/2026\n1.5,Pier,7.25,3/25/2026\n',
    "lines.jsonl": LINES.replace("\n", "\r\n\r\n").encode("utf-8-sig"),
    "array.json": json.dumps(OBJECTS),
    "indented.json": json.dumps(OBJECTS, indent=2).encode("utf-16"),
    "joined.json": "".join(json.dumps(each, indent=1) for each in OBJECTS),
    "quoted.jsonl": LINES.replace("7.25", '"7.25"').replace("zone", "Zone"),
}


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def write(name, content):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(content if isinstance(content, bytes) else content.encode())
        return name

    return write


@pytest.mark.parametrize("name", SAME_TEXT | SAME_VALUES)
def test_an_untidy_file_gives_the_rows_of_a_clean_one(file, name):
    assert read(FileSpout(file(name, (SAME_TEXT | SAME_VALUES)[name]), of=Trip)) == (ROWS, [])
    if name in SAME_TEXT:
        assert read(FileSpout(name)) == ([tuple(line.split(",")) for line in CLEAN.splitlines()[1:]], [])


@pytest.mark.parametrize(
    ("line", "named", "settled", "row"),
    [
        ("a,1,03/04/2026", "day_first=True", Csv(day_first=True), (1, date(2026, 4, 3))),
        ('a,"1,234",2026-01-02', 'decimal=","', Csv(decimal=","), (1.234, date(2026, 1, 2))),
        ('a,"1,234",2026-01-02', 'decimal="."', Csv(decimal="."), (1234, date(2026, 1, 2))),
        ("a,1,26/01/02", "time_format=", Csv(time_format="%y/%m/%d"), (1, date(2026, 1, 2))),
    ],
)
def test_an_ambiguous_value_names_the_argument_that_settles_it(file, line, named, settled, row):
    rows, [(raw, reason)] = read(FileSpout(file("a.csv", f"zone,fare,pickup_day\n{line}\n"), of=Trip))
    assert (rows, raw) == ([], line)
    assert named in reason
    assert read(FileSpout("a.csv", of=Trip, format=settled)) == ([("a", *row, None)], [])


def test_a_bad_row_is_one_dead_letter_with_file_line_and_text(file):
    text = 'a,b\n"two\nlines",1\nshort\n"open,2\n5" nail,3\nx,4,5\n"ok",6\né,7\n'.encode() + b"\xff,8\n"
    rows, letters = read(FileSpout(file("a.csv", text)))
    assert rows == [("two\nlines", "1"), ('5" nail', "3"), ("ok", "6"), ("é", "7")]
    expected = {"short": 4, '"open,2': 5, "x,4,5": 7, "\\xff,8": 10}
    assert {raw: why.split(":")[0] for raw, why in letters} == {raw: f"a.csv line {at}" for raw, at in expected.items()}


def test_a_broken_object_in_an_array_is_alone(file):
    rows, [(raw, why)] = read(FileSpout(file("a.json", '[\n {"n": 1},\n {"n": oops},\n {"n": 3, "m": "}"}\n]')))
    assert (rows, raw, why[:13]) == ([(1, None), (3, "}")], '{"n": oops}', "a.json line 3")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "text"),
    [("a.csv", 'n\n1\n"%s\n2\n'), ("a.json", '[{"n":"1"},{"n":"%s"},{"n":"2"}]'), ("a.txt", "1\n%s\n2")],
)
def test_a_row_that_is_too_large_is_not_read_into_memory(file, name, text):
    spout = FileSpout(file(name, text % ("x" * 30_000_000)))
    tracemalloc.start()
    rows, [(_, why)] = read(spout, config={"topology.max.value.bytes": 10_000})
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert (rows, "topology.max.value.bytes" in why, peak < 15_000_000) == ([("1",), ("2",)], True, True)


@pytest.mark.slow
def test_any_text_that_csv_writes_is_read_back(file):
    random, text = Random(1), io.StringIO()
    rows = [(str(n), *["".join(random.choices('a ,;"\né\t', k=n % 40)) for _ in "ab"]) for n in range(3000)]
    csv.writer(text).writerows([("n", "a", "b"), *rows])
    assert read(FileSpout(file("a.csv", text.getvalue()))) == (rows, [])


def test_another_encoding_is_refused_until_it_is_named(file):
    rows, [(_, why)] = read(FileSpout(file("a.txt", "Москва\n".encode("cp1251"))))
    assert (rows, "encoding=" in why) == ([], True)
    assert read(FileSpout("a.txt", encoding="cp1251")) == ([("Москва",)], [])


def test_a_compressed_file_that_is_cut_off_gives_what_it_has_and_says_so(file):
    lines = [(str(n * n),) for n in range(500)]
    rows, [(_, why)] = read(FileSpout(file("a.gz", gzip.compress("\n".join(n for (n,) in lines).encode())[:-100])))
    assert (rows, len(rows) > 400, "truncated" in why) == (lines[: len(rows)], True, True)


class Size(Enum):
    SMALL = 1


@dataclass
class AsDataclass:
    price: Decimal
    size: Size
    tags: list[str] = field(default_factory=list)

    def __post_init__(self):
        if self.price < 0:
            raise ValueError("negative")


class AsStruct(msgspec.Struct, rename="upper"):
    price: Decimal
    size: Size
    tags: Annotated[list[str], msgspec.Meta(max_length=1)] = []


class AsPydantic(pydantic.BaseModel):
    cost: Decimal = pydantic.Field(alias="price", gt=0)
    size: Size
    tags: list[str] = []


@pytest.mark.parametrize("model", [AsDataclass, AsStruct, AsPydantic])
def test_a_model_converts_validates_and_supplies_defaults(file, model):
    price = "19.990000000000000001"
    file("d/a.csv", f'price,size,tags\n{price},1,\n-1,1,"[""a"",""b""]"\n')
    file("d/b.jsonl", f'{{"price": {price}, "size": 1}}\n{{"price": -1, "size": 1, "tags": ["a", "b"]}}\n')
    file("d/_SUCCESS", "done")
    rows, letters = read(FileSpout("d", of=model))
    assert (rows, len(letters)) == ([(Decimal(price), Size.SMALL, [])] * 2, 2)


class Note(TypedDict):
    at: datetime
    text: NotRequired[str]


def test_empty_text_differs_from_none_and_event_time_reads_its_field(file):
    spout = FileSpout(file("a.csv", 'at,text\n1000,""\n1000,\n'), of=Note, event_time=EventTime("at", unit="ms"))
    assert read(spout) == ([(datetime.fromtimestamp(1, UTC), text) for text in ("", None)], [])


def test_nested_models_are_converted_and_can_be_submitted_again(file):
    class Blob(pydantic.BaseModel):
        data: bytes

    @dataclass
    class Inner:
        times: list[datetime]

    @dataclass
    class Outer:
        blob: Blob
        inner: Inner

    file("a.jsonl", '{"blob": {"data": "/w=="}, "inner": {"times": [1000]}}')
    spout = FileSpout("a.jsonl", of=Outer, format=Json(times="ms"))
    rows = Decoder(Fields(of=Outer), Json(times="ms")).decode(spout.sample(1).records)
    assert rows == [(Blob(data=b"\xff"), Inner([datetime.fromtimestamp(1, UTC)]))]
    keeping(spout)


def test_files_that_are_not_text(file):
    for row in [vars(Trip(*row)) for row in ROWS]:
        path = file(f"lake/zone={quote(row.pop('zone'))}/1.parquet", "")
        pyarrow.parquet.write_table(pyarrow.Table.from_pylist([row]), path)
    assert read(FileSpout("lake", of=Trip)) == (ROWS, [])
    stream = io.BytesIO()
    avro_file(Avro({"type": "record", "name": "r", "fields": [{"name": "n", "type": "long"}]}), [{"n": 7}], stream)
    assert read(FileSpout(file("a.avro", stream.getvalue()))) == ([(7,)], [])
    assert read(FileSpout("a.avro", format=Raw())) == ([(stream.getvalue(),)], [])


def test_a_file_without_a_header(file):
    assert read(FileSpout(file("a.csv", "1;2\n"), outputs=["a", "b"], format=Csv(header=False))) == ([("1", "2")], [])
    assert "header=False" in read(FileSpout("a.csv", outputs=["a", "b"]))[1][0][1]


@pytest.mark.parametrize(
    ("path", "how", "message"),
    [
        ("nothing/*.csv", {}, "no file matches"),
        ("nothing/*.csv", {"follow": True}, "outputs="),
        ("book.csv", {}, "Save a spreadsheet as CSV"),
        ("book.csv", {"format": "csv"}, r"Csv\(\)"),
        ("book.csv", {"of": int}, "dataclass"),
    ],
)
def test_mistakes_are_refused_at_once(file, path, how, message):
    file("book.csv", b"PK\3\4")
    with pytest.raises(UsageError, match=message):
        FileSpout(path, **how)
