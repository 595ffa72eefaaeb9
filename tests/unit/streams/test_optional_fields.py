"""An element is the whole record in each format, and `agg` and `rolling` read a field that it lacks as None."""

import csv
import json
from dataclasses import dataclass
from datetime import date

import pytest

from rainband import EventTime, Sliding, Tumbling, UnknownField, ValueRefused
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder, run_stream

WITHOUT_TIPS = [{"card": "a", "at": 1}, {"card": "b", "at": 2}]
WITH_TIPS = [{"card": "a", "at": 3, "tip": 2}, {"card": "a", "at": 4, "tip": 3}]
AGGREGATES = {"n": "count", "tips": ("tip", "count"), "kinds": ("tip", "distinct")}


@dataclass
class Payment:
    card: str
    at: int
    tip: int | None = None


def write_json(path, records):
    path.write_text("".join(json.dumps(record) + "\n" for record in records))


def write_csv(path, records):
    with path.open("w", newline="") as file:
        writer = csv.DictWriter(file, records[0])
        writer.writeheader()
        writer.writerows(records)


def write_parquet(path, records):
    pyarrow, parquet = pytest.importorskip("pyarrow"), pytest.importorskip("pyarrow.parquet")
    parquet.write_table(pyarrow.Table.from_pylist(records), path)


def write_avro(path, records):
    fields = [{"name": name, "type": "string" if name == "card" else "long"} for name in records[0]]
    with path.open("wb") as file:
        pytest.importorskip("fastavro").writer(file, {"type": "record", "name": "Payment", "fields": fields}, records)


WRITERS = {"jsonl": write_json, "csv": write_csv, "parquet": write_parquet, "avro": write_avro}


def read(folder, files, suffix="jsonl", **options):
    for number, records in enumerate(files):
        WRITERS[suffix](folder / f"{number}.{suffix}", records)
    return StreamBuilder("tips").source(FileSpout(f"{folder}/*.{suffix}", event_time="at", **options))


@pytest.mark.slow
@pytest.mark.parametrize("suffix", WRITERS)
def test_a_function_sees_the_column_of_a_later_file(tmp_path, suffix):
    tips = read(tmp_path, [WITHOUT_TIPS, WITH_TIPS], suffix).map(lambda row: int(row.get("tip") or 0))
    assert sorted(run_stream(tips)) == [0, 0, 2, 3]


def test_a_later_file_keeps_columns_without_a_name_of_their_own(tmp_path):
    (tmp_path / "1.csv").write_text("card\na\n")
    (tmp_path / "2.csv").write_text(",card,tip,tip,\n0,b,2,3,\n")
    rows = run_stream(StreamBuilder("tips").source(FileSpout(f"{tmp_path}/*.csv")).map(dict))
    assert rows == [{"card": "a"}, {"card": "b", "column_1": "0", "tip": "2", "tip_4": "3"}]


@pytest.mark.slow
@pytest.mark.parametrize("suffix", WRITERS)
@pytest.mark.parametrize("files", [[WITHOUT_TIPS, WITH_TIPS], [WITH_TIPS, WITHOUT_TIPS]], ids=["later", "first"])
def test_rolling_does_not_depend_on_the_first_file(tmp_path, suffix, files):
    rolling = read(tmp_path, files, suffix).key_by("card").rolling({60: AGGREGATES}, lateness_s=10)
    results = sorted((int(row["at"]), row["n"], row["tips"]) for row in run_stream(rolling))
    assert results == [(1, 1, 0), (2, 1, 0), (3, 2, 1), (4, 3, 2)]


@pytest.mark.slow
@pytest.mark.parametrize("window", [None, Tumbling(60), Sliding(60, every_s=30)], ids=["total", "tumbling", "sliding"])
def test_agg_needs_the_field_in_only_one_of_its_tasks(tmp_path, window):
    cards = read(tmp_path, [WITHOUT_TIPS, WITH_TIPS]).key_by("card")
    aggregates = {"n": "count", "tips": ("tip", "sum")}
    results = (cards.window(window, lateness_s=10) if window else cards).agg(aggregates, parallelism=4)
    last = {key: value for key, value, *_ in run_stream(results)}
    assert last == {"a": {"n": 3, "tips": 5}, "b": {"n": 1, "tips": None}}


@pytest.mark.slow
@pytest.mark.parametrize(
    "step",
    [lambda cards: cards.agg(AGGREGATES), lambda cards: cards.rolling({60: AGGREGATES}, lateness_s=0)],
    ids=["agg", "rolling"],
)
def test_a_run_fails_if_no_record_had_the_field_unless_it_is_declared(tmp_path, step):
    with pytest.raises(UnknownField, match="had the field 'tip'"):
        run_stream(step(read(tmp_path, [WITHOUT_TIPS]).key_by("card")))
    declared = read(tmp_path, [WITHOUT_TIPS], of=Payment)
    assert len(run_stream(step(declared.key_by("card")))) == 2


@pytest.mark.parametrize("day", ["2025-10-26", date(2025, 10, 26)])
def test_a_date_gets_the_advice_to_use_utc_for_rolling(day):
    with pytest.raises(ValueRefused, match=r'zone="UTC"\)\. If rolling\(\) reads these dates, use UTC'):
        EventTime("day").seconds(day)


def test_a_time_of_day_gets_no_such_advice():
    with pytest.raises(ValueRefused, match=r'zone="UTC"\)\.?$'):
        EventTime("at").seconds("2025-10-26 09:30")
