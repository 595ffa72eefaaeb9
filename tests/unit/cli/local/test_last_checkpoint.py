"""A local run does not wait for the checkpoint interval once its input has ended."""

import json
from pathlib import Path

import pytest

from rainband import Tumbling
from rainband.sinks import FileSink
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder

ROWS = [["tea", 1], ["jam", 2], ["tea", 3]]
COUNTS = {"all": lambda keyed: keyed.count().final(), "window": lambda keyed: keyed.window(Tumbling(60), 0).count()}


@pytest.mark.parametrize("workers", [1, 2])
@pytest.mark.parametrize("count", COUNTS.values(), ids=COUNTS)
def test_results_are_written_without_waiting_for_the_interval(tmp_path, monkeypatch, count, workers):
    monkeypatch.chdir(tmp_path)
    builder = StreamBuilder("items", config={"topology.checkpoint.interval.secs": 3600, "topology.workers": workers})
    rows = builder.source(IterableSpout(ROWS, outputs=["item", "at"], event_time="at"))
    count(rows.key_by("item")).write(FileSink("out"))
    builder.run(timeout_s=30)
    written = [json.loads(line) for path in Path("out").glob("*.jsonl") for line in path.read_text().splitlines()]
    assert sorted((row["key"], row["value"]) for row in written) == [("jam", 1), ("tea", 2)]
