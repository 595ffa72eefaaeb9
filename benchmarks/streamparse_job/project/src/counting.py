"""Ten words a line, all acked. The counter appends its process id to a file after every thousand words."""

import itertools
import random
from collections import Counter

from streamparse import Bolt, Spout


class Lines(Spout):
    outputs = ("line",)

    def initialize(self, conf, context):
        dice = random.Random(1)
        lines = [" ".join(f"word{dice.randrange(10_000)}" for _ in range(10)) for _ in range(5000)]
        self.lines = enumerate(itertools.cycle(lines))

    def next_tuple(self):
        number, line = next(self.lines)
        self.emit([line], tup_id=str(number))


class Split(Bolt):
    outputs = ("word",)

    def process(self, tup):
        for word in tup.values[0].split():
            self.emit([word])


class Count(Bolt):
    outputs = ("word", "count")

    def initialize(self, conf, context):
        self.counts, self.total = Counter(), 0
        self.meter = open(conf["meter"], "a", buffering=1)

    def process(self, tup):
        self.counts[tup.values[0]] += 1
        self.total += 1
        if self.total % 1000 == 0:
            print(self.pid, file=self.meter)
