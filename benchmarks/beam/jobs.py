"""The pipelines. Each counts something at its end, by which its result is checked. It needs Beam's environment."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import apache_beam as beam
from apache_beam.examples.wordcount import WordExtractingDoFn
from apache_beam.io.restriction_trackers import OffsetRange, OffsetRestrictionTracker
from apache_beam.transforms import userstate

COUNTED = beam.metrics.Metrics.counter("benchmark", "counted")
KEYS = 1000


class Numbers(beam.DoFn, beam.RestrictionProvider):
    """The numbers below the element, as a source gives them."""

    def process(self, stop: int, tracker: Any = beam.DoFn.RestrictionParam()) -> Iterator[int]:
        hundred = tracker.current_restriction().start
        while tracker.try_claim(hundred):
            yield from range(hundred * 100, hundred * 100 + 100)
            hundred += 1

    def initial_restriction(self, stop: int) -> Any:
        return OffsetRange(0, stop // 100)

    def create_tracker(self, restriction: Any) -> Any:
        return OffsetRestrictionTracker(restriction)

    def restriction_size(self, stop: int, restriction: Any) -> int:
        return restriction.size()


class Running(beam.DoFn):
    COUNT = userstate.ReadModifyWriteStateSpec("count", beam.coders.VarIntCoder())

    def process(self, pair: Any, count: Any = beam.DoFn.StateParam(COUNT)) -> Any:  # Beam refuses None
        count.write((count.read() or 0) + 1)
        COUNTED.inc(100 * (count.read() % 100 == 0))


def numbers(p: Any, size: int) -> Any:
    return p | beam.Create([size]) | beam.ParDo(Numbers())


def count_groups(pairs: Any) -> None:
    pairs | beam.GroupByKey() | beam.MapTuple(lambda key, values: COUNTED.inc(sum(1 for _ in values)))


def group_by_key(p: Any, size: int) -> None:
    count_groups(numbers(p, size) | beam.Map(lambda n: (n % (10 * KEYS), n)))


def large_groups(p: Any, size: int) -> None:
    """The keys grow with the input, and each has ten values of 100 bytes."""
    count_groups(numbers(p, size) | beam.Map(lambda n: (n % (size // 10), b"%100d" % n)))


def dated(p: Any, size: int) -> Any:
    """A hundred elements a second. Each key has one every ten seconds, but pauses in each seventh minute."""
    return numbers(p, size) | beam.Map(
        lambda n: beam.window.TimestampedValue((n % KEYS, n), n // 100 + n // 36_000 * 60)
    )


def fixed_windows(p: Any, size: int) -> None:
    count_groups(dated(p, size) | beam.WindowInto(beam.window.FixedWindows(60)))


def sessions(p: Any, size: int) -> None:
    count_groups(dated(p, size) | beam.WindowInto(beam.window.Sessions(30)))


def stateful(p: Any, size: int) -> None:
    numbers(p, size) | beam.Map(lambda n: (n % KEYS, n)) | beam.ParDo(Running())


def word_count(p: Any, folder: Path) -> None:
    """The steps of Beam's example."""
    words = p | beam.io.ReadFromText(f"{folder}/text-*") | beam.ParDo(WordExtractingDoFn()).with_output_types(str)
    counts = words | beam.Map(lambda word: (word, 1)) | beam.CombinePerKey(sum)
    counts | "Format" >> beam.MapTuple(lambda word, count: f"{word}: {count}") | beam.io.WriteToText(f"{folder}/out")
    counts | "Check" >> beam.MapTuple(lambda word, count: COUNTED.inc(count))


def write_text(folder: Path, size: int, files: int = 8) -> None:
    """So many words of Python's standard library, ten on a line."""
    sources = sorted(Path(re.__file__).parent.parent.glob("*.py"))
    words = re.findall(r"[A-Za-z]+", " ".join(source.read_text(errors="replace") for source in sources))
    words = (words * (1 + size // len(words)))[:size]
    lines = [" ".join(words[at : at + 10]) + "\n" for at in range(0, size, 10)]
    for number in range(files):
        (folder / f"text-{number}").write_text("".join(lines[number::files]))
