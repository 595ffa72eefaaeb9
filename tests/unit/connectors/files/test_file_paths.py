"""`FileSpout(metadata=["path"])` tells which file each row came from."""

from dataclasses import dataclass

import pytest

from rainband import UsageError
from rainband.formats import Raw
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder, run_stream


@dataclass
class Sale:
    cents: int
    path: str
    note: str = "none"


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "a.csv").write_text("cents\n1\n")
    (tmp_path / "b.csv").write_text("cents\n2\n")


def test_whole_files():
    rows = run_stream(StreamBuilder("t").source(FileSpout("*.csv", format=Raw(), metadata=["path"])))
    assert [(row["path"], row["value"]) for row in rows] == [("a.csv", b"cents\n1\n"), ("b.csv", b"cents\n2\n")]


def test_the_model_of_a_stream_gets_the_path():
    rows = run_stream(StreamBuilder("t").source(FileSpout("*.csv", metadata=["path"]), of=Sale))
    assert rows == [Sale(1, "a.csv"), Sale(2, "b.csv")]


def test_mistakes():
    with pytest.raises(UsageError, match=r"some of \['path'\]"):
        FileSpout("*.csv", metadata=["name"])
    with pytest.raises(UsageError, match="both in metadata and a field"):
        FileSpout("*.csv", outputs=["path"], metadata=["path"])
