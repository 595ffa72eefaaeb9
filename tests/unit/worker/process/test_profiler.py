"""Where the time goes: the stack of a component, and what `rainband profile` says of many."""

from __future__ import annotations

import json
import sys
import threading
from functools import partial

import pytest

from rainband import Bolt, LocalCluster, TopologyBuilder
from rainband.cli.commands.profile import lines
from rainband.client.monitoring.profile import joined_profiles
from rainband.records.questions import CurrentLogLevel, Profile, ProfiledStack
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder
from rainband.worker.offloop.stack_owners import StackOwners
from rainband.worker.process.profiler import stack_of, text_of

engines = []
samples = []


def sample(row=None):
    """Take one sample of the caller's stack."""
    (engine,) = engines
    (worker,) = [worker for host in engine.hosts for _, worker in host.workers()]
    owners = StackOwners(worker.wiring.tasks.values(), worker.offloop, engine.loop.thread)
    samples.append(stack_of(sys._getframe(1), owners, threading.get_ident()))
    return row


def run(builder):
    samples.clear()
    with LocalCluster() as cluster:
        engines[:] = [cluster.do(lambda engine: engine)]
        cluster.submit(builder.create_topology()).wait_drained(60)
        sample()
    assert samples.pop() is None
    return sorted(samples)


def run_bolts(**bolts):
    builder = TopologyBuilder("job")
    builder.set_spout("rows", IterableSpout([1], outputs=["n"]))
    for name, bolt in bolts.items():
        builder.set_bolt(name, bolt).shuffle_grouping("rows")
    return run(builder)


class Parse(Bolt):
    def execute(self, tup):
        self.look()

    def look(self):
        sample()


class BlockingParse(Parse):
    blocking = True


class AsyncParse(Parse):
    async def execute(self, tup):
        self.look()


def test_every_task_of_a_class_that_is_pickled_by_value_is_seen():
    class Local(Bolt):
        def execute(self, tup):
            sample()

    assert [stack[0] for stack in run_bolts(first=Local(), second=Local())] == ["first", "second"]


@pytest.mark.parametrize("bolt", [Parse, BlockingParse, AsyncParse])
def test_a_stack_belongs_to_the_component_that_was_called_and_begins_there(bolt):
    (first, frames), (second, _) = run_bolts(first=bolt(), second=bolt())
    assert (first, second, [function for _, _, function in frames]) == ("first", "second", ["execute", "look"])
    assert text_of(frames[0]) == f"test_profiler.py:{bolt.execute.__code__.co_firstlineno + 1} execute: self.look()"


def look_up(row):
    return sample(row)


@pytest.mark.parametrize("function", [look_up, partial(look_up)])
def test_a_function_of_a_stream_belongs_to_its_step(function):
    builder = StreamBuilder("job")
    builder.source([1]).map(function, name="prices").key_by(bool).count()
    ((component, frames),) = run(builder)
    assert (component, [name for _, _, name in frames]) == ("prices", ["look_up"])


class Decode(Bolt):
    def execute(self, tup):
        json.loads("{}", object_hook=lambda _: sample())


def test_the_frames_of_a_library_are_folded_into_one() -> None:
    ((_, frames),) = run_bolts(decode=Decode())
    assert [function for _, _, function in frames] == ["execute", "json", "<lambda>"]
    assert text_of(frames[1]) == "json (library)"


def test_the_lines_that_take_longest_come_first_each_below_its_caller() -> None:
    score, read = "shop.py:36 execute: score(tup)", "shop.py:9 score: time.sleep(1)"
    here = Profile("a", 100, (ProfiledStack("fraud", (score, read), 60), ProfiledStack("fraud", (score,), 10)))
    own = ProfiledStack("parse", ("rainband itself",), 5)
    there = Profile("a", 99, (ProfiledStack("fraud", (score, read), 30), own))
    found = joined_profiles([here, CurrentLogLevel("a", "INFO"), there])
    assert list(lines(found, "shop", None)) == [
        "fraud: in its code 100% of the time",
        f"  100%  {score}",
        f"   90%    {read}",
        "parse: in its code 5% of the time",
        "  100%  rainband itself",
    ]
    assert list(lines(found, "shop", "bill")) == ["no code from bill ran during sampling"]
