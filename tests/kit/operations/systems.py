"""The systems around a job. They are files in one folder, so that worker processes can use them too.

The topics `a` and `b` get the rows of `kit.paces`, and in each portion also malformed and late ones.
"""

import json
import shutil
import sqlite3
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from functools import cache

from kit.paces.world import KEYS, NOON, PARTITIONS, list_arrivals

PORTIONS = 28
MIDDLE = PORTIONS // 2
FIRST_ROWS = 24  # of the first portion, which must give each partition a watermark
AHEAD = 10  # how many portions before its first use a price is published. No round has that many
BULK_ROWS = 150  # in each portion. A step takes shortcuts only once many of its calls have succeeded
FIELDS = ("k", "n", "s", "t", "portion")
OTHER_KEY = "other"  # it has rows only in the first portion, so editing it later changes no result


def make_row(key, number, second, portion):
    return {"k": key, "n": number, "s": second, "t": NOON + second, "portion": portion}


def find_partition(key):
    return PARTITIONS[int(key[1:]) % len(PARTITIONS)]


@cache
def make_portions(has_late_rows, is_sorted):
    """Return the triples (topic, partition, row) of each portion, which may be sorted by event time."""
    arrivals = [(arrival, topic, row) for topic in "ab" for arrival, row in list_arrivals(topic)]
    arrivals.sort(key=lambda item: item[2]["s"] if is_sorted else item[0])
    portions = [[] for _ in range(PORTIONS)]
    portions[0] += [("a", "p0", make_row(OTHER_KEY, 2000 + index, index / 100 - 1, 0)) for index in range(16)]
    for index, (_, topic, row) in enumerate(arrivals):
        portion = max(0, 1 + (index - FIRST_ROWS) * (PORTIONS - 1) // (len(arrivals) - FIRST_ROWS))
        portions[portion].append((topic, find_partition(row["k"]), make_row(row["k"], row["n"], row["s"], portion)))
    for portion in range(1, PORTIONS, 2) if has_late_rows else ():
        topic, key = "a", f"k{portion // 2 % KEYS}"
        if portion > MIDDLE and portion % 4 == 1:
            # An as-of join takes a late row of its table unless it has a newer one, as it surely has for this key.
            topic, key = "b", list_arrivals("b")[0][1]["k"]
        portions[portion].append((topic, find_partition(key), make_row(key, 1000 + portion, portion - 900.0, portion)))
    return portions


@cache
def make_bulk(portion):
    """Return the records of the topic `bulk`, which include a late and a malformed one."""
    numbers = range(portion * BULK_ROWS, (portion + 1) * BULK_ROWS)
    rows = [make_row(f"k{number % KEYS}", number * 37 % 1009, number * 7 / BULK_ROWS, portion) for number in numbers]
    late_rows = [make_row("k0", portion, -900.0, portion)] if portion else []
    return [*late_rows, *rows, {"n": f"malformed {portion}"}]


def append_lines(path, *values):
    path.parent.mkdir(exist_ok=True)
    with path.open("a") as file:
        file.write("".join(json.dumps(value) + "\n" for value in values))


def read_lines(path):
    """Return the values of the complete lines."""
    return [json.loads(line) for line in path.read_text().split("\n")[:-1]] if path.exists() else []


class Systems:
    """`published` counts the portions so far, and `numbers` has those of their rows in topic `a`."""

    def __init__(self, folder, has_late_rows=True, is_sorted=False):
        self.folder = folder
        self.portions = make_portions(has_late_rows, is_sorted)
        self.buffers = {}  # by topic: the pairs (partition, row) that its producer holds back
        self.published = 0
        self.numbers = []
        (folder / "results").mkdir(parents=True)
        self.execute("CREATE TABLE orders (id INTEGER PRIMARY KEY, k TEXT, n INTEGER)")
        for portion in range(AHEAD):
            self.publish_price(portion)
        self.grow()

    def execute(self, statement, *values):
        with closing(sqlite3.connect(self.folder / "shop.db")) as database, database:
            database.execute("PRAGMA synchronous = OFF")
            database.execute(statement, values)

    def grow(self):
        """Publish the next portion, if there is one."""
        portion = self.published
        if portion == PORTIONS:
            return
        self.published += 1
        rows = [row for topic, _, row in self.portions[portion] if topic == "a"]
        self.numbers += [row["n"] for row in rows]
        for topic, partition, row in self.portions[portion]:
            if topic in self.buffers:
                self.buffers[topic].append((partition, row))
            else:
                append_lines(self.folder / topic / partition, row)
        append_lines(self.folder / "a" / PARTITIONS[portion % 2], {"k": "k0", "n": f"malformed {portion}"})
        append_lines(self.folder / "bulk" / "p0", *make_bulk(portion))
        self.publish_orders(portion, rows)
        self.publish_stock([row for topic, _, row in self.portions[portion] if topic == "b" and row["s"] >= 0])
        self.publish_price(portion + AHEAD)
        if portion == MIDDLE:
            shutil.rmtree(self.folder / "retired")
            (self.folder / "backlog" / "end").touch()
        self.mark_ends()

    def mark_ends(self):
        if self.published == PORTIONS:
            for topic in {"a", "b", "bulk"} - self.buffers.keys():
                (self.folder / topic / "end").touch()

    @contextmanager
    def buffer_topic(self, topic):
        """Publish the new rows of a topic only at the end of the block."""
        self.buffers[topic] = []
        yield
        for partition, row in self.buffers.pop(topic):
            append_lines(self.folder / topic / partition, row)
        self.mark_ends()

    def publish_orders(self, portion, rows):
        """Add the rows to the archives and tables, where a history must not read them once it has finished."""
        for row in rows:
            append_lines(self.folder / "archive" / f"{portion // 2:02}.jsonl", row)
            self.execute("INSERT INTO orders (k, n) VALUES (?, ?)", row["k"], row["n"])
            if portion < MIDDLE:
                append_lines(self.folder / "retired" / "0.jsonl", row)
                append_lines(self.folder / "backlog" / "p0", row)

    def publish_stock(self, rows):
        """Add changes in Debezium's format."""
        for row in sorted(rows, key=lambda row: row["s"]):
            item = row | {"item": row["n"] % 11, "t": datetime.fromtimestamp(row["t"], UTC).isoformat()}
            change = {"op": "u", "before": None, "after": item} if row["n"] % 5 else {"op": "d", "before": item}
            append_lines(self.folder / "stock" / "0.jsonl", change)
        append_lines(self.folder / "stock" / "0.jsonl", {"op": "u", "after": {"item": f"malformed {self.published}"}})

    def publish_price(self, portion):
        price = make_row("price", 7 * portion, 0.0, portion)
        append_lines(self.folder / "prices" / "p0", price)
        append_lines(self.folder / "rates" / f"{portion:02}.jsonl", price)
