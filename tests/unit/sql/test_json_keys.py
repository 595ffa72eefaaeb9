"""NULLs in JSON make a table look for other spellings of their columns, whatever else the records have."""

import json

import pyarrow as pa
import pytest

from rainband.formats import Json
from rainband.sources import Block
from rainband.sql.plan import Table
from rainband.sql.running.scan.decoding import TableDecoder
from rainband.sql.running.scan.json_keys import list_keys

OTHER_FIELDS = {
    "flat": lambda n: {"note": "x"},
    "map": lambda n: {"items": {f"sku{n}": 1}},
    "keys": lambda n: {f"sku{n}": 1},
}


def block_of(rows):
    return Block([json.dumps(row).encode() for row in rows], list, str, layout=Json())


@pytest.mark.parametrize("kind", OTHER_FIELDS)
def test_unread_fields_take_little_memory_and_hide_no_spelling(kind):
    decoder = TableDecoder(Table("orders", {"id": "BIGINT", "coupon": "VARCHAR"}, "file"), ["id", "coupon"])
    rows = [{"id": n, "coupon": None, **OTHER_FIELDS[kind](n)} for n in range(1000)]
    usual_pool = pa.default_memory_pool()
    for _ in range(2):  # the second batch may take a single pass
        before = usual_pool.total_bytes_allocated()
        assert decoder._at_once([block_of(rows)])["coupon"].null_count == 1000
        assert usual_pool.total_bytes_allocated() - before < 1_000_000
    table = decoder._at_once([block_of([*rows, {"id": 0, "Coupon": "x"}])])
    if decoder.text_scanner.plan is None:
        assert table is None
    else:
        assert table["coupon"][-1].as_py() == "x"


def test_only_top_level_keys_are_listed():
    assert list_keys(b'{"a": {"b": 1}}\n\n{"c": NaN}\n') == list_keys(b'{"a": {"b": 1}}\n{"c": 1}') == {"a", "c"}
    with pytest.raises(ValueError, match="not an object"):
        list_keys(b'{"a": 1}\n[1]')
