"""Damages one file with state at a random moment, as a bad disk would: a flipped bit, a cut, or a deletion."""

from __future__ import annotations

import contextlib
import os
import signal
import threading
from random import Random

from rainband.runtime.checkpoints.pieces import LAST, MORE, NEXT

PLACES = {
    "checkpoint": "supervisor-*/topologies/*/state/*",
    "fetched": "supervisor-*/topologies/.warm-*/[0-9a-f]*",
    "database": "supervisor-*/topologies/*/rows-*.sqlite",
    "nimbus": "nimbus/nimbus/blobs/[0-9a-f]*",
}


class Damage:
    """rainband survives the damage of one file. So `within` mends afterwards what nobody has noticed yet."""

    def __init__(self, arena, dice, spares_nimbus):
        self.arena, self.dice = arena, Random(dice.random())
        self.places = [place for place in [*PLACES, "checkpoint"] if not (spares_nimbus and place == "nimbus")]
        self.told = ""
        self.timer = None
        self.undo = contextlib.ExitStack()

    @contextlib.contextmanager
    def within(self, seconds):
        self.timer = threading.Timer(max(0.0, seconds * self.dice.uniform(-0.3, 1.0)), self.strike)
        self.timer.start()
        with self.undo:
            yield

    def wait(self):
        """What has happened, or ''."""
        if self.timer is not None:
            self.timer.join()
        return self.told

    def strike(self):
        for place in self.dice.sample(self.places, len(self.places)):
            with contextlib.suppress(FileNotFoundError):
                paths = sorted(self.arena.directory.glob(PLACES[place]))
                if paths := [path for path in paths if place == "database" or has_state(path)]:
                    self.told = f"{self.damage(self.dice.choice(paths), place)} {place}"
                    return

    def damage(self, path, place):
        how = self.dice.choice(("flip", "cut", "delete"))
        file = self.undo.enter_context(path.open("r+b", buffering=0))  # later workers may have it under other names
        data, times = file.read(), path.stat()
        at = self.dice.randrange(max(1, len(data)))
        if place == "database":
            self.undo.callback(self.discard_databases)
        else:
            self.undo.callback(os.pwrite, file.fileno(), data, 0)
        if place == "nimbus":
            self.undo.callback(lambda: path.exists() or path.write_bytes(data))
        if how == "delete" or not data:
            path.unlink()
            if place == "checkpoint":
                self.undo.callback(lambda: path.parent.exists() and path.write_bytes(data))
            return how
        if how == "flip":
            os.pwrite(file.fileno(), bytes([data[at] ^ 1 << self.dice.randrange(8)]), at)
        else:
            file.truncate(at)
        os.utime(file.fileno(), ns=(times.st_atime_ns, times.st_mtime_ns))
        return how

    def discard_databases(self):
        """The damaged one has changed since, and may have moved. The next workers build theirs from the files."""
        for path in self.arena.directory.glob(PLACES["database"]):
            path.unlink(missing_ok=True)
        for pid in self.arena.workers().values():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


def has_state(path):
    return path.read_bytes().endswith((LAST, NEXT, MORE))
