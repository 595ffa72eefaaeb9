"""A topology with state whose bolt also edits a long list for each row. Beside the laws of stateful.py:

L1 in each manifest, the list of a key is what its rows make of it
"""

from __future__ import annotations

from rainband import ListState
from rainband.runtime.checkpoints.parts import part_records
from simulation.stateful import Keep, StatefulLoad, StateOracle


def edit(items, row):
    if not items:
        items.extend(range(60))
    items.append(row)
    items[sum(row) % 50] = row
    if row[0] % 3 == 0:
        del items[0]


class KeepAndEdit(Keep):
    items = ListState()

    def execute(self, tup):
        edit(self.items, (tup["row"], tup["part"]))
        super().execute(tup)


class ListLoad(StatefulLoad):
    def keeper(self):
        return KeepAndEdit()


class ListOracle(StateOracle):
    def judge(self, checkpoint):
        super().judge(checkpoint)
        saved = {"rows": {}, "items": {}}
        for part in checkpoint.parts:
            for _, table, rows in part_records(part, self.files.__getitem__):
                if table in saved:
                    saved[table].update(rows)
        for key, rows in saved["rows"].items():
            expected = []
            for row in rows:
                edit(expected, row)
            if saved["items"][key] != expected:
                self.wrong("L1", f"checkpoint {checkpoint.number} has a wrong list for key {key}")
