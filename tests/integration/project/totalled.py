"""Counts and sums numbers by key. Each key emits its result once it has all its numbers."""

from rainband import ReliableSpout, State, StatefulBolt, TopologyContext, Tuple

ROWS, KEYS = 20_000, 10


class Numbers(ReliableSpout):
    outputs = ("key", "n")

    def open(self, context: TopologyContext) -> None:
        self.n = 0

    def next_tuple(self) -> None:
        if self.n == ROWS:
            self.finish()
            return
        self.emit([f"k{self.n % KEYS}", self.n], message_id=self.n)
        self.n += 1

    def position(self) -> int:
        return self.n

    def seek(self, position: int) -> None:
        self.n = position


class Total(StatefulBolt):
    outputs = ("key", "count", "total")
    count = State(0)
    total = State(0)

    def execute(self, tup: Tuple) -> None:
        self.count += 1
        self.total += tup["n"]
        if self.count == ROWS // KEYS:
            self.emit([*self.key, self.count, self.total])
