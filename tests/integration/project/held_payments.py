"""Payments for a sink that writes nothing until the file `open` exists, so that its rows are only in checkpoints."""

from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from uuid import UUID

from rainband import RetryLater, Sink
from rainband.streams import StreamBuilder


def payment(number):
    made = datetime.fromtimestamp(number, UTC) if number % 7 else None
    return {"reference": UUID(int=number), "made": made, "lines": [{"price": Decimal(number).scaleb(-2)}]}


class HeldSink(Sink):
    def __init__(self, folder):
        self.folder = folder

    def write(self, tups, batch):
        if not Path(self.folder, "open").exists():
            Path(self.folder, "tried").touch()
            raise RetryLater("not yet")
        Path(self.folder, f"{batch}.rows").write_text("".join(f"{dict(tup)}\n" for tup in tups))


def topology(folder, count):
    builder = StreamBuilder("payments", config={"topology.workers": 2})
    builder.source(range(int(count))).map(payment).write(HeldSink(folder), parallelism=2)
    return builder.create_topology()
