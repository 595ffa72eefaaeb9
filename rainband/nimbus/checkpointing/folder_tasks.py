"""Does the tasks that `kept_folders.py` asks for, on threads, so that Nimbus never waits for a storage."""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable
from typing import NamedTuple

from rainband.errors import RainbandError
from rainband.errors.passwords import without_passwords
from rainband.nimbus.checkpointing.kept_folders import FolderAction, FolderTask
from rainband.runtime.checkpoints.run_folder import KILLED_MARK, RunFolder
from rainband.runtime.checkpoints.storage import RemoteStateFiles

RESULTS_MAX = 2  # so that a fetch holds only a few files in memory


class FetchedFile(NamedTuple):
    task: FolderTask
    name: str
    data: bytes


class TaskEnded(NamedTuple):
    """The outcome of a FolderTask. `problem` is '' if the task has succeeded."""

    task: FolderTask
    problem: str = ""


class FolderTasks:
    """Runs each task on a thread of its own. `wake` is called when there is something to `take`."""

    def __init__(self, wake: Callable[[], None]) -> None:
        self._wake = wake
        self._results: queue.Queue[FetchedFile | TaskEnded] = queue.Queue(RESULTS_MAX)

    def begin(self, task: FolderTask) -> None:
        threading.Thread(target=self._run, args=(task,), name="kept-folder", daemon=True).start()

    def take(self) -> list[FetchedFile | TaskEnded]:
        return [self._results.get() for _ in range(self._results.qsize())]

    def _run(self, task: FolderTask) -> None:
        problem = ""
        try:
            self._do(task)
        except Exception as error:  # whatever it is, a client may be waiting for an answer
            problem = without_passwords(error.message if isinstance(error, RainbandError) else repr(error))
        self._put(TaskEnded(task, problem))

    def _do(self, task: FolderTask) -> None:
        match task.action:
            case FolderAction.MARK:
                RunFolder(task.url, task.topology_id).write(KILLED_MARK, b"")
            case FolderAction.DELETE:
                RemoteStateFiles(task.url, task.topology_id).delete_all()
            case FolderAction.FETCH:
                assert task.checkpoint is not None
                for name, data in RunFolder(task.url, task.topology_id).read_files(task.checkpoint):
                    self._put(FetchedFile(task, name, data))

    def _put(self, result: FetchedFile | TaskEnded) -> None:
        self._results.put(result)
        self._wake()
