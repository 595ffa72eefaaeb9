"""Tables that change, as files that a query follows, and what DuckDB gives for their current rows."""

import sqlite3
from collections import Counter
from contextlib import closing
from pathlib import Path

from kit.queries import COLUMNS, append, bag, in_duckdb, random_rows, table, written

KEYED = COLUMNS.replace("id BIGINT", "id BIGINT PRIMARY KEY")
DELETE_IF = {"op": "delete"}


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
