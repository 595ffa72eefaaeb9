"""What the built-in connectors tell the code that they share. See `topology/traits/abilities.py`."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

from rainband.formats.fields import Decoded
from rainband.topology.traits.divisions import QUEUE

if TYPE_CHECKING:
    from rainband.sources.contract import Block, SourceContext


class ReaderAbility:
    """The reader of a built-in source. Its spout asks it between two reads."""

    @property
    def _is_collecting(self) -> bool:
        """Whether it has records that get their time only with their batch."""
        return False

    @property
    def _is_in_snapshot(self) -> bool:
        """Whether it is still copying a table. Those rows come in key order, so the watermark waits for the last."""
        return False

    def _avoid_waiting(self) -> bool:
        """Prepare for a read on the calling thread. Returns whether that read will not wait."""
        return False

    def _park_until_news(self, on_news: Callable[[str], None]) -> bool:
        """Whether a read would find and change nothing until `on_news` is called with the partition's name."""
        return False

    def _take_complete_time(self) -> float | None:
        """Return an event time before which it has read all rows, if it has learned a new one without a row."""
        return None


class QueueAbility:
    """A built-in `LeasedQueue`. Its source asks it when the topology is built, and between two reads."""

    def _choose_division(self) -> str:
        """Say whether `topology.parallelism` may give its spout more tasks."""
        return QUEUE

    def _describe_start(self) -> str:
        """Return the `start` of its source's traits."""
        return ""

    def _serves_only_others(self) -> bool:
        """Whether the server gives all messages to other tasks."""
        return False

    def _is_stale(self, receipt: Any) -> bool:
        """Whether the connection has ended that this receipt belongs to. Called on any thread."""
        return False

    def _take_notice(self) -> str:
        """Return something that the user should know, or ""."""
        return ""


class SentAbility:
    """A spout that decodes the bytes that `drive_topology` sends in its own way. Its stand-in asks it for each."""

    _has_changes = False  # it mirrors whole files, so a test cannot send it bytes
    _splits_sent = False  # the bytes are a whole file or request

    @property
    def _marks_tombstones(self) -> bool:
        """Whether a message without a value deletes its key."""
        return False

    def _decode_sent(self, context: SourceContext, raw: Any, state: Any) -> Decoded:
        """Decode one record. `state` is that of its block, or else its timestamp."""
        return context.decoder.decode([raw])[0]

    def _split_sent(self, context: SourceContext, data: bytes) -> Iterable[Block]:
        """Return the records in the bytes, if it `_splits_sent`."""
        raise NotImplementedError

    def _split_sent_letter(self, context: SourceContext, raw: Any) -> list[Any]:
        """Return the records in the `raw` of a dead letter."""
        return [raw]
