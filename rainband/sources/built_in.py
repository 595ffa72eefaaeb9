"""The questions that a spout asks only of built-in sources. See `topology/traits/abilities.py`."""

from __future__ import annotations

from typing import Any

from rainband.sources.contract import Source
from rainband.topology.traits.divisions import DIVIDES, MIXES, UNDECLARED, is_marked_divisible
from rainband.topology.traits.source_traits import SourceTraits


class BuiltInSource(Source):
    """A source of rainband's own. Its spout asks it when the topology is built, and between two reads."""

    _takes_each = False  # it cuts its messages into items for `Json(each=)`
    _confirms_times = False  # its records are tables, with watermarks that no wrong date has moved
    _is_read_by_others = False  # it lists only its own partitions, and has found that other tasks have them all
    _division = UNDECLARED  # whether `-p` may give its spout several tasks, unless it is `divisible`

    def _describe_source(self) -> SourceTraits:
        """Return its traits. This is called when the topology is built, and must not open a connection."""
        return _infer_traits(self, self._division)

    def _topic_of(self, partition: str) -> str:
        """A name that the partitions with the same producers share. Their records stop decoding together."""
        return ""

    def _has_empty_share(self) -> bool:
        """Whether it lists one partition for each task, and this task's stands for none at the server."""
        return False

    def _pause(self) -> None:
        """Stop fetching in the background until the next `read`."""

    def _split_letter(self, raw: Any) -> list[Any]:
        """Return the records in the `raw` of a dead letter, which an earlier format may have been unable to split."""
        return [raw]


def describe_source(source: Source) -> SourceTraits:
    """Return the traits of any source. Those of a user's follow from its public attributes."""
    return source._describe_source() if isinstance(source, BuiltInSource) else _infer_traits(source, UNDECLARED)


def _infer_traits(source: Source, division: str) -> SourceTraits:
    if is_marked_divisible(source):
        division = MIXES if source.sequential else DIVIDES
    return SourceTraits(confirms_rows=not source.replays and not source.ends, division=division)
