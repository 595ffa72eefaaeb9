"""Checkpoints store a sink's rows by column, and give the same rows back."""

import pickle
import pickletools
from datetime import UTC, date, datetime
from decimal import Decimal
from random import Random
from uuid import UUID

import pytest

from kit.odd_values import draw_column
from rainband.runtime.checkpoints.files import SINK, encode_record, read_chain
from rainband.runtime.checkpoints.pieces import END
from rainband.state.packed_lists import ROWS_AT_ONCE, pack_list
from rainband.state.pickles import dumps


def restore(inputs):
    record = encode_record((7, SINK, [(1, "store-1", inputs)]))
    [(_, _, [(_, _, restored)])] = read_chain(["file"], {"file": record + END}.get)
    return restored


@pytest.mark.slow
def test_odd_rows_come_back_with_their_types():
    for seed in range(200):
        random = Random(seed)
        count = 50 if seed % 50 else 2 * ROWS_AT_ONCE + 3
        rows = zip(*[draw_column(random, count) for _ in range(3)], strict=True)
        inputs = [(1, 2, row) if random.random() < 0.6 else (3, 4, ({"a": row[0], "b": row[1]},)) for row in rows]
        assert repr(restore(inputs)) == repr(inputs), seed


def test_the_pickle_has_no_call_for_each_value_and_needs_no_particular_release():
    rows = [(UUID(int=n), datetime.fromtimestamp(n, UTC), {"lines": [Decimal(n)], "day": date.max}) for n in range(400)]
    inputs = [b"packed rows", *[(1, 2, row) for row in rows]]
    data = dumps(pack_list(inputs))
    assert pickle.loads(data) == inputs
    assert sum(code.name in ("REDUCE", "NEWOBJ") for code, _, _ in pickletools.genops(data)) < 60
    assert b"rainband" not in data
    assert b"_core" not in data


@pytest.mark.parametrize("look_up", [lambda row: row["text"], lambda row: row, dict, lambda row: list(row["parts"])])
def test_shared_values_are_stored_once(look_up):
    table = [{"text": f"{n:4000}", "parts": [UUID(int=part) for part in range(30)]} for n in range(20)]
    inputs = [(1, 2, (Decimal(n), look_up(table[n % 20]))) for n in range(1200)]
    assert len(dumps(pack_list(inputs))) <= len(dumps(inputs))
    assert restore(inputs) == inputs
