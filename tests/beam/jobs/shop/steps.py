from typing import NamedTuple

import apache_beam as beam
from apache_beam.io.filesystems import FileSystems
from apache_beam.transforms import userstate


class Sale(NamedTuple):
    town: str
    size: int


def parse(line):
    town, size = line.split(",")
    return Sale(town, int(size))


class Number(beam.DoFn):
    SEEN = userstate.CombiningValueStateSpec("seen", sum)

    def process(self, pair, seen=beam.DoFn.StateParam(SEEN)):
        seen.add(1)
        yield pair[0], seen.read()


def write_note(text):
    with FileSystems.create("out/note") as file:
        file.write(text.encode())
