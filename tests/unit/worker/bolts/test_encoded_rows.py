"""A JSON file sink encodes small rows as they arrive, and keeps them only as bytes."""

import json
from functools import partial

import pytest

from kit.shortcuts import count_encoded_rows, use_small_blocks
from rainband import Bolt, LocalCluster, TopologyBuilder
from rainband.formats.json.whole_lines import encode_lines
from rainband.sinks import FileSink
from rainband.sources import FileSpout
from rainband.state.inputs import unpacked_inputs
from rainband.streams import StreamBuilder
from rainband.topology.rows.encoded_rows import EncodedBlock, EncodedRows
from rainband.topology.tuples import Source, Tuple
from rainband.worker.bolts.sinks.gathering import Gathering
from rainband.worker.bolts.sinks.sink_batch import batch_of

SOURCES = [Source("steps", "default", task, ("n", "text")) for task in (1, 2)]
ENCODE = partial(encode_lines, times=None)


def make_tuples(count, text=lambda n: "rain"):
    return [Tuple((n, text(n)), SOURCES[n // 3 % 2]) for n in range(count)]


def gather(tups, encode=ENCODE):
    gathered = Gathering(encode=encode)
    for start in range(0, len(tups), 5):
        gathered.add(tups[start : start + 5])
    return gathered


def describe(tups):
    return [(tup.task, tup.values) for tup in tups]


def write_numbers(folder, count):
    (folder / "rows.jsonl").write_text("".join(f'{{"n": {n}}}\n' for n in range(count)))
    return FileSpout(str(folder / "rows.jsonl"))


@pytest.fixture
def small_blocks(monkeypatch):
    use_small_blocks(monkeypatch, 10)


@pytest.mark.parametrize("odd", ["rain", 2**64, "\ud800", float("nan"), b"\xff", [1, {"a": None}]], ids=ascii)
def test_a_batch_with_blocks_is_written_saved_and_weighed_like_its_tuples(odd, small_blocks):
    tups = make_tuples(35, lambda n: odd if n == 12 else "é\u2028")
    gathered, plain = gather(tups), gather(tups, None)
    batch = batch_of(gathered, 1, "name", 0.0)
    assert isinstance(batch.tups, EncodedRows)
    assert b"".join(ENCODE(batch.tups)).count(b"\n") == batch.count == 35
    assert [*map(json.loads, b"".join(ENCODE(batch.tups)).splitlines())] == [
        *map(json.loads, b"".join(ENCODE(tups)).splitlines())
    ]
    assert repr(gathered.to_save()) == repr(plain.to_save())
    assert repr(unpacked_inputs(batch.to_save())) == repr(unpacked_inputs(plain.to_save()))
    assert repr(describe(batch.tups)) == repr(describe(tups))
    assert gathered.weight == plain.weight


def test_only_the_blocks_that_are_asked_for_become_tuples_again_and_only_once(small_blocks):
    batch = batch_of(gather(make_tuples(35)), 1, "name", 0.0)
    batch.to_save()
    assert [tup["n"] for tup in batch.tups[-7:]] == list(range(28, 35))
    blocks = [part for part in batch.tups.parts if isinstance(part, EncodedBlock)]
    assert ["tuples" in vars(block) for block in blocks] == [False, False, True]
    assert batch.tups[28] is list(batch.tups)[28]


def test_merged_and_split_batches_keep_their_order(small_blocks):
    tups = make_tuples(60)
    older = gather(tups[:25])
    older.extend(gather(tups[25:]))
    assert describe(batch_of(older, 1, "name", 0.0).tups) == describe(tups)
    assert [row[0] for _, _, row in unpacked_inputs(older.to_save())] == list(range(60))
    assert [describe(part.all_tuples()) for part in older.split(13)] == [describe(tups[:13]), describe(tups[13:])]


def test_large_rows_stay_tuples_because_a_block_would_have_them_twice(small_blocks):
    tups = make_tuples(20, lambda n: "x" * 2000)
    assert gather(tups).to_write() == tups


def test_rows_that_cannot_be_encoded_stay_tuples(small_blocks):
    def refuse(tups):
        raise ValueError("cannot be encoded")

    tups = make_tuples(20)
    assert gather(tups, refuse).to_write() == tups


@pytest.mark.slow
def test_most_rows_of_a_backlog_are_encoded_early(tmp_path, monkeypatch):
    sizes = count_encoded_rows(monkeypatch)
    builder = StreamBuilder("backlog")
    rows = builder.source(write_numbers(tmp_path, 6000))
    rows.map(lambda row: {"n": row["n"]}).write(FileSink(str(tmp_path / "out")))
    with LocalCluster(virtual_clock=True, check_values="sample", burst=8) as cluster:
        cluster.submit(builder.create_topology()).wait_drained(60)
    assert sum(sizes) > 0.8 * 6000


class ReusesList(Bolt):
    outputs = ("numbers",)

    def execute(self, tup):
        numbers = [tup["n"]]
        self.emit([numbers])
        if tup["n"] == 1:
            self.first = numbers
        if tup["n"] == 2:
            self.first.append("later")


def test_a_local_run_reports_a_row_that_changed_before_it_was_encoded(tmp_path, small_blocks):
    builder = TopologyBuilder("changed")
    builder.set_spout("rows", write_numbers(tmp_path, 40))
    builder.set_bolt("reuse", ReusesList()).shuffle_grouping("rows")
    builder.set_bolt("out", FileSink(str(tmp_path / "out"))).shuffle_grouping("reuse")
    with LocalCluster(virtual_clock=True, burst=8) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_drained(60)
        assert "changed values after it emitted them" in str(running.errors())
