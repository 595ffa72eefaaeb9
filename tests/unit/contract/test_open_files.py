"""A clean stop flushes the regular files that a component has left open, and nothing else."""

import asyncio
import csv
import io
import os
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from rainband import Bolt, LocalCluster, TopologyBuilder
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder
from rainband.worker.tasks.closing import flush_after

OUTPUT = SimpleNamespace()


@pytest.fixture
def path(tmp_path):
    with (tmp_path / "out").open("w") as OUTPUT.file:
        yield tmp_path / "out"


class Writer:
    def prepare(self, context):
        self.file = OUTPUT.file

    def __call__(self, row):
        self.file.write("row")

    def cleanup(self):
        self.file.write(" end")


class Plain(Writer, Bolt):
    def execute(self, tup):
        self(tup)


class Blocking(Plain):
    blocking = True


class Raising(Plain):
    def cleanup(self):
        super().cleanup()
        raise ValueError("a bug")


class Async(Plain):
    async def execute(self, tup):
        self(tup)

    async def cleanup(self):
        await asyncio.sleep(0)
        super().cleanup()


class Proxy:
    def __getattribute__(self, name):
        pytest.fail(f"the proxy was asked for {name}")


@pytest.mark.parametrize("kind", [Plain, Blocking, Raising, Async, Writer])
def test_a_file_is_flushed_after_cleanup(kind, path):
    if kind is Writer:
        builder = StreamBuilder("job")
        builder.source([1]).map(Writer())
    else:
        builder = TopologyBuilder("job")
        builder.set_spout("rows", IterableSpout([1], outputs=["n"]))
        builder.set_bolt("write", kind()).shuffle_grouping("rows")
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        cluster.submit(builder.create_topology()).wait_drained(30)
    assert path.read_text() == "row end"


@pytest.mark.parametrize("hold", [csv.writer, lambda file: {"day": [file]}, lambda file: csv.DictWriter(file, ["n"])])
def test_files_in_collections_and_csv_writers_are_flushed(hold, path):
    OUTPUT.file.write("row")
    flush_after(int, SimpleNamespace(output=hold(OUTPUT.file)))()
    assert path.read_text() == "row"


def test_pipes_proxies_and_closed_files_are_left_alone(path):
    OUTPUT.file.close()
    detached = io.TextIOWrapper(io.BytesIO())
    detached.detach()
    with ExitStack() as stack:
        reader, writer = map(stack.enter_context, map(open, os.pipe(), ["rb", "wb"]))
        os.set_blocking(reader.fileno(), False)
        writer.write(b"row")
        component = SimpleNamespace(pipe=writer, proxy=Proxy(), closed=OUTPUT.file, detached=detached, cycle=[])
        component.cycle.append(component.cycle)
        flush_after(int, component)()
        assert reader.read() is None
