"""`map_with_state`, keys of several fields, and windows without a key or with `first` and `last`."""

import gc
from collections import deque
from dataclasses import dataclass
from datetime import timedelta

import pytest

from rainband import InvalidTopology, Last, LocalCluster, Refused, Sessions, Sliding, Tumbling
from rainband.sources import FileSpout, IterableSpout
from rainband.streams import StreamBuilder, run_stream


@dataclass
class Order:
    shop: int
    item: str
    cents: int
    at: float


ORDERS = [Order(1, "tea", 3, 10), Order(2, "tea", 5, 5), Order(1, "tea", 7, 0), Order(1, "jam", 9, 70)]


@pytest.fixture
def orders():
    return StreamBuilder("shop").source(ORDERS, of=Order, event_time="at")


def running_total(total, order):
    return total + order.cents, (order.shop, order.item, total + order.cents)


@pytest.mark.parametrize(
    "keyed",
    [
        lambda orders: orders.key_by("shop", "item"),
        lambda orders: orders.filter(bool).key_by(["shop", "item"]),
        lambda orders: orders.key_by(lambda order: (order.shop, order.item)),
    ],
)
def test_each_key_has_its_own_state(orders, keyed):
    totals = keyed(orders).map_with_state(running_total, start=0)
    assert run_stream(totals) == [(1, "tea", 3), (2, "tea", 5), (1, "tea", 10), (1, "jam", 9)]


def test_fields_of_the_source_need_no_bolt_before_the_state(orders):
    orders.key_by("shop", "item").map_with_state(running_total, start=0)
    assert set(orders.builder.create_topology().components) == {"source", "running_total"}


def test_a_key_may_be_the_field_value():
    rows = StreamBuilder("values").source(IterableSpout([{"value": 1, "key": 2}] * 2))
    counts = rows.key_by("value", "key").map_with_state(lambda seen, row: (seen + 1, (seen, row["value"])), start=0)
    assert run_stream(counts) == [(0, 1), (1, 1)]


@pytest.mark.parametrize("start", [list, [], lambda: deque(maxlen=5)])
def test_a_change_in_place_is_kept_unless_the_function_raises(orders, start):
    def remember(seen, order):
        seen.append(order.cents)
        if order.cents == 5:
            raise ValueError("bad order")
        return seen, list(seen)

    seen = orders.key_by("item").map_with_state(remember, start=start)
    assert sorted(run_stream(seen, raise_errors=False)) == [[3], [3, 7], [9]]


def test_a_key_begins_again_after_none_or_its_time_to_live():
    def count(ttl_s, limit):
        times = StreamBuilder("times").source([0, 10, 20, 500], event_time=float).key_by(lambda at: "all")
        return times.map_with_state(lambda n, at: (n + 1 if n < limit else None, n), start=1, ttl_s=ttl_s)

    assert run_stream(count(timedelta(minutes=1), 99)) == [1, 2, 3, 1]
    assert run_stream(count(None, 2)) == [1, 2, 1, 2]


def test_mistakes_are_explained(orders):
    items = orders.key_by("item")
    with pytest.raises(TypeError, match="must return a pair: write `return state, result`"):
        run_stream(items.map_with_state(lambda seen, order: [seen, order], start=list))
    with pytest.raises(InvalidTopology, match=r"takes \(order\).*\(state, element\)"):
        items.map_with_state(lambda order: order)
    with pytest.raises(InvalidTopology, match="names of different fields"):
        orders.key_by(len, "item")


def test_elements_keep_their_order_on_the_way_to_several_tasks():
    numbers = StreamBuilder("numbers", parallelism=3).source(range(600)).map(int)
    gaps = numbers.key_by(lambda n: n % 2).map_with_state(lambda last, n: (n, n - last if n > 1 else 2), start=0)
    plan = numbers.builder.topology_for(gaps).plan
    assert (plan.components["int"].tasks, plan.components["map_with_state"].tasks) == (1, 3)
    assert run_stream(gaps) == [2] * 600


def totals_of(path, config, parallelism, steps):
    builder = StreamBuilder("shop", {"topology.workers": 2, **config}, parallelism=parallelism)
    steps(builder.source(FileSpout(path, of=Order, follow=True))).map_with_state(running_total, start=0)
    return builder.create_topology()


@pytest.mark.slow
@pytest.mark.parametrize("config", [{}, {"topology.state.memory.mb": 1}], ids=["in memory", "on disk"])
def test_the_state_outlives_a_kill_a_new_step_and_a_rescaling(tmp_path, config):
    def add_orders(cluster):
        with path.open("a") as file:
            file.writelines(f"{shop},tea,1,0\n" for shop in range(20))
        cluster.advance(15)

    (path := tmp_path / "orders.csv").write_text("shop,item,cents,at\n")
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(totals_of(path, config, 2, lambda orders: orders.key_by("shop", "item")))
        add_orders(cluster)
        cluster.kill_worker("running_total")
        add_orders(cluster)
        filtered = totals_of(path, config, 3, lambda orders: orders.filter(bool).key_by("shop", "item"))
        running = cluster.submit(filtered, replace=True)
        add_orders(cluster)
        assert [running.state("running_total", shop, "tea") for shop in range(20)] == [{"state": 3}] * 20
        with pytest.raises(Refused, match=r"the key of 'running_total' was \['shop', 'item'\]"):
            cluster.submit(totals_of(path, config, 3, lambda orders: orders.key_by("shop", "cents")), replace=True)
    del cluster, running
    gc.collect()


def test_several_fields_give_a_tuple_as_key(orders):
    assert dict(run_stream(orders.key_by("shop", "item").sum("cents"))) == {
        (1, "tea"): 10,
        (2, "tea"): 5,
        (1, "jam"): 9,
    }


def test_a_window_needs_no_key(orders):
    counts = run_stream(orders.window(Tumbling(timedelta(minutes=1)), lateness_s=60).count())
    assert counts == [(None, 3, 0, 60), (None, 1, 60, 120)]
    assert counts.to_arrow().column_names == ["value", "start", "end"]


@pytest.mark.parametrize(
    ("kind", "firsts", "lasts"),
    [
        (Tumbling(60), [7, 9], [3, 9]),
        (Sliding(120, 60), [7, 7, 9], [3, 9, 9]),
        (Sessions(8), [7, 9], [3, 9]),
        (Last(3), [3, 9], [7, 9]),
    ],
)
def test_first_and_last_go_by_event_time_unless_the_window_counts(orders, kind, firsts, lasts):
    windows = orders.window(kind, lateness_s=60)
    assert [one.value for one in run_stream(windows.first("cents"))] == firsts
    assert [one.value.cents for one in run_stream(windows.last())] == lasts


def test_first_and_last_of_sessions_that_merge_and_of_equal_times():
    rows = [{"at": 20, "n": 1}, {"at": 0, "n": None}, {"at": 10, "n": 3}, {"at": 0, "n": 4}, {"at": 20, "n": 5}]
    windows = StreamBuilder("rows").source(rows, event_time="at").window(Sessions(15), lateness_s=60)
    assert [one.value for step in (windows.first("n"), windows.last("n")) for one in run_stream(step)] == [None, 5]


@pytest.mark.slow
@pytest.mark.parametrize("key", [["shop"], ["item", "shop"], ["shop", "item", "cents"]])
def test_a_deploy_that_changes_the_fields_of_a_key_is_refused(key):
    def counts(fields):
        builder = StreamBuilder("shop")
        builder.source(ORDERS, of=Order).key_by(fields).count()
        return builder.create_topology()

    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(counts(["shop", "item"]))
        cluster.advance(5)
        with pytest.raises(Refused, match=r"the key of 'count' was \['shop', 'item'\]"):
            cluster.submit(counts(key), replace=True)
