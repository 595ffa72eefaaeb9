"""Decides which topologies a restore is about, and where their records come from."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from rainband.client.backups.archive import read_backup, with_lineage
from rainband.client.backups.stored_states import topology_at, was_killed
from rainband.errors import UsageError
from rainband.records.backups import TopologyBackup
from rainband.records.statistics import Topologies
from rainband.runtime.checkpoints.run_folder import RunFolder


@dataclass(frozen=True)
class RestoreSource:
    """A backup, a scheduled savepoint or a folder of checkpoints."""

    label: str
    """How messages refer to it."""
    names: list[str]
    """The topologies that it has."""
    state_url: str
    """Where to look for checkpoints, apart from each topology's own URL."""
    path: Path | None = None
    """The file, or None for a folder."""
    backups: dict[str, TopologyBackup] = field(default_factory=dict)
    """The records in the file, by name."""
    is_savepoint: bool = False


def open_source(location: str, state_url: str, start_over: tuple[str, ...]) -> RestoreSource:
    """Read the file or list the folder at `location`. Raises UsageError or StoreError."""
    if "://" not in location and not Path(location).is_dir():
        topologies, is_savepoint = read_backup(Path(location))
        backups = {topology.name: topology for topology in topologies}
        return RestoreSource(location, list(backups), state_url, Path(location), backups, is_savepoint)
    if start_over or state_url:
        raise UsageError("--start-over and --state-url need a backup, not a folder", "Leave them out")
    folder = RunFolder(location)
    names = sorted(folder.runs_by_name())
    if not names:
        fix = "Specify the value of topology.state.url, or a backup file"
        raise UsageError(f"{folder.url} has no checkpoints", fix)
    return RestoreSource(folder.url, names, state_url=location)


@dataclass(frozen=True)
class RestoreSelection:
    """The topologies of `source` that the user has asked for. Raises UsageError if it cannot provide them."""

    source: RestoreSource
    named: tuple[str, ...]
    """The names on the command line. Without any, all topologies are selected."""
    start_over: tuple[str, ...]
    lineage: str

    def __post_init__(self) -> None:
        source = self.source
        if unknown := {*self.named, *self.start_over}.difference(source.names):
            fix = f"It has: {', '.join(source.names) or 'none'}"
            raise UsageError(f"{source.label} has no topology {min(unknown)!r}", fix)
        if self.lineage and (len(self.named or source.names) != 1 or source.is_savepoint or self.start_over):
            fix = "Give one NAME, and a backup or a state URL"
            raise UsageError("--lineage chooses the state of one topology", fix)

    @property
    def names(self) -> list[str]:
        """The selected names, in the order of the source."""
        return [name for name in self.source.names if not self.named or name in self.named]

    @property
    def revives(self) -> bool:
        """Whether a topology whose last run has ended is restored too. A folder alone is no request for that."""
        return bool(self.named) or self.source.path is not None

    def find_existing(self, listed: Topologies) -> set[str]:
        """Return the names that a cluster already has. A killed one counts only if it is killed in the backup too."""
        killed_in_backup = {name for name, backup in self.source.backups.items() if backup.killed}
        killed = {topology.name for topology in listed.killed}
        return {topology.name for topology in listed.topologies} | (killed & killed_in_backup)

    def skips_as_killed(self, name: str) -> bool:
        """Whether the folder shows that the topology was killed, and nothing asks for it. Raises StoreError."""
        return not self.revives and was_killed(self.source.state_url, name)

    def load(self, name: str) -> TopologyBackup:
        """Return the record from which to restore a topology. Raises RainbandError."""
        if name in self.source.backups:
            return with_lineage(self.source.backups[name], self.lineage)
        return topology_at(self.source.state_url, name, self.lineage)
