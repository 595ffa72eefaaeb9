"""A query that only looks up constant keys in a map reads a struct, and has the results that it has with the map."""

from random import Random

import pyarrow as pa
import pytest

from kit.queries import bag, in_duckdb, run, table
from rainband.sql.database import connect, typed
from rainband.sql.plan import INPUT, Table
from rainband.sql.running.execution.map_keys import narrow_maps
from rainband.sql.running.execution.narrowing import MapEntries
from rainband.sql.running.execution.statements import FEW_ROWS
from rainband.sql.running.execution.steps import Step, as_rows
from rainband.sql.running.scan.computed_columns import Completion

COLUMNS = "id BIGINT, labels MAP(TEXT, TEXT), sizes MAP(TEXT, BIGINT)"
KEYS = ["shop", "Shop", "till", 'it\'s "a"', "größe", "", "any"]
TEXT_MAP = pa.map_(pa.string(), pa.string())
ROW_COUNT = FEW_ROWS + 200


def draw_map(random, values):
    if random.random() < 0.1:
        return None
    return {key: random.choice([None, *values]) for key in random.sample(KEYS, random.randrange(5))}


def draw_rows(row_count=ROW_COUNT):
    random = Random(0)
    return [
        {"id": number, "labels": draw_map(random, ["north", "7", ""]), "sizes": draw_map(random, [0, 3])}
        for number in range(row_count)
    ]


@pytest.fixture
def narrowed_keys(monkeypatch):
    """The keys of the structs that have been made, as a set of tuples."""
    seen = set()
    to_structs = MapEntries.to_structs
    monkeypatch.setattr(MapEntries, "to_structs", lambda self, keys: seen.add(tuple(keys)) or to_structs(self, keys))
    return seen


@pytest.mark.parametrize(
    ("query", "keys"),
    [
        ("SELECT id, labels['shop'], t.labels.till, labels['absent'] FROM t", [("absent", "shop", "till")]),
        ("""SELECT labels['it''s "a"'], labels['größe'] FROM t""", [("größe", 'it\'s "a"')]),
        ("SELECT id FROM t WHERE labels IS NOT NULL AND sizes IS NULL", [("any",)]),
        ("SELECT id % 3, count(labels), count(sizes) FILTER (id > 9) FROM t GROUP BY 1", [("any",)]),
        ("SELECT labels.Shop, sum(sizes['till']) FROM t GROUP BY ALL", [("Shop",), ("till",)]),
        ("WITH v AS (SELECT labels AS l FROM t) SELECT l['shop'], count(*) FROM v GROUP BY 1", [("shop",)]),
        ("SELECT id, n FROM t JOIN (VALUES ('north', 1)) v(k, n) ON k = labels['shop']", [("shop",)]),
        ("SELECT id, sizes FROM t WHERE labels['shop'] = 'north' AND sizes['till'] > 0", [("shop",)]),
        ("SELECT id FROM t", []),
        (f"SELECT {', '.join([f'labels.key_{number}' for number in range(20)])}, labels.shop FROM t", []),
        ("SELECT * FROM t WHERE labels['shop'] = 'north'", []),
        ("SELECT labels['shop'], labels['Shop'] FROM t", []),
        ("SELECT labels['shop'], labels[''] FROM t", []),
        ("SELECT labels['shop'], labels[if(id > 9, 'till', 'any')] FROM t", []),
        ("SELECT labels['shop'], cardinality(labels) FROM t", []),
        ("SELECT to_json(t)::TEXT FROM t WHERE labels['shop'] = 'north'", []),
        ("SELECT COLUMNS('lab.*')::TEXT FROM t WHERE labels['shop'] = 'north'", []),
        ("SELECT l['shop'], count(*) FROM (SELECT DISTINCT labels AS l FROM t) GROUP BY 1", []),
        ("SELECT labels['shop'], count(DISTINCT labels) FROM t GROUP BY 1", []),
    ],
)
def test_the_results_are_those_of_duckdb(tmp_path, narrowed_keys, query, keys):
    declaration = table(tmp_path, "t", draw_rows(), delay_s=None, columns=COLUMNS)
    outcome = run(declaration + query)
    assert bag(outcome.rows) == bag(in_duckdb(tmp_path, query, {"t": COLUMNS}))
    assert not outcome.dead
    assert narrowed_keys == set(keys)


def test_a_dead_letter_has_the_whole_map(tmp_path, narrowed_keys):
    rows = [{"id": number, "labels": {"till": "7"}} for number in range(ROW_COUNT)]
    rows[-5]["labels"] = {"till": "none", "shop": "north"}
    outcome = run(table(tmp_path, "t", rows, delay_s=None, columns=COLUMNS) + "SELECT sum(labels['till']::INT) FROM t")
    assert outcome.rows == [(7 * (ROW_COUNT - 1),)]
    (letter,) = outcome.dead
    assert "north" in str(letter.values)
    assert narrowed_keys == {("till",)}


@pytest.mark.parametrize("row_count", [50, 2 * FEW_ROWS])
def test_maps_stay_with_their_rows_beside_computed_columns_and_constraints(tmp_path, narrowed_keys, row_count):
    columns = "labels MAP(TEXT, TEXT), shop AS labels['shop'], id BIGINT NOT NULL, sizes MAP(TEXT, BIGINT) NOT NULL"
    rows = draw_rows(row_count)
    outcome = run(table(tmp_path, "t", rows, delay_s=None, columns=columns) + "SELECT * FROM t")
    good_rows = [row for row in rows if row["sizes"] is not None]
    shops = [(row["labels"] or {}).get("shop") for row in good_rows]
    expected = [(row["labels"], shop, row["id"], row["sizes"]) for row, shop in zip(good_rows, shops, strict=True)]
    assert outcome.rows == expected
    assert outcome.statistics.dead_letters == row_count - len(good_rows) > 0
    assert narrowed_keys == ({("shop",)} if row_count > FEW_ROWS else set())


@pytest.mark.parametrize("formula", ["COLUMNS('lab')", "#1"])
def test_a_formula_gets_the_whole_map_without_naming_it(tmp_path, formula):
    columns = f"labels MAP(TEXT, TEXT), shop AS labels['shop'], copied AS {formula}::TEXT"
    rows = [{"labels": {"shop": "north", "till": "7"}}] * 2 * FEW_ROWS
    outcome = run(table(tmp_path, "t", rows, delay_s=None, columns=columns) + "SELECT DISTINCT shop, copied FROM t")
    assert outcome.rows == [("north", "{shop=north, till=7}")]


def look_up_shops(maps):
    statement = f"""SELECT "labels"['shop'] FROM (SELECT {typed({"labels": "MAP(VARCHAR, VARCHAR)"})} FROM {INPUT})"""
    with connect() as connection:
        (rows,), bad = Step(connection, [statement]).compute(pa.table({"labels": maps}), as_rows)
    return [shop for (shop,) in rows], bad


def test_slices_of_several_batches_keep_their_rows(narrowed_keys):
    maps = pa.array([{"till": "x", "shop": str(number)} for number in range(ROW_COUNT)], TEXT_MAP)
    numbers = list(map(str, range(ROW_COUNT)))
    assert look_up_shops(maps[3:-3]) == (numbers[3:-3], {})
    assert look_up_shops(pa.chunked_array([maps[9:], maps[2:5]])) == (numbers[9:] + numbers[2:5], {})
    assert narrowed_keys == {("shop",)}


@pytest.mark.parametrize("value", [None, {}])
def test_a_batch_may_have_no_entries(value):
    assert look_up_shops(pa.array([value] * ROW_COUNT, TEXT_MAP)) == ([None] * ROW_COUNT, {})


@pytest.mark.parametrize("key", ["shop", "till"])
@pytest.mark.parametrize("size", [9, ROW_COUNT])
def test_a_map_that_repeats_a_key_fails_in_a_batch_of_any_size(key, size):
    maps = [[("shop", "north")]] * size + [[(key, "a"), ("other", "b"), (key, "c")]]
    shops, bad = look_up_shops(pa.array(maps, TEXT_MAP))
    assert shops == ["north"] * size
    assert list(bad) == [size]


def complete(maps, formula):
    columns = {"id": "BIGINT", "labels": "MAP(VARCHAR, VARCHAR)", "computed": "BIGINT"}
    rows = pa.table({"id": range(len(maps)), "labels": pa.array(maps, TEXT_MAP)})
    with connect() as connection:
        completion = Completion(connection, Table("t", columns, computed={"computed": formula}), has_clock=False)
        completed, bad = completion.complete(rows)
    assert completed.column_names == list(columns)
    return completed.to_pylist(), bad


@pytest.mark.parametrize(
    ("formula", "copies"), [("lag(id) OVER (PARTITION BY id % 7 ORDER BY id DESC)", 1), ("unnest([1, 2])", 2)]
)
def test_maps_follow_rows_that_a_formula_reorders_or_repeats(formula, copies):
    rows, bad = complete([{"shop": str(number)} for number in range(ROW_COUNT)], formula)
    assert (len(rows), bad) == (copies * ROW_COUNT, {})
    assert all(row["labels"] == [("shop", str(row["id"]))] for row in rows)


@pytest.mark.parametrize("size", [9, ROW_COUNT])
def test_a_source_with_a_computed_column_rejects_a_repeated_key(size):
    rows, bad = complete([[("shop", "north")]] * size + [[("till", "a"), ("till", "b")]], "id + 1")
    assert (len(rows), list(bad)) == (size, [size])


@pytest.mark.parametrize(
    ("item_type", "is_narrowed"),
    [("DECIMAL(9,2)", True), ("TIMESTAMP WITH TIME ZONE", True), ("UUID", False), ("VARCHAR[]", False)],
)
def test_only_items_that_need_no_cast_are_left_out(item_type, is_narrowed):
    statement = f"""SELECT "m"['a'] FROM (SELECT {typed({"m": f"MAP(VARCHAR, {item_type})"})} FROM {INPUT})"""
    _, maps = narrow_maps(statement)
    assert bool(maps) == is_narrowed
