"""A keyed sink keeps replaced rows only in packed form, and loses nothing by that."""

import sqlite3
from contextlib import closing
from datetime import UTC, datetime
from decimal import Decimal

import pytest
from msgspec import UNSET

from rainband import LocalCluster, TopologyBuilder, Tuple
from rainband.messaging.codec.other_fields import with_other_fields
from rainband.runtime.checkpoints.files import INPUTS, encode_record, read_chain
from rainband.runtime.checkpoints.pieces import END
from rainband.sinks import SqlSink
from rainband.sources import IterableSpout
from rainband.state.inputs import inputs_of
from rainband.topology.tuples import Source, make_tuple
from rainband.worker.bolts.sinks.gathering import PACK_AT_ONCE, Gathering

COUNTS, NAMES = Source("a", "default", 1, ("key", "n"), 1), Source("b", "default", 2, ("name", "key"), 2)
MANY = [Tuple((n % 2, n), COUNTS) for n in range(PACK_AT_ONCE)]
NEWEST = [tup.values for tup in MANY[-2:]]


def values(tups):
    return [tup.values for tup in tups]


@pytest.mark.parametrize(
    "value", [1.0, True, b"x", [1, {"a": None}], (1,), {1: 2}, 2**70, "\ud83d", Decimal(1), datetime.now(UTC)], ids=type
)
def test_a_saved_tuple_comes_back_with_its_types(value):
    record = encode_record((7, INPUTS, inputs_of([Tuple((1, value), COUNTS), Tuple(("ann", 1), NAMES)])))
    [(_, _, inputs)] = read_chain(["file"], {"file": record + END}.get)
    assert repr(inputs) == repr([(1, 1, (1, value)), (2, 2, ("ann", 1))])


def test_only_the_newest_rows_stay_tuples():
    gathering = Gathering(["key"])
    for _ in range(10):
        gathering.add(MANY)
    assert values(gathering.to_write()) == NEWEST
    assert values(gathering.all_tuples()) == values(MANY) * 10
    assert gathering.weight < gathering.count / 10


@pytest.mark.slow
@pytest.mark.parametrize("last_key", ["ann", 1, None])
def test_rows_are_replaced_among_so_many_keys_that_their_entries_are_prefetched(last_key):
    keys = [*map(str, range(50 * PACK_AT_ONCE - 1)), last_key]  # a dict's slots grow from two bytes to four
    gathering = Gathering(["key"])
    for n in (1, 2):
        for start in range(0, len(keys), PACK_AT_ONCE):
            gathering.add([Tuple((key, n), COUNTS) for key in keys[start : start + PACK_AT_ONCE]])
    assert values(gathering.to_write()) == [(key, 2) for key in keys]


def test_one_large_row_among_small_ones_has_its_weight():
    gathering = Gathering()
    gathering.add([*MANY[:7], Tuple((1, bytes(2_000_000)), COUNTS), *MANY])
    assert gathering.weight > 10 * gathering.count


@pytest.mark.parametrize("odd", [Tuple(("ann", 1), NAMES), Tuple(([1], 1), COUNTS), Tuple((1, UNSET), COUNTS)])
def test_a_row_that_sets_other_columns_replaces_none(odd):
    gathering = Gathering(["key"])
    gathering.add([*MANY, odd])
    gathering.add(MANY)
    assert values(gathering.to_write())[-5:] == [*NEWEST, odd.values, *NEWEST]
    assert values(gathering.all_tuples()) == values([*MANY, odd, *MANY])


def test_only_a_record_with_other_fields_is_not_replaced():
    source = Source("a", "default", 1, ("key", "n"), 1, has_remainder=True)
    plain = [make_tuple((*tup.values, None), source, None) for tup in MANY]
    wider = make_tuple((1, -1, with_other_fields((), {"code": 500}).remainder), source, None)
    gathering = Gathering(["key"])
    gathering.add([*plain, wider, *plain])
    assert values(gathering.to_write()) == [*NEWEST, (1, -1), *NEWEST]


def run(sink, rows):
    builder = TopologyBuilder("counts")
    builder.set_spout("rows", IterableSpout(rows, outputs=["key", "n"]))
    builder.set_bolt("store", sink).global_grouping("rows")
    with LocalCluster(virtual_clock=True, seed=1) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_drained(600)
        return running.statistics().components["store"]


def test_a_replaced_row_is_written_if_the_newer_ones_are_refused(tmp_path, monkeypatch):
    sizes, write = [], SqlSink.write
    monkeypatch.setattr(SqlSink, "write", lambda sink, tups, batch: sizes.append(len(tups)) or write(sink, tups, batch))
    rows = [("ann", 1), ("ann", 2), ("ann", -1), ("ann", -2)] + [("ben", n) for n in range(3000)]
    with closing(sqlite3.connect(tmp_path / "db")) as database:
        database.execute("CREATE TABLE counts (key TEXT PRIMARY KEY, n INTEGER CHECK (n >= 0))")
        store = run(SqlSink("counts", url=f"sqlite:///{tmp_path}/db", key=["key"]), rows)
        assert sorted(database.execute("SELECT * FROM counts")) == [("ann", 2), ("ben", 2999)]
    assert (store.dead_letters, store.queued) == (2, 0)
    assert sizes[0] < sizes[1]


def test_an_overridden_write_sees_every_tuple(tmp_path):
    seen = []

    class Watched(SqlSink):
        def write(self, tups, batch):
            seen.extend(values(tups))

    rows = [("ben", n) for n in range(3000)]
    run(Watched("counts", url=f"sqlite:///{tmp_path}/db", key=["key"]), rows)
    assert seen == rows


def test_a_key_that_comes_back_after_a_truncate_stays(tmp_path):
    rows = [("ann", 1), ("eva", 1), (None, -2), ("ann", 1)] + [("ben", 1)] * 3000
    run(SqlSink("names", url=f"sqlite:///{tmp_path}/db", key=["key"], delete_if={"n": -1}, truncate_if={"n": -2}), rows)
    with closing(sqlite3.connect(tmp_path / "db")) as database:
        assert sorted(database.execute("SELECT * FROM names")) == [("ann",), ("ben",)]
