"""Lets the steps of a stream hand plain rows to their emitter in compiled code, without a call of `emit`.

Only the wrappers of `emit` and its checks of values are left out. The row is routed, counted, held back and taken back
like any other.
"""

from __future__ import annotations

from typing import Final

from rainband.topology.native_adder import NativeEmit
from rainband.worker.flow.outputs import OutputStream
from rainband.worker.flow.transaction_emitter import TransactionEmitter


def make_direct_emit(emitter: TransactionEmitter, plain_emit: object, stream: str) -> DirectEmit | None:
    """Return None for a stream whose rows need more than their values and their time."""
    out = emitter.outputs.get(stream)
    if out is None or out.direct or out.source.has_remainder:
        return None
    return DirectEmit(emitter, plain_emit, out)


class DirectEmit(NativeEmit):
    """Stands for `plain_emit` on one stream. That is the bolt's `emit`, as long as no tap has replaced it."""

    def __init__(self, emitter: TransactionEmitter, plain_emit: object, out: OutputStream) -> None:
        self.emitter: Final = emitter
        self.plain_emit: Final = plain_emit
        self.out: Final = out

    def send(self, row: tuple[object, ...], emit: object) -> bool:
        emitter, out = self.emitter, self.out
        if emit is not self.plain_emit or len(row) != out.width:
            return False
        if not emitter.active or emitter.check_thread is not None:
            emitter.check_caller()
        emitter.emit_checked(out, emitter.dated(row, out) if out.timed else row)
        return True
