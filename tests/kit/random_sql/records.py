"""The tables that random queries read, and their records. All tables have the same columns."""

from collections import Counter
from datetime import date, datetime, timedelta
from typing import NamedTuple


class Column(NamedTuple):
    kind: str  # decides which expressions take it
    sql_type: str


COLUMNS = {
    "id": Column("integer", "BIGINT"),
    "who": Column("integer", "BIGINT"),
    "qty": Column("integer", "INTEGER"),
    "page": Column("text", "TEXT"),
    "country": Column("text", "TEXT"),
    "amount": Column("decimal", "DECIMAL(12, 2)"),
    "score": Column("double", "DOUBLE"),
    "paid": Column("boolean", "BOOLEAN"),
    "tags": Column("list", "TEXT[]"),
    "geo": Column("struct", "STRUCT(city TEXT, zip INTEGER)"),
    "due": Column("date", "DATE"),
    "ts": Column("timestamp", "TIMESTAMP"),
}
APPENDING = ("events", "clicks")
UPDATING = ("orders", "users")
STATIC = ("regions", "products")
BEGIN = datetime(2024, 3, 1)
DELAY_S = 5  # of the watermark
CLOSING_RECORD = {"id": -1, "ts": str(BEGIN + timedelta(days=30))}  # only moves the watermark


class Records:
    """Makes the records of one case. Some keys are hot, and deletions aim at the extremes and at whole groups."""

    def __init__(self, dice, *, is_large, has_repeats):
        self.dice = dice
        self.has_repeats = has_repeats  # most rows are like the one before, except for their id and time
        self.last_values = {}
        self.people = dice.choice([3, 30, 3000, 100_000] if is_large else [2, 6, 40])
        self.number_max = 4000 if is_large else 40
        self.pauses_s = dice.choice([[0, 0.25, 1], [0, 0, 0.001, 0.25] if is_large else [0, 1, 1, 2, 3, 10, 30]])
        self.odd_floats = dice.choice([[], [], ["NaN"], ["NaN", "Infinity", "-Infinity"]])
        self.null_share = dice.choice([0, 0.1, 0.4])
        self.hot_share = dice.choice([0, 0.3, 0.9])
        self.now_s = Counter()
        self.next_ids = Counter()
        self.click_times = set()
        self.current = {table: {} for table in (*APPENDING, *UPDATING, *STATIC)}  # the rows by their id

    def make_batch(self, table, count):
        if table not in UPDATING or not self.current[table]:
            return [self._insert(table) for _ in range(count)]
        if self.dice.random() < 0.4:
            return [self._change_any(table) for _ in range(count)]
        deleted = self._choose_victims(table, count)
        returning = deleted[: self.dice.choice([0, count])]
        return [self._delete(table, key) for key in deleted] + [self._put(table, key) for key in returning]

    def _change_any(self, table):
        change = self.dice.choice(["insert", "insert", "update", "delete"])
        if change == "insert":
            return self._insert(table)
        key = self.dice.randrange(self.next_ids[table])
        return self._put(table, key) if change == "update" else self._delete(table, key)

    def _choose_victims(self, table, count):
        rows = list(self.current[table].values())
        aim = self.dice.choice(["extremes", "extremes", "extremes", "oldest", "group", "all"])
        if aim == "extremes":
            name = self.dice.choice(["id", "who", "amount", "score", "qty"])
            rows = [row for row in rows if row[name] not in (None, "NaN")]
            rows.sort(key=lambda row: float(row[name]), reverse=self.dice.random() < 0.5)
        elif aim == "group":
            name = self.dice.choice(["country", "who", "paid"])
            value = self.dice.choice(rows)[name]
            rows = [row for row in rows if row[name] == value]
        keys = [row["id"] for row in rows]
        return keys if aim in ("group", "all") else keys[:count]

    def _insert(self, table):
        self.next_ids[table] += 1
        return self._put(table, self.next_ids[table] - 1)

    def _delete(self, table, key):
        self.current[table].pop(key, None)
        return {"id": key, "op": "delete"}

    def _put(self, table, key):
        if not (self.has_repeats and self.last_values and self.dice.random() < 0.7):
            self.last_values = {
                name: None if self.dice.random() < self.null_share else value for name, value in self._draw().items()
            }
        self.current[table][key] = {"id": key, **self.last_values, "ts": self._next_time(table)}
        return self.current[table][key]

    def _draw(self):
        pick = self.dice.choice
        number = self.dice.randrange(-40, self.number_max) / 4
        return {
            "who": 1 if self.dice.random() < self.hot_share else self.dice.randrange(self.people),
            "qty": self.dice.randrange(-1, 6),
            "page": pick(["home", "Home", "", "é", f"p{self.dice.randrange(self.people)}"]),
            "country": "de" if self.dice.random() < self.hot_share else pick(["de", "DE", "fr", "null"]),
            "amount": pick(["0.00", "19.99", "-5.25", f"{number:.2f}"]),
            "score": pick([0.0, -0.0, 1.5, number, number, *self.odd_floats]),
            "paid": pick([True, False]),
            "tags": pick([[], ["x"], ["x", "y"], ["y", "x"], ["x", "x"], [None]]),
            "geo": {"city": pick(["Ulm", "ulm", None]), "zip": pick([1, 2, None])},
            "due": str(date(2024, 2, 27) + timedelta(days=self.dice.randrange(6))),
        }

    def _next_time(self, table):
        self.now_s[table] += self.dice.choice(self.pauses_s)
        moment = BEGIN + timedelta(seconds=self.now_s[table] - self.dice.choice([0, 0, 0, 1, DELAY_S - 1]))
        if table == "clicks":  # the right side of an ASOF JOIN, which could choose among equal times
            while moment in self.click_times:
                moment += timedelta(microseconds=self.dice.randint(1, 100))
            self.click_times.add(moment)
        return str(moment)
