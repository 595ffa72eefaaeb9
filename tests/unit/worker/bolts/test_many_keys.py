"""With thousands of text keys, compiled code reads the dicts of state and timers ahead of the calls."""

import json

import pytest

from rainband import LocalCluster
from rainband.sinks import FileSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

KEYS = 3500  # enough for a dict whose entries are prefetched


def add(old, new):
    return {"key": old["key"], "n": old["n"] + new["n"]}


@pytest.mark.slow
@pytest.mark.parametrize("odd_key", ["ann", 1])
def test_each_of_many_keys_keeps_its_own_state_and_timer(odd_key, tmp_path):
    keys = [*map(str, range(KEYS)), odd_key, *map(str, range(KEYS, KEYS + 100))]
    (tmp_path / "rows.jsonl").write_text("".join(json.dumps({"at": at}) + "\n" for at in [*range(len(keys))] * 2))
    builder = StreamBuilder("many")
    rows = builder.source(FileSpout(str(tmp_path / "rows.jsonl"))).map(lambda row: {"key": keys[row["at"]], "n": 1})
    rows.key_by("key").reduce(add).final().map(lambda pair: pair[1]).write(FileSink(str(tmp_path / "out")))
    with LocalCluster(virtual_clock=True, check_values=False, burst=8) as cluster:
        cluster.submit(builder.create_topology()).wait_drained(60)
    written = [json.loads(line) for path in tmp_path.glob("out/*.jsonl") for line in path.read_text().splitlines()]
    assert len(written) == len(keys)
    assert {row["key"]: row["n"] for row in written} == dict.fromkeys(keys, 2)
