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
from typing import assert_type

from rainband import Bolt, Tumbling, Tuple
from rainband.sinks import PrintSink
from rainband.sources import FileSpout
from rainband.streams import Stream, StreamBuilder, Windowed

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
assert_type(orders.window(Tumbling(timedelta(minutes=5)), lateness_s=5).last(), Stream[Windowed[None, Order]])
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
    classes = [kind for kind in vars(sources).values() if inspect.isclass(kind)]
    spouts = [kind for kind in classes if issubclass(kind, sources.SourceSpout)]
    assert len(spouts) > 10
    for spout in spouts:
        assert [parameter.__name__ for parameter in spout.__parameters__] == ["Model"]
        assert inspect.signature(spout.__init__).parameters["of"].annotation == "type[Model] | None"
