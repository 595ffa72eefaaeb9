"""Decides which new tasks continue the broadcasts of an old task. Pure.

In each task, a broadcast is in one of three places: applied to the shared state, waiting, or dead-lettered. So a new
task must take all three from the same old task.
"""

from __future__ import annotations

from collections.abc import Sequence

from rainband.checkpoints.mapping import StateMapping


class BroadcastHeirs:
    """Maps old tasks to new ones. `behind` must have each old bolt in which a broadcast waits, before it is asked."""

    def __init__(self, mapping: StateMapping) -> None:
        self.mapping = mapping
        self.behind: set[str] = set()

    def find(self, before: str, index: int, name: str) -> Sequence[int]:
        """Return the tasks of the bolt `name` that continue the task `index` of the old bolt `before`."""
        old = self.mapping.old.components[before]
        tasks = self.mapping.new.tasks[name]
        is_behind = before in self.behind and name == self.mapping.component(before)
        if any(old.states.values()) and not is_behind:  # this repairs shared state that has diverged
            return tasks if index == 0 else ()
        return [tasks[0], *tasks[old.tasks :]] if index == 0 else tasks[index : index + 1]
