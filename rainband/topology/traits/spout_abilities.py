"""What built-in spouts and adapters tell the engine. `abilities.py` says how the engine asks."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from rainband.topology.traits.abilities import RecordAbility, ability
from rainband.topology.traits.source_traits import SourceTraits

if TYPE_CHECKING:
    from pathlib import Path

    from rainband.topology.components import Sink
    from rainband.topology.context import TopologyContext
    from rainband.topology.tuples import Tuple


class SourceAbility:
    """A spout that knows what it reads. The checks and the plan ask it when a topology is built, before it opens."""

    _has_unordered_outputs = False  # it was given its outputs as a set
    _is_in_memory = False  # it reads nothing external, so `run_topology` lets it run
    _is_schedule = False  # its times must not hold or move the watermark of another source

    @property
    def _first_watermark(self) -> float | None:
        """The time that its first rows are no older than, if its options show that."""
        return None

    @property
    def _is_endless(self) -> bool | None:
        """Whether it never finishes, or None if it does not say."""
        return None

    @property
    def _overruled_settings(self) -> Sequence[str]:
        """Warnings about settings of its client that have no effect."""
        return ()

    @property
    def _time_format(self) -> str | None:
        """The strptime format of the times in its records."""
        return None

    def _check_input(self) -> None:
        """Raise UsageError if it had nothing to read when it was made."""

    def _describe_source(self) -> SourceTraits:
        """The traits of its source. It must not open a connection."""
        return SourceTraits()

    def _find_wall_clock_delay_s(self, usual_s: float | None) -> float | None:
        """How far its watermark trails the wall clock, or None if only rows move it. Other spouts have `usual_s`."""
        return usual_s

    def _follows_output_of(self, sink: Sink) -> str:
        """The folder or topic of that sink, if it keeps reading there."""
        return ""

    def _list_file_versions(self) -> list[str]:
        """Texts that change with its rows, or none if it cannot tell. A local run asks before it reads a table."""
        return []


class RowAbility(RecordAbility):
    """A spout that makes rows of records. The plan, the streams API and test kits ask it, and replays of letters."""

    _item_splitter: Any = None  # that of its `Json(each=)`

    @property
    def _carried_model(self) -> Any:
        """The model of its rows, if they need a remainder."""
        return None

    def _element_of(self, row: Tuple) -> Any:
        """What an `event_time` function gets for a row."""
        return row

    def _row_of(self, given: Any, values: tuple[Any, ...]) -> tuple[Any, ...]:
        """The row for a test's dict or instance, which has these `values`."""
        return values

    def _split_letter(self, raw: Any) -> list[Any]:
        """The records in the `raw` of a dead letter, such as a whole body."""
        return [raw]


class ReadingAbility:
    """A spout that reads partitions. A worker asks it while its task runs, through `LocalSpout.reading`."""

    _is_live = False  # it has no backlog to catch up with, as the table of a join
    _reads_ahead = False  # it takes rows from its source before it emits them

    @property
    def _awaits_records(self) -> bool:
        """Whether it has unread records, and is healthy or waiting for its broker."""
        return False

    @property
    def _catches_up(self) -> bool:
        """Whether it gets the rows that it has missed after an outage."""
        return True

    @property
    def _down_partitions(self) -> Collection[str] | None:
        """Those that fail in its current outage, or None if it does not say."""
        return None

    @property
    def _is_loading(self) -> bool:
        """Whether its function has not returned the rows yet."""
        return False

    @property
    def _is_spare(self) -> bool:
        """Whether this task has started without a partition, while others have some, and has got none since."""
        return False

    @property
    def _position_log(self) -> Any:
        """The `PositionLog` behind its `position`, or None."""
        return None

    @property
    def _pushed_rows(self) -> Any:
        """The buffer of a `PushSource`, which a local cluster finishes when it closes, or None."""
        return None

    @property
    def _rows_ahead(self) -> int:
        """How many rows it has taken from its source, and not emitted."""
        return 0

    def _can_read_on_loop(self) -> bool:
        """Whether the next `next_tuple` of a blocking source will not wait, if the calling thread makes it."""
        return False

    def _collecting_partitions(self) -> set[str]:
        """The unread partitions whose rows get their time only with their batch."""
        return set()

    def _report_pending_notices(self) -> None:
        """Give the notices that wait for more rows, at a pause or at the end of a local run."""

    def _seal_read_ahead(self, is_sealed: bool) -> None:
        """Stop taking rows ahead, or continue."""


class RequestAbility:
    """The spout of a DRPC topology. The plan asks for its function, and a worker with its bolts for cancellations."""

    def _name_function(self) -> str:
        """The function whose requests it emits."""
        return ""

    def _watch_cancels(self, context: TopologyContext) -> Any:
        """Connect to its servers, and return the `CancelledRequests` that they report: see drpc/cancels.py."""
        raise NotImplementedError


class AdapterAbility:
    """A component that runs code written for Storm. The checks and the packer ask it when a topology is built."""

    __project__: Path | None = None  # the folder of its scripts, in a local run
    __ignores_fail__ = False  # the spout behind it has no `fail`
    _forwards_acks = False  # it passes `ack` on to the user's code, so the user must choose topology.spout.ack
    _forwards_fails = False  # it passes `fail` on to the user's code


class DrivenAbility:
    """A component that needs more than the defaults in virtual time. `drive_topology` asks it."""

    _sent_columns: Mapping[str, bool] = {}  # of the SQL table that a stand-in reads, and whether each is declared

    @property
    def _timestamp_uses(self) -> Sequence[str]:
        """What a spout makes of a message's timestamp: "metadata" or "event time"."""
        return ()

    def _describe_real_time(self, settings: Mapping[str, object]) -> str:
        """Why it cannot follow the virtual clock with these settings, if so."""
        return ""

    def _skip_to(self, time: float) -> float:
        """Note this event time, and return its watermark."""
        return time

    def _stand_in(self, log: Any) -> Any:
        """A spout that reads this log of sent rows instead of its source, or None if a plain one will do."""
        return None


def describe_source(component: object) -> SourceTraits:
    """Return the traits of a component's source, or the defaults if it has none."""
    return ability(component, SourceAbility)._describe_source()
