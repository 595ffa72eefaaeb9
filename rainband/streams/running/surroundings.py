"""What the bolt of a step may know of the graph around it, when it is connected. See `Steps.connect`."""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto

from rainband.streams.graph.stages import Stage
from rainband.streams.graph.steps import Step
from rainband.streams.running.program import Outlet
from rainband.topology.rows.whole_rows import WHOLE_ROW


class Partials(Enum):
    """The partial results that the bolt before an aggregate can send in place of elements."""

    COMBINED = auto()
    """One for several elements of a key."""
    EACH_ROW = auto()
    """One for each element, with only its number."""


@dataclass(frozen=True, kw_only=True)
class Surroundings:
    """The neighbours of the first step of `stage`."""

    stage: Stage
    sender: Stage | None  # of its first input, unless that is a spout or a user's bolt
    sender_streams: int  # how many streams that stage emits
    outlets: Sequence[Outlet]
    readers: Mapping[Step, Sequence[Step]]  # of all steps
    subscribed: Container[str]  # the steps whose results are read by name, for example by a user's bolt

    @property
    def has_plain_sender(self) -> bool:
        """Whether the bolt before it only calls ordinary functions, on the worker's loop."""
        return self.sender is not None and self.sender.has_plain_steps

    @property
    def is_only_upserted(self) -> bool:
        """Whether nobody can miss one of its updates, because its readers keep only the last one of each key."""
        step = self.stage.first
        if step.label in self.subscribed or not self.readers[step]:
            return False
        return all(reader.keeps_last_update for reader in self.readers[step])

    @property
    def needs_times(self) -> bool:
        """Whether a window, a join or the like may get its results."""
        return self._may_lead_to_wait(self.stage.first)

    @property
    def only_emits_pairs(self) -> bool:
        """Whether no other step runs in its bolt, and the fields of each outlet fit a pair."""
        if len(self.stage.steps) > 1:
            return False
        return all(len(outlet.fields) in (0, 2) and WHOLE_ROW not in outlet.fields for outlet in self.outlets)

    def _may_lead_to_wait(self, step: Step) -> bool:
        if step.waits_for_watermark or step.label in self.subscribed:
            return True
        return any(map(self._may_lead_to_wait, self.readers[step]))
