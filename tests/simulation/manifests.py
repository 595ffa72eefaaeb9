"""Manifests at `topology.state.url`: a write takes a while, fails now and then, and may land after Nimbus gave up."""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING

from rainband.nimbus.checkpointing.folder_tasks import TaskEnded
from rainband.nimbus.checkpointing.kept_folders import FolderTask
from rainband.nimbus.checkpointing.manifests import WRITE_S, FolderCheck, ManifestWrite, WriteResult
from rainband.records.manifests import Manifest
from simulation.stateful import StateOracle

if TYPE_CHECKING:
    from simulation.nimbus_process import NimbusProcess

FAILS, HANGS = 0.03, 0.003
USUAL_S = 0.3
LOSES_PLAN = 0.05


class SimFolderTasks:
    """Marks and deletes the folders of killed topologies at once."""

    def __init__(self) -> None:
        self.ended: list[TaskEnded] = []

    def begin(self, task: FolderTask) -> None:
        self.ended.append(TaskEnded(task))

    def take(self) -> list[TaskEnded]:
        ended, self.ended = self.ended, []
        return ended


class SimManifestWriter:
    """Takes the place of the threads of one Nimbus process."""

    def __init__(self, process: NimbusProcess) -> None:
        self.process = process
        self.rng = Random(f"manifests {process.world.options.seed} {process.number}")
        self.finished: list[WriteResult] = []
        self.checked: list[tuple[FolderCheck, list[str]]] = []
        self.loss_rng = Random(f"losses {process.world.options.seed} {process.number}")

    def begin(self, write: ManifestWrite) -> None:
        took_s = WRITE_S + 2.0 if self.rng.random() < HANGS else USUAL_S * self.rng.random() ** 3
        problem = "the bucket is away" if self.rng.random() < FAILS else ""
        self.process.world.after(took_s, self._end, write.manifest, problem)

    def _end(self, manifest: Manifest, problem: str) -> None:
        oracle = self.process.world.submitted_topologies[manifest.topology_id].oracle
        assert isinstance(oracle, StateOracle)
        if not problem:  # also if its process has died, because the request was on its way
            oracle.manifests[manifest.lineage.run, manifest.epoch] = manifest
        self.finished.append(WriteResult(manifest, problem))
        if self.process.alive:
            self.process.wake()

    def take_finished(self) -> list[WriteResult]:
        finished, self.finished = self.finished, []
        return finished

    def begin_check(self, check: FolderCheck) -> None:
        self.checked.append((check, ["plan"] if self.loss_rng.random() < LOSES_PLAN else []))

    def take_checked(self) -> list[tuple[FolderCheck, list[str]]]:
        checked, self.checked = self.checked, []
        return checked
