"""mypy follows the type of the elements from a spout to the sink."""

import inspect
import os
from pathlib import Path

import pytest

import rainband
from rainband import sources

PROGRAM = """
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, assert_type

from rainband import Bolt, Tumbling, Tuple
from rainband.sinks import PrintSink
from rainband.sources import FileSpout
from rainband.streams import Joined, Stream, StreamBuilder, Windowed, WindowUpdate

@dataclass
class Order:
    item: str
    cents: int

def spike(seen: list[int], order: Order) -> tuple[list[int], dict[str, int] | None]:
    return [*seen, order.cents], None

class Show(Bolt):
    def execute(self, order: Tuple) -> None:
        print({**order}, order.get("tip"))

builder = StreamBuilder("shop")
orders = assert_type(builder.source(FileSpout("orders.csv", of=Order)), Stream[Order])
assert_type(builder.source(FileSpout("orders.csv"), of=Order), Stream[Order])
spikes = orders.key_by("item", "cents").map_with_state(spike, start=list).filter(bool)
assert_type(spikes, Stream[dict[str, int]]).write(PrintSink())
assert_type(orders.map(lambda order: order.cents or None).drop_none(), Stream[int]).map(lambda cents: cents + 1)
assert_type(orders.key_by("item").map_with_state(spike, start=list).drop_none(), Stream[dict[str, int]])
assert_type(orders.drop_none(), Stream[Order])
assert_type(orders.window(Tumbling(timedelta(minutes=5)), lateness_s=5).last(), Stream[Windowed[None, Order]])
items = orders.key_by(lambda order: order.item)
minutes = items.window(Tumbling(60), lateness_s=5)
assert_type(items.max_by("cents").final(), Stream[tuple[str, Order]])
assert_type(minutes.min_by(lambda order: order.cents), Stream[Windowed[str, Order]])
assert_type(minutes.reduce(lambda one, other: Order(one.item, one.cents + other.cents)), Stream[Windowed[str, Order]])
summary = minutes.agg({"orders": "count", "low": ("cents", "min"), "euros": (lambda order: order.cents / 100, "sum")})
assert_type(summary, Stream[Windowed[str, dict[str, Any]]])
counted: dict[str, Any] = {"orders": "count"}
assert_type(items.window(Tumbling(60), 5, early_s=1).agg(counted), Stream[WindowUpdate[str, dict[str, Any]]])
pairs = items.outer_join(items.map(lambda order: order.cents), (0, 60), lateness_s=5)
assert_type(pairs, Stream[Joined[str, Order | None, int | None]])
orders.map(lambda order: order.cnets)
"""


@pytest.mark.slow
@pytest.mark.skipif(not os.environ.get("RAINBAND_LONG"), reason="mypy reads all of rainband: set RAINBAND_LONG=1")
def test_mypy_finds_only_the_misspelled_field(tmp_path, monkeypatch):
    api = pytest.importorskip("mypy.api")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MYPYPATH", str(Path(rainband.__file__).parents[1]))
    Path("job.py").write_text(PROGRAM)
    report, _, _ = api.run(["--strict", "--follow-imports=silent", "--no-error-summary", "job.py"])
    (error,) = report.splitlines()
    assert '"Order" has no attribute "cnets"' in error


def test_every_spout_is_generic_in_its_model():
    classes = [kind for _, kind in inspect.getmembers(sources, inspect.isclass)]
    spouts = [kind for kind in classes if issubclass(kind, sources.SourceSpout)]
    assert len(spouts) > 10
    for spout in spouts:
        assert [parameter.__name__ for parameter in spout.__parameters__] == ["Model"]
        assert inspect.signature(spout.__init__).parameters["of"].annotation == "type[Model] | None"
