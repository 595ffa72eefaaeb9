"""Groups the sales in in/*.csv by keys of each kind of class, and writes to out/: python -m shop.main FLAGS."""

import dataclasses
import enum
import sys
from typing import NamedTuple

import apache_beam as beam
from apache_beam.io import fileio

from shop import steps


class Place(NamedTuple):
    town: str

    def shout(self):
        return self.town.upper()


class Size(enum.Enum):
    SMALL = 0
    LARGE = 1


@dataclasses.dataclass(frozen=True)
class Offer:
    place: Place
    size: Size


class Typed(NamedTuple):
    town: str

    def shout(self):
        return self.town.upper()


def keys_of(sale):
    return [sale, Place(sale.town), Size(sale.size), Offer(Place(sale.town), Size(sale.size))]


def run(p):
    sales = p | beam.io.ReadFromText("in/*.csv") | beam.Map(steps.parse) | "Spread" >> beam.Reshuffle()
    # Only one worker pickles an instance of each class, which changes Beam's pickle of the class.
    once = p | "Once" >> beam.Create([0]) | beam.FlatMap(lambda _: keys_of(steps.Sale("rome", 0))) | beam.Reshuffle()
    pairs = (sales | "Keys" >> beam.FlatMap(keys_of), once) | beam.Flatten() | beam.Map(lambda key: (key, 1))
    typed = sales | beam.Map(lambda sale: Typed(sale.town)).with_output_types(Typed) | "Rows" >> beam.Reshuffle()
    results = [
        pairs | "Sum" >> beam.CombinePerKey(sum),
        pairs | "Number" >> beam.ParDo(steps.Number()),
        sales | beam.GroupBy("town", "size") | beam.MapTuple(lambda key, found: (tuple(key), len(list(found)))),
        typed | beam.Map(lambda row: row.shout()),
        p | fileio.MatchFiles("in/*.csv") | fileio.ReadMatches() | beam.Map(lambda f: (f.metadata.path, len(f.read()))),
        p | "Names" >> beam.Create(["in/0.csv"]) | beam.io.ReadAllFromText(),
    ]
    results | "All" >> beam.Flatten() | beam.Map(repr) | beam.io.WriteToText("out/results")
    p | "Note" >> beam.Create(["a note"]) | beam.Map(steps.write_note)


beam.coders.registry.register_coder(Typed, beam.coders.RowCoder)
with beam.Pipeline(argv=sys.argv[1:]) as pipeline:
    run(pipeline)
