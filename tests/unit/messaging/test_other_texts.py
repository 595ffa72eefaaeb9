"""The other columns of a CSV file are encoded without the general codec, and must give the same bytes."""

import pytest

from rainband.messaging.codec.other_fields import with_other_fields, with_other_texts


@pytest.mark.parametrize("cell", ["50", "", "é" * 300, "half an emoji \ud83d"], ids=len)
def test_columns_of_text_give_the_remainders_of_any_other_fields(cell):
    rows = with_other_texts([(1,), (2,)], ["refund", "note"], [[cell, "7"], ["", "late"]])
    others = [{"refund": cell or None, "note": None}, {"refund": "7", "note": "late"}]
    assert rows == [(1,), (2,)]
    assert [row.remainder for row in rows] == [with_other_fields((0,), fields).remainder for fields in others]
