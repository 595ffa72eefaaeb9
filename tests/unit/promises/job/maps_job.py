"""The savepoint of maps.zip: large maps with several edits each, in checkpoint format 7."""

import json
import shutil
from contextlib import chdir

import rainband as rb
from rainband.sources import FileSpout

KEYS = 2
FILLING_ROWS = 2000
SAVED_ROWS = 2100
ROWS_PER_EDIT = 20


def append_rows(numbers):
    with open("rows.jsonl", "a") as file:
        file.writelines(json.dumps({"key": number % KEYS, "n": number}) + "\n" for number in numbers)


def change(entries, number):
    """Add an entry. Once the map is filled, also remove an old one and rewrite another."""
    entries[number] = "added"
    if number >= FILLING_ROWS:
        del entries[number - FILLING_ROWS]
        entries[number - FILLING_ROWS // 2] = f"rewritten by {number}"


class Keep(rb.StatefulBolt):
    entries = rb.MapState()

    def execute(self, tup):
        change(self.entries, tup["n"])


def maps(tasks=1, config=None, follow=False):
    """Reads rows.jsonl in the current directory."""
    builder = rb.TopologyBuilder("maps", config)
    builder.set_spout("numbers", FileSpout("rows.jsonl", outputs=["key", "n"], follow=follow))
    builder.set_bolt("keep", Keep(), parallelism=tasks).fields_grouping("numbers", ["key"])
    return builder.create_topology()


def write_samples(work, target):
    (folder := work / "sample").mkdir()
    with chdir(folder), rb.LocalCluster(virtual_clock=True) as cluster:
        append_rows(range(FILLING_ROWS))
        running = cluster.submit(maps(follow=True))
        cluster.advance(5)
        for first in range(FILLING_ROWS, SAVED_ROWS, ROWS_PER_EDIT):
            append_rows(range(first, first + ROWS_PER_EDIT))
            cluster.advance(5)
        assert SAVED_ROWS - 1 in running.state("keep", 1)["entries"]
        savepoint = running.savepoint("maps.savepoint")
        assert {part.format for part in savepoint.parts} == {7}
    shutil.make_archive(str(target / "maps"), "zip", folder)
