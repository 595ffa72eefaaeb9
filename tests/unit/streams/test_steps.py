"""Streams as users write them."""

import asyncio
import inspect
import operator
import sqlite3
from contextlib import closing
from dataclasses import dataclass
from xml.etree import ElementTree

import pandas as pd
import polars as pl
import pyarrow as pa
import pytest

from rainband import Bolt, InvalidTopology, Last, Sessions, Tumbling, complete_topology
from rainband.sinks import SqlSink
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder, run_stream


@dataclass
class Click:
    user: str
    page: str
    at: float


CLICKS = [Click("ann", "home", 0), Click("ben", "home", 5), Click("ann", "cart", 50), Click("ann", "home", 70)]


@pytest.fixture
def builder():
    return StreamBuilder("shop")


@pytest.fixture
def clicks(builder):
    return builder.source(IterableSpout(CLICKS, of=Click, event_time="at"), name="clicks")


def words(line):
    yield from line.split()


def is_long(word):
    return len(word) > 1


def test_steps_between_two_shuffles_are_one_bolt_with_the_names_of_the_functions(builder):
    line = inspect.currentframe().f_lineno + 1
    counts = builder.source(["to be a", "to"]).flat_map(words).filter(is_long).key_by(lambda word: word).count()
    texts = counts.map(lambda pair: f"{pair[0]}={pair[1]}")
    components = builder.create_topology().plan.components
    assert set(components) == {"source", "words.is_long", "count"}
    title = f"flat_map(words) → filter(is_long) → key_by(lambda in test_steps.py, line {line})"
    assert components["words.is_long"].type_name == title
    assert run_stream(texts) == ["to=1", "be=1", "to=2"]


def test_an_error_names_its_step(builder):
    with pytest.raises(TypeError) as raised:
        run_stream(builder.source([1]).map(abs).filter(is_long))
    assert "in the step 'is_long'" in raised.value.__notes__


def test_a_lambda_around_an_async_function_is_an_error(builder):
    with pytest.raises(TypeError, match="returned a coroutine"):
        run_stream(builder.source([1]).filter(lambda n: asyncio.sleep(n)))


class Scale:
    async def prepare(self, context):
        self.factor = 10

    async def __call__(self, number):
        await asyncio.sleep(1 / number)
        return number * self.factor


def test_async_objects_branches_and_merges(builder):
    numbers = builder.source(range(1, 4))
    large, small = numbers.flat_map(lambda n: [n, n]).map(Scale(), max_in_flight=2).branch(lambda n: n > 15)
    merged = large.merge(small.map(operator.neg), numbers, numbers)
    assert sorted(run_stream(merged)) == [-10, -10, 1, 1, 2, 2, 3, 3, 20, 20, 30, 30]


@pytest.mark.parametrize(
    ("step", "values"),
    [
        (lambda keyed: keyed.sum("at"), [0, 50, 120]),
        (lambda keyed: keyed.mean(lambda click: click.at), [0, 25, 40]),
        (lambda keyed: keyed.min("page"), ["home", "cart", "cart"]),
        (lambda keyed: keyed.aggregate(list, lambda seen, click: [*seen, click.at]), [[0], [0, 50], [0, 50, 70]]),
        (lambda keyed: keyed.first(ttl_s=60).map(lambda click: (click.user, click.at)), [0, 70]),
        (lambda keyed: keyed.window(Sessions(30), lateness_s=0).max("at"), [0, 70]),
        (lambda keyed: keyed.window(Last(2)).count(), [2, 1]),
        (lambda keyed: keyed.window(Tumbling(60), lateness_s=0).collect(), [CLICKS[:3:2], CLICKS[3:]]),
        (lambda keyed: keyed.window(Tumbling(60), lateness_s=0).aggregate("", lambda s, c: s + c.page[0]), ["hc", "h"]),
    ],
)
def test_steps_with_state(clicks, step, values):
    assert [found[1] for found in run_stream(step(clicks.key_by("user"))) if found[0] == "ann"] == values


def test_top_gives_lists_that_know_their_window(clicks):
    found = run_stream(clicks.key_by("page").window(Tumbling(60), lateness_s=0).top(1))
    assert found == [[("home", 2)], [("home", 1)]]
    assert found.to_pandas()["end"].tolist() == [60, 120]


@pytest.mark.slow
def test_joins_and_lookups_of_tuples_across_workers(builder, clicks):
    builder.set_spout("plans", IterableSpout([("ann", 50)], outputs=["user", "at"], event_time="at"))
    users, plans = clicks.key_by("user"), builder.stream("plans").key_by("user")

    def times(joined):
        found = run_stream(joined, config={"topology.workers": 2})
        return sorted([(left.at, right and right.time) for _, left, right in found])

    assert times(users.join(plans, within_s=(0, 60), lateness_s=0)) == [(0, 50), (50, 50)]
    assert times(users.left_join(plans, within_s=(0, 60), lateness_s=0)) == [(0, 50), (5, None), (50, 50), (70, None)]
    assert times(users.asof_join(plans, lateness_s=0)) == [(0, None), (5, None), (50, 50), (70, 50)]


class Doubled(Bolt):
    outputs = ("n",)

    def execute(self, tup):
        self.emit([2 * tup["value"]])


@pytest.mark.slow
def test_functions_and_classes_mix(builder, clicks, tmp_path):
    views = clicks.key_by("page").window(Tumbling(60), lateness_s=0).count(name="views")
    views.to("store", SqlSink("views", url=f"sqlite:///{tmp_path}/shop.db"))
    builder.set_bolt("doubled", Doubled()).shuffle_grouping("views")
    given = {"clicks": [CLICKS[0], CLICKS[3], CLICKS[1]]}
    assert [tup["n"] for tup in run_stream(builder.stream("doubled"), given)] == [2, 2]
    assert [tup["values"] for tup in run_stream(builder.stream("views", stream="late"), given)] == [("home", CLICKS[1])]
    assert not list(tmp_path.iterdir())
    complete_topology(builder.create_topology())
    with closing(sqlite3.connect(tmp_path / "shop.db")) as database:
        rows = sorted(database.execute('SELECT key, value, start, "end" FROM views'))
    assert rows == [("cart", 1, 0, 60), ("home", 1, 60, 120), ("home", 2, 0, 60)]


def test_print_and_a_function_as_sink(builder, capsys):
    rows = builder.source([{"n": 1}])
    rows.print()
    rows.to("show", print)
    complete_topology(builder.create_topology())
    assert sorted(capsys.readouterr().out.replace(" ", "").split()) == ['{"n":1}', "{'n':1}"]


def in_pandas(rows: pd.DataFrame):
    return rows.assign(size=len(rows))[rows.user == "ann"].sort_values("page")


def in_polars(rows: "pl.DataFrame"):
    return rows.with_columns(size=len(rows)).filter(user="ann")


def in_arrow(rows: pa.Table):
    return rows.append_column("size", [[len(rows)] * len(rows)])


async def in_a_list(rows):
    return [{"user": row.user, "size": len(rows)} for row in rows]


@pytest.mark.parametrize(("f", "size"), [(in_pandas, 4), (in_arrow, 4), (in_a_list, 4), (in_polars, 1)])
def test_results_of_batches_keep_their_times(clicks, f, size):
    sizes = clicks.map_batches(f, size=4).key_by("user").window(Tumbling(60), lateness_s=0).sum("size")
    assert [(start, value) for key, value, start, _ in run_stream(sizes) if key == "ann"] == [(0, 2 * size), (60, size)]


@pytest.mark.parametrize(
    ("mistake", "message"),
    [
        (lambda keyed, builder: (keyed.count(), keyed.count()), "'count' is used twice.*name="),
        (lambda keyed, builder: keyed.window(Tumbling(1)).count(), r"set lateness_s.*test_steps\.py"),
        (lambda keyed, builder: keyed.window(Sessions(1), lateness_s=0).aggregate(0, max), "merge="),
        (lambda keyed, builder: keyed.join(builder.stream("clicks"), (0, 1)), "after key_by"),
        (lambda keyed, builder: builder.stream("klicks").map(str), "no spout, bolt or step 'klicks'"),
        (lambda keyed, builder: builder.stream("clicks", of=Tumbling).map(str), r"needs \['size_s'\]"),
    ],
)
def test_mistakes_are_refused_with_the_fix(builder, clicks, mistake, message):
    def build():
        mistake(clicks.key_by("user"), builder)
        builder.create_topology()

    with pytest.raises(InvalidTopology, match=message):
        build()


def test_a_notebook_gets_a_picture(clicks):
    picture = ElementTree.fromstring(clicks.key_by("user").count(name="visits")._repr_svg_())
    assert {"clicks", "visits", "by key"} <= set(picture.itertext())


def test_run_stream_warns_of_rows_that_a_source_gave_up(builder, caplog):
    assert run_stream(builder.source([("ann", "home", "soon")], of=Click)) == []
    assert "1 row went to dead_letters" in caplog.text
    assert "'soon'" in caplog.text


def test_the_error_of_a_generator_names_its_step(clicks):
    def shares(click):
        yield 1 / click.at

    with pytest.raises(ZeroDivisionError, match="in the step 'shares'"):
        run_stream(clicks.flat_map(shares))


def test_models_within_results_become_structs_of_arrow(clicks):
    table = run_stream(clicks.key_by("user").window(Tumbling(60), lateness_s=0).collect()).to_arrow()
    assert table["value"][-1].as_py() == [{"user": "ann", "page": "home", "at": 70}]
