"""One table of state with its chain of files, for tests that take checkpoints step by step."""

import contextlib

from rainband.records.checkpoints import FORMAT, CheckpointPart
from rainband.runtime.checkpoints.file_chain import FileChain
from rainband.runtime.checkpoints.parts import part_records
from rainband.runtime.checkpoints.snapshot import Snapshot
from rainband.state.fingerprints import StoredClasses


class SavedTable:
    def __init__(self, table):
        table.save_edits()
        self.table = table
        self.call = table.call
        self.chain = FileChain("worker-", 0, None)
        self.files = {}

    @contextlib.contextmanager
    def of(self, key, time=0.0):
        self.call.begin(key, time)
        yield self.table.read(None)
        self.call.commit()

    def begin(self):
        number = self.chain.number + 1
        self.snapshot = Snapshot(number, self.chain.begin(number), 0.0, 0.0, StoredClasses().reducers)
        self.snapshot.save_table(1, "items", self.table.rows)
        return self.chain.steps(self.snapshot)

    def confirm(self):
        self.table.rows.confirm()
        self.chain.confirm()

    def checkpoint(self):
        """Returns the number of bytes that were written."""
        pieces = dict(filter(None, self.begin()))
        self.files.update(pieces)
        self.confirm()
        return sum(map(len, pieces.values()))

    def records(self, skipped=(), names=None):
        names = tuple(names or self.chain.files)
        part = CheckpointPart(1, 0, (1,), names, format=FORMAT, newest_from=len(names) - 1)
        return list(part_records(part, self.files.__getitem__, skipped))

    def restored(self):
        newest = {row[0]: row for _, _, rows in self.records() for row in rows}
        return {key: row[1] for key, row in newest.items() if len(row) > 1}

    def write_unreliably(self, dice, make_calls):
        """Write a checkpoint between calls. Returns False if it was abandoned, or has failed."""
        steps = self.begin()
        make_calls()
        if dice.random() < 0.05:
            return False
        for step in steps:
            make_calls()
            self.files.update([step] if step else [])
            if dice.random() < 0.05:
                if dice.random() < 0.2:
                    self.chain.fail()
                return False
        return True
