"""Lets the steps of a stream hand plain rows to their emitter in compiled code, without a call of `emit`.

Only the wrappers of `emit` and its checks of values are left out. The row is routed, counted, held back and taken back
like any other.
"""

from __future__ import annotations

from typing import Any, Final

from rainband.topology.native_adder import NativeEmit
from rainband.worker.flow.outputs import OutputStream
from rainband.worker.flow.transaction_emitter import TransactionEmitter


def make_direct_emit(emitter: TransactionEmitter, bolt: Any, plain_emit: object, stream: str) -> DirectEmit | None:
    """Return None for a stream whose rows need more than their values and their time.

    It is also None if the bolt's `emit` is no longer `plain_emit`, as that of an async bolt, which holds rows by call.
    """
    out = emitter.outputs.get(stream)
    if out is None or out.direct or out.source.has_remainder or bolt.emit is not plain_emit:
        return None
    return DirectEmit(emitter, out)


class DirectEmit(NativeEmit):
    """Stands for the bolt's `emit` on one stream, while no tap watches that."""

    def __init__(self, emitter: TransactionEmitter, out: OutputStream) -> None:
        self.emitter: Final = emitter
        self.out: Final = out

    def send(self, row: tuple[object, ...]) -> bool:
        emitter, out = self.emitter, self.out
        if emitter.is_tapped or len(row) != out.width:
            return False
        if not emitter.active or emitter.check_thread is not None:
            emitter.check_caller()
        emitter.emit_checked(out, emitter.dated(row, out) if out.timed else row)
        return True
