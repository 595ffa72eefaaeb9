"""Where the time goes: the stack of a component, and what `rainband profile` says of many."""

from __future__ import annotations

import json
import sys

from rainband.cli.profile import lines
from rainband.client.profile import joined_profiles
from rainband.records.questions import CurrentLogLevel, Profile, ProfiledStack
from rainband.worker.process.profiler import Frame, stack_of, text_of


class Parse:
    def execute(self) -> tuple[str, tuple[Frame, ...]] | None:
        return self.look()

    def look(self) -> tuple[str, tuple[Frame, ...]] | None:
        return stack_of(sys._getframe(), {id(self): "parse"})


def test_a_stack_belongs_to_the_component_that_was_called_and_begins_there() -> None:
    found = Parse().execute()
    assert found is not None
    assert (found[0], [function for _, _, function in found[1]]) == ("parse", ["execute", "look"])
    assert text_of(found[1][0]) == "test_profiler.py:16 execute: return self.look()"
    assert stack_of(sys._getframe(), {}) is None


class Decode:
    def execute(self):
        return json.loads("{}", object_hook=lambda _: stack_of(sys._getframe(), {id(self): "decode"}))


def test_the_frames_of_a_library_are_folded_into_one() -> None:
    _, frames = Decode().execute()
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
