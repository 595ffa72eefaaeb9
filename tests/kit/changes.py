"""Tables that change, as files that a query follows, and what DuckDB gives for their current rows."""

import sqlite3
from collections import Counter
from contextlib import closing
from pathlib import Path

from kit.queries import COLUMNS, append, bag, in_duckdb, random_rows, table, written

KEYED = COLUMNS.replace("id BIGINT", "id BIGINT PRIMARY KEY")
DELETE_IF = {"op": "delete"}
UNAVAILABLE = "__debezium_unavailable_value"


class Tables:
    """`a` and `b` have a key, `s` only appends, and `d` is static."""

    def __init__(self, folder, dice, **options):
        self.folder, self.dice = Path(folder), dice
        self.current = {"a": {}, "b": {}, "s": {}, "d": dict(enumerate(random_rows(dice, 5)))}
        keyed = {"columns": KEYED, "delete_if": DELETE_IF}
        self.script = table(folder, "d", self.current["d"].values(), delay_s=None) + "".join([
            table(folder, name, [], delay_s=None, follow=True, **options, **({} if name == "s" else keyed))
            for name in "abs"
        ])  # fmt: skip

    def change(self, count, ids=12):
        """So many insertions, updates and deletions in each table."""
        for name in "abs":
            rows, current = random_rows(self.dice, count), self.current[name]
            for row in rows:
                row["id"] = len(current) if name == "s" else self.dice.randrange(ids)
                current[row["id"]] = dict(row)
                if name != "s" and self.dice.random() < 0.3:
                    key = current.pop(row["id"])["id"]
                    row.clear()
                    row.update(id=key, **DELETE_IF)
            append(self.folder / f"{name}.jsonl", rows)

    def expected(self, query):
        (folder := self.folder / "current").mkdir(exist_ok=True)
        for name, rows in self.current.items():
            (folder / f"{name}.jsonl").write_text("")
            append(folder / f"{name}.jsonl", rows.values())
        return bag(in_duckdb(folder, query))


class Edges(Tables):
    """`a` has Debezium's events in all their forms. Both `a` and `b` get updates that cannot be decoded."""

    def __init__(self, folder, dice, **options):
        super().__init__(folder, dice, **options)
        self.script = self.script.replace(f"delete_if = {DELETE_IF}", "format = 'debezium'", 1)
        self.bad = 0

    def change(self, count, ids=8):
        for name, event in (("a", self.event), ("b", self.update)):
            rows = [{**row, "id": self.dice.randrange(ids)} for row in random_rows(self.dice, count)]
            append(self.folder / f"{name}.jsonl", [event(self.current[name], row) for row in rows])

    def update(self, current, row):
        current[row["id"]] = dict(row)
        if self.dice.random() < 0.2:
            self.bad += 1
            del current[row["id"]]
            return row | self.dice.choice([{"v": "many"}, {"v": 2**70}, {"t": "soon"}, {"tags": 5}])
        return row

    def event(self, current, row):
        dice, old = self.dice, current.get(row["id"])
        kind = dice.choices(["truncate", "delete", "move", "leave", "put"], [1, 3, 3, 6, 12])[0]
        if kind == "truncate":
            current.clear()
            event = {"op": "t"}
        elif old is None:
            event = {"op": dice.choice("cr"), "after": row}
            current[row["id"]] = row
        elif kind == "delete":
            event = {"op": "d", "before": dice.choice([current.pop(row["id"]), {"id": row["id"]}])}
        elif kind == "move":
            row["id"] = dice.choice([key for key in range(len(current) + 1) if key not in current])
            del current[old["id"]]
            event = {"op": "u", "before": old, "after": self.update(current, row)}
        elif kind == "leave":
            marks = dice.choice(
                [{"k": UNAVAILABLE}, {"tags": [UNAVAILABLE]}, {"k": UNAVAILABLE, "tags": [UNAVAILABLE]}]
            )
            current[row["id"]] = row | {name: old[name] for name in marks}
            event = {"op": "u", "before": dice.choice([None, old]), "after": row | marks}
        else:
            event = {"op": "u", "before": dice.choice([None, old]), "after": self.update(current, row)}
        return dice.choice([event, {"schema": {}, "payload": event}])


def into_sqlite(folder, columns, options=""):
    url = f"url = 'sqlite:///{folder}/out.db'"
    return f"CREATE TABLE out ({columns}) WITH (connector = 'sqlite', {url}{options}); INSERT INTO out "


def stored(folder):
    with closing(sqlite3.connect(folder / "out.db")) as database:
        exists = database.execute("SELECT 1 FROM sqlite_master WHERE name = 'out'").fetchall()
        return database.execute("SELECT * FROM out").fetchall() if exists else []


def keyed(folder, rows=(), columns=KEYED, **options):
    return table(
        folder, "a", rows, **{"columns": columns, "delete_if": DELETE_IF, "delay_s": None, "follow": True, **options}
    )


def logged():
    """The rows that the log has inserted and not deleted. It never deletes a row that is not there."""
    rows = Counter()
    for *row, op in written():
        (key,) = bag([row])
        rows[key] += 1 if op == "insert" else -1
        assert rows[key] >= 0
    return +rows
