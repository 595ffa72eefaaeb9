"""Counts the rows that take a shortcut. A shortcut that stays off changes no result, so only a count can tell."""

from collections import Counter
from functools import wraps

from rainband.sinks import FileSink
from rainband.topology.rows.encoded_rows import EncodedBlock, EncodedRows
from rainband.worker.bolts import factory


def count_emit_calls(monkeypatch):
    """Return how often each bolt has called its `emit`, by component. A direct emit makes no such call."""
    calls = Counter()
    bind_emits = factory.bind_emits

    def bind_counting(instance, emitter, instruments):
        bind_emits(instance, emitter, instruments)
        emit = instance.emit

        @wraps(emit)
        def counted(*arguments, **options):
            calls[emitter.component] += 1
            return emit(*arguments, **options)

        instance.emit = counted

    monkeypatch.setattr(factory, "bind_emits", bind_counting)
    return calls


def count_encoded_rows(monkeypatch):
    """Return the sizes of the blocks that file sinks have been given, in a list that grows."""
    sizes = []
    write = FileSink.write

    @wraps(write)
    def counting_write(sink, tups, batch):
        parts = tups.parts if isinstance(tups, EncodedRows) else []
        sizes.extend(len(part) for part in parts if isinstance(part, EncodedBlock))
        write(sink, tups, batch)

    monkeypatch.setattr(FileSink, "write", counting_write)
    return sizes


def count_handed_rows(monkeypatch):
    """Return a function that counts the rows which sinks have been given in bulk so far."""
    hand_overs = []
    make_hand_over = factory.SinkHandOver

    def make_counting(sink):
        hand_overs.append(make_hand_over(sink))
        return hand_overs[-1]

    monkeypatch.setattr(factory, "SinkHandOver", make_counting)
    return lambda: sum(hand_over.rows_given for hand_over in hand_overs)


def use_small_blocks(monkeypatch, rows=8):
    monkeypatch.setattr("rainband.worker.bolts.sinks.gathering.PACK_AT_ONCE", rows)
    monkeypatch.setattr("rainband.worker.bolts.sinks.gathering.BLOCK_ROWS_MIN", rows)
