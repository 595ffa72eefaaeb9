"""What `print()` shows, which elements `drop_none()` keeps, and how a total is read."""

from dataclasses import dataclass

import pytest

from rainband import complete_topology
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder, run_stream


@dataclass
class Order:
    item: str
    cents: int


def printed(stream, capsys):
    stream.print()
    assert list(complete_topology(stream.builder.create_topology()).errors()) == []
    return capsys.readouterr().out.splitlines()


@pytest.mark.parametrize(
    ("element", "line"),
    [
        ({"item": "tea", "cents": 3}, '{"item":"tea","cents":3}'),
        ({"value": {"cents": 3}}, '{"value":{"cents":3}}'),
        ({"note": "one\ntwo}"}, '{"note":"one\\ntwo}"}'),
        ({7: "tea"}, '{"7":"tea"}'),
        ({}, "{}"),
        (Order("tea", 3), '{"item":"tea","cents":3}'),
        ([{"cents": 3}], '{"value":[{"cents":3}]}'),
        ("{}", '{"value":"{}"}'),
        (None, '{"value":null}'),
    ],
    ids=repr,
)
def test_dicts_and_models_are_flat_after_a_step(element, line, capsys):
    assert printed(StreamBuilder("shop").source([1]).map(lambda _: element), capsys) == [line]


def test_a_source_may_mix_dicts_with_other_elements(capsys):
    elements = StreamBuilder("shop").source([{"item": "tea"}, 3, {"cents": 4}])
    assert printed(elements, capsys) == ['{"item":"tea"}', '{"value":3}', '{"cents":4}']


def test_a_field_named_value_keeps_its_name(capsys):
    rows = StreamBuilder("shop").source(IterableSpout([[{"cents": 3}]], outputs=["value"]))
    assert printed(rows, capsys) == ['{"value":{"cents":3}}']


def test_a_total_keeps_its_key_beside_a_dict(capsys):
    totals = StreamBuilder("shop").source(["tea"]).key_by(str).agg({"orders": "count"})
    assert printed(totals, capsys) == ['{"key":"tea","value":{"orders":1}}']


def test_drop_none_keeps_other_false_elements():
    elements = [0, None, "", False, [], None]
    assert run_stream(StreamBuilder("shop").source(range(6)).map(lambda at: elements[at]).drop_none()) == [
        0,
        "",
        False,
        [],
    ]


def test_reading_a_total_by_name_says_how_to_unpack_it():
    totals = StreamBuilder("shop").source(["tea"]).key_by(str).count()
    with pytest.raises(AttributeError, match="key, value = total"):
        run_stream(totals.map(lambda total: total.key))
