"""The state of results that change, and how a terminal shows them."""

from collections import Counter

import numpy as np
import pyarrow as pa
import pytest

from rainband.cli.commands.sql import LiveTable, _note
from rainband.sql import Query
from rainband.sql.database import connect
from rainband.sql.plan import HASH, WEIGHT
from rainband.sql.running.hashing import are_lone, hashes_of, stable_order
from rainband.sql.running.operators import store


class OneBucket(dict):
    def buckets_in(self, hashes):
        return [slice(0, len(hashes))] if len(hashes) else []

    def read(self, record):
        return self.get(record, b"")

    def write(self, record, data):
        self[record] = data


@pytest.mark.slow
@pytest.mark.parametrize("sweeps", [False, True])
def test_a_store_has_the_sum_of_its_changes_also_in_the_middle_of_a_merge(monkeypatch, sweeps):
    monkeypatch.setattr(store, "STEP_ROWS", 300)
    monkeypatch.setattr(store, "MERGE_EFFORT", 3)
    dice, truth, records = np.random.default_rng(1), Counter(), OneBucket()
    kept, merging = store.Store(records, "rows", connect(), {"n": "BIGINT"}, page_bytes=1000), 0
    for _ in range(60):
        numbers = np.unique(dice.integers(3000, size=dice.choice([3, 200])))
        weights = [-1 if truth[number] else 1 for number in numbers.tolist()]
        truth.update(dict(zip(numbers.tolist(), weights, strict=True)))
        kept.add(pa.table({"n": numbers, HASH: (numbers % 40).astype(np.uint64), WEIGHT: weights}))
        merging += any(run.role for run in kept._runs())
        if sweeps:
            taken = kept.take_next(100)
            assert not len(kept.get(np.unique(taken[HASH].to_numpy())))
            kept.add(taken)
        found = Counter()
        for row in kept.get(np.arange(0, 40, 7, dtype=np.uint64)).to_pylist():
            found[row["n"]] += row[WEIGHT]
        assert found == Counter({number: weight for number, weight in truth.items() if number % 40 % 7 == 0})
    assert merging
    assert len(kept.clear()) < 3 * truth.total()
    assert not any(data for record, data in records.items() if record != "rows cursor")


def test_sweeps_take_a_few_rows_at_a_time_and_reach_all():
    kept = store.Store(OneBucket(), "rows", connect(), {"n": "BIGINT"}, page_bytes=1000)
    kept.add(pa.table({"n": range(1000), HASH: np.arange(1000, dtype=np.uint64) << np.uint64(54), WEIGHT: [1] * 1000}))
    visits = Counter()
    for _ in range(22):
        taken = kept.take_next(100)
        assert len(taken) < 200
        visits.update(taken["n"].to_pylist())
        kept.add(taken)
    assert min(visits[number] for number in range(1000)) >= 2


def test_equal_keys_have_one_hash_wherever_they_stand():
    values = "n, n::TEXT, n::DECIMAL(9, 2), n > 1, to_timestamp(n), [n, NULL], {'a': [n]}, to_days(n), (n - m) * 0e0"
    table = connect().sql(f"SELECT {values} FROM (VALUES (1, 0), (NULL, 0), (2, 0), (1, 5)) t(n, m)").to_arrow_table()
    table = table.rename_columns(names := list("abcdefghi"))
    first, *others, last = hashes_of(table, names).tolist()
    assert first == last == hashes_of(table[3:], names)[0]
    assert first not in others


def test_hashes_stay_as_they_are_in_stored_state():
    assert hashes_of(pa.table({"n": [7, None], "k": ["a", "é"]}), ["n", "k"]).tolist() == [
        16499909927754528823,
        12124214117649680727,
    ]


@pytest.mark.parametrize("size", [0, 1, 2, 255, 256, 1000])
def test_the_stable_order_keeps_equal_numbers_in_place_and_tells_close_ones_apart(size):
    dice = np.random.default_rng(size)
    low_bits = dice.integers(0, 4, size)
    hashes = dice.choice(np.array([0, 2**40, 2**63, 2**64 - 4], np.uint64), size) + low_bits.astype(np.uint64)
    for numbers in (hashes, low_bits):
        assert stable_order(numbers).tolist() == sorted(range(size), key=numbers.tolist().__getitem__)


def test_a_row_is_lone_if_neither_table_repeats_its_hash():
    rows = pa.table({HASH: pa.chunked_array([[2**64 - 1, 5], [2**64 - 2, 5, 7]], pa.uint64())})
    others = pa.table({HASH: pa.array([2**64 - 2, 9, 9], pa.uint64())})
    assert are_lone(rows, others).tolist() == [True, False, False, False, True]
    assert are_lone(rows[:0], others).tolist() == []


def test_a_terminal_shows_the_current_rows(capsys):
    table = LiveTable({"n": "BIGINT", "op": "VARCHAR"})
    table.show([(10, "insert"), (1, "insert")], "")
    table.show([(1, "delete"), (9, "insert")], "")
    assert capsys.readouterr().out == " n\n 1\n10\n\x1b[3F\x1b[J n\n 9\n10\n"


@pytest.mark.parametrize("key", ["2", "n", "sum(v)"])
def test_a_live_table_is_in_the_order_of_its_query(capsys, key):
    source = "CREATE TABLE a (k TEXT, v INT) WITH (connector = 'webhook', port = 1);"
    query = Query(f"{source} SELECT k, sum(v) AS n FROM a GROUP BY k ORDER BY {key} DESC LIMIT 9")
    rows = zip("abcd", [None, -10, 9, 10], ["insert"] * 4, strict=True)
    LiveTable(query.columns, query.sorted_by).show(list(rows), "")
    assert capsys.readouterr().out.split()[::2] == list("kdcba")


def test_a_live_table_does_not_erase_an_error(capsys):
    table = LiveTable({"n": "BIGINT", "op": "VARCHAR"})
    table.show([(1, "insert")], "")
    _note("a row was given up")
    table.show([(2, "insert")], "")
    assert capsys.readouterr().out == "n\n1\nn\n1\n2\n"
