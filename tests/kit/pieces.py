"""Makes workers in this process store even short lists on disk in pieces."""

from contextlib import contextmanager
from unittest.mock import patch

from rainband.worker.checkpointing.disk import state as disk_state
from rainband.worker.checkpointing.disk import tables as disk_tables
from rainband.worker.checkpointing.disk.memory_budget import MemoryBudget


@contextmanager
def tiny_pieces(rows_share=disk_state.ROWS_SHARE):
    """A piece has one item or a few, and lists are cut from the start. `rows_share` of the budget is for the cache."""
    with (
        patch.object(disk_tables, "LIST_PIECE_BYTES", 200),
        patch.object(disk_state, "ROWS_SHARE", rows_share),
        patch.object(MemoryBudget, "was_full", True),
    ):
        yield
