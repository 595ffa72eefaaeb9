"""Rows of a source that have passed a step cross to another worker in a flat form, and arrive unchanged."""

from datetime import date
from decimal import Decimal

import pytest

from rainband import LocalCluster, Tuple
from rainband.errors import WireError
from rainband.messaging.codec.wrapped_rows import read_template, template_of
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder
from rainband.streams.elements import Top, packed

PLAIN = [7, None, "é", 0.5, [1, {"a": b"x"}], date(2024, 2, 29), Decimal("1.50")]
OTHERS = [(1, 2), 1 << 70, "\ud83d", "x" * 20_000]
FIELDS = ("user", "value", "at")


def wrapped(*values, fields=("user", "n"), component="rows", stream="default"):
    return packed(Tuple.of(values, fields, component, stream, 5.0))


def remember(seen, row):
    return [*seen, (repr(row.values), row.fields, row.component, row.stream, row.time)], None


def crossed(values, has_two_sources=False):
    """What a keyed step has seen of these values, and what it should have seen."""
    rows = [(f"user {at % 8}", value, float(at)) for at, value in enumerate(values)]
    names = ["first", "second"][: 1 + has_two_sources]
    builder = StreamBuilder("wrapped", {"topology.workers": 2})
    first, *others = [builder.source(IterableSpout(rows, outputs=FIELDS, event_time="at"), name=name) for name in names]
    keyed = (first.merge(*others) if others else first).filter(bool).key_by("user")
    keyed.map_with_state(remember, [], name="seen", parallelism=2, ordered=not has_two_sources)
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_drained(60)
        seen = [entry for user in range(8) for entry in running.state("seen", f"user {user}")["state"]]
    expected = [(repr(row), FIELDS, name, "default", row[2]) for name in names for row in rows]
    return sorted(seen), sorted(expected)


@pytest.mark.slow
@pytest.mark.parametrize("has_two_sources", [False, True])
@pytest.mark.parametrize("values", [PLAIN * 4, PLAIN * 2 + OTHERS * 2 + PLAIN, OTHERS * 2 + PLAIN])
def test_a_row_arrives_with_its_names_and_its_time(values, has_two_sources):
    seen, expected = crossed(values, has_two_sources)
    assert seen == expected


def test_a_row_that_differs_from_the_template_has_no_flat_form():
    template = template_of(("ann", wrapped("ann", 1), 9.0))
    row = ("ben", wrapped("ben", 2), 9.0)
    assert template.flatten(row) == ("ben", 5.0, 9.0, "ben", 2)
    assert read_template([template.as_row()], 3).restore(template.flatten(row)) == row
    others = [wrapped(1, 2, fields=("n", "user")), wrapped(1, 2, component="x"), wrapped(1, 2, stream="x"), wrapped(1)]
    for other in [*others, packed(Top([], 0, 1)), (False, ()), None]:
        assert template.flatten(("ben", other, 9.0)) is None


@pytest.mark.parametrize("rows", [[], [(0,)], [(0, 1)], [(2, wrapped(1, 2))], [("0", wrapped(1, 2))]])
def test_a_damaged_template_is_refused(rows):
    with pytest.raises(WireError):
        read_template(rows, 2)
