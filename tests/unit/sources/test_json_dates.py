"""As in a CSV file, the first records of a JSON file settle whether the day or the month comes first."""

import json
from dataclasses import dataclass
from datetime import date

import pytest

from rainband import TopologyBuilder, complete_topology
from rainband.sources import FileSpout


@dataclass
class Sale:
    day: date


def read(path):
    builder = TopologyBuilder("sales")
    builder.set_spout("sales", FileSpout(path, of=Sale))
    return sorted(day for (day,) in complete_topology(builder.create_topology()).emitted("sales"))


def lines(*days):
    return "".join(json.dumps({"day": day}) + "\n" for day in days)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (lines("04/03/2025", "25/03/2025"), [date(2025, 3, 4), date(2025, 3, 25)]),
        (json.dumps([{"Day": "04/03/2025"}, {"Day": "03/25/2025"}]), [date(2025, 3, 25), date(2025, 4, 3)]),
        (lines("04/03/2025", None, "2025-03-01"), [date(2025, 3, 1)]),
        (lines("04/03/2025", "25/03/2025", "03/26/2025"), [date(2025, 3, 25), date(2025, 3, 26)]),
    ],
    ids=["day first", "month first in an array", "nothing settles it", "they disagree"],
)
def test_an_ambiguous_date_is_read_only_if_others_settle_it(tmp_path, text, expected):
    (tmp_path / "sales.json").write_text(text)
    assert read(tmp_path / "sales.json") == expected


def test_one_file_does_not_settle_another(tmp_path):
    (tmp_path / "a.jsonl").write_text(lines("25/03/2025"))
    (tmp_path / "b.jsonl").write_text(lines("04/03/2025"))
    assert read(tmp_path) == [date(2025, 3, 25)]
