"""A checkpoint lists a deleted row only if an earlier checkpoint has that row."""

import pytest

import rainband as rb
from rainband.sources import FileSpout
from rainband.state.backend.collections import ListTable, MapTable
from rainband.state.backend.tables import FOREVER, Call
from rainband.state.backend.timers import CheckpointTimers, Timers
from rainband.state.rows import ABSENT, rows_of


class Carts(rb.StatefulBolt):
    """Fills each kind of state and sets a timer, or deletes them all."""

    lateness_s = 0
    value = rb.State(None)
    items = rb.ListState()
    entries = rb.MapState()

    def execute(self, tup):
        if tup["op"] == "open":
            self.value = 1
            self.items.append(1)
            self.entries["tea"] = 1
            self.set_timer(1e12)
        else:
            del self.value
            self.items.clear()
            self.entries.clear()
            self.cancel_timer()

    def on_timer(self, at, name):
        raise AssertionError("no timer is due")


@pytest.fixture
def send(tmp_path):
    def append(*changes):
        with (tmp_path / "rows.csv").open("a") as file:
            file.writelines(f"{key},{op}\n" for key, op in changes)

    append(("cart", "op"), ("first", "open"))
    return append


@pytest.fixture
def carts(tmp_path, send):
    builder = rb.TopologyBuilder("carts")
    builder.set_spout("rows", FileSpout(tmp_path / "rows.csv", follow=True))
    builder.set_bolt("carts", Carts()).fields_grouping("rows", ["cart"])
    return builder.create_topology()


def test_rows_that_came_and_went_are_in_no_checkpoint(carts, send):
    with rb.LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(carts)
        send(*[(f"cart-{number}", op) for number in range(300) for op in ("open", "close")])
        cluster.advance(5)
        assert running.statistics().components["carts"].executed == 601
        assert max(checkpoint.bytes for checkpoint in running.checkpoints()) < 3000


@pytest.mark.parametrize(
    ("make_part", "saved"),
    [
        (lambda call: ListTable("items", call, None, FOREVER, False), ("ann", [1])),
        (lambda call: MapTable("entries", call, FOREVER, False), ("ann", ({"tea": 1}, {}))),
        (Timers, (("ann", ""), 5.0)),
        (lambda call: CheckpointTimers(call, "checkpoint timers", "on_checkpoint"), (("ann", ""), 5.0)),
    ],
)
def test_the_deletion_of_a_restored_row_is_in_the_next_checkpoint(make_part, saved):
    part = make_part(Call("carts"))
    part.restore(saved)
    key = saved[0]
    part.rows.put(part.rows.row(key), ABSENT)
    part.rows.take_snapshot(whole=False)
    assert rows_of(part.rows.take(10)) == [(key,)]
