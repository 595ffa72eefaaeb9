"""The savepoints of pieces.zip: long lists in pieces, in checkpoint format 6, and totals that wait for `final()`."""

import shutil

import rainband as rb
from rainband.streams import StreamBuilder

SAVED_ROWS = 2400
KEYS = 4


def text_of(number):
    return str(number).ljust(1000, "x")


class Numbers(rb.ReliableSpout):
    """It ends only if it has more rows than the savepoints."""

    outputs = ("key", "n")

    def __init__(self, rows):
        self.rows = rows
        self.next = 0

    def next_tuple(self):
        if self.next < self.rows:
            self.emit([self.next % KEYS, self.next], message_id=self.next)
            self.next += 1
        elif self.rows > SAVED_ROWS:
            self.finish()

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


class Keep(rb.StatefulBolt):
    texts = rb.ListState()

    def execute(self, tup):
        self.texts.append(text_of(tup["n"]))


def lists(rows=SAVED_ROWS, on_disk=True, tasks=1):
    builder = rb.TopologyBuilder("lists", {"topology.state.memory.mb": 1} if on_disk else {})
    builder.set_spout("numbers", Numbers(rows))
    builder.set_bolt("keep", Keep(), parallelism=tasks).fields_grouping("numbers", ["key"])
    return builder.create_topology()


def totals(rows=SAVED_ROWS):
    builder = StreamBuilder("totals")
    builder.source(Numbers(rows), name="numbers").key_by("key").count(name="count").final().print()
    return builder.create_topology()


def write_samples(work, target):
    (folder := work / "sample").mkdir()
    for topology in lists(), totals():
        with rb.LocalCluster(virtual_clock=True) as cluster:
            running = cluster.submit(topology)
            cluster.advance(30)
            savepoint = running.savepoint(folder / f"{topology.name}.savepoint")
            assert savepoint.has_pieces == (topology.name == "lists")
    shutil.make_archive(str(target / "pieces"), "zip", folder)
