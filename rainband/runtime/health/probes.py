"""Puts the workers' answers to a probe together as paths, for clients and for Nimbus. Pure."""

from __future__ import annotations

from collections import deque
from itertools import pairwise

from rainband.records.placement import Assignment
from rainband.records.probes import AskProbe, LoopBlocked, Probe, ProbedPath, ProbeProgress, StuckAt, TaskDelay
from rainband.records.questions import WorkerAnswer
from rainband.topology.plan import Plan, consumers_of

PATHS_MAX = 100
SILENT_S = 3.0


def paths_of(plan: Plan) -> list[tuple[str, ...]]:
    """The ways from the spouts to the last bolts. One that enters a cycle ends when it has gone round once.

    Their number can grow exponentially. Beyond PATHS_MAX, a way only forks into subscriptions that no other has taken.
    """
    consumers = consumers_of(plan.components)
    todo: deque[tuple[str, ...]] = deque([(name,) for name, one in plan.components.items() if one.kind == "spout"])
    found: list[tuple[str, ...]] = []
    forked: set[str] = set()
    while todo:
        *before, last = path = todo.popleft()
        if last in before or not consumers[last]:
            found.append(path)
            continue
        has_enough = last in forked and len(found) + len(todo) >= PATHS_MAX
        forked.add(last)
        todo += [(*path, name) for name in consumers[last][: 1 if has_enough else None]]
    return sorted(found)


class ProbeRun:
    """One probe. Its owner repeats the `question` until the result is ok, or for as long as it wants to wait."""

    def __init__(self, token: str, plan: Plan, assignment: Assignment) -> None:
        self.question = AskProbe(token)
        self.assignment = assignment
        self._plan = plan
        self._paths = paths_of(plan)
        self._worker_of = {task: assignment.address(at.slot) for task, at in assignment.placements_by_task().items()}
        self._passed: dict[tuple[str, int], float] = {}
        self._latest: dict[str, tuple[float, ProbeProgress | LoopBlocked]] = {}

    def hear(self, replies: tuple[WorkerAnswer, ...], now: float) -> Probe:
        """Add answers, and return the result so far."""
        for reply in replies:
            if isinstance(reply.answer, ProbeProgress):
                self._passed |= {(each.source, each.task): each.seconds for each in reply.answer.passed}
            if isinstance(reply.answer, ProbeProgress | LoopBlocked):
                self._latest[reply.worker.split(" ")[0]] = now, reply.answer
        self._latest = {worker: heard for worker, heard in self._latest.items() if now < heard[0] + SILENT_S}
        paths = tuple(map(self._follow, self._paths))
        return Probe(all(path.stuck is None for path in paths), paths)

    def _follow(self, path: tuple[str, ...]) -> ProbedPath:
        hops_s: list[float] = []
        for source, target in pairwise(path):
            tasks = self._plan.tasks[target]
            if late := [task for task in tasks if (source, task) not in self._passed]:
                return ProbedPath(path, tuple(hops_s), stuck=self._culprit(source, late))
            hops_s.append(max([self._passed[source, task] for task in tasks]))
        if len(path) == 1 and (stuck := self._halted(list(self._plan.tasks[path[0]]))) is not None:
            return ProbedPath(path, stuck=stuck)
        return ProbedPath(path, tuple(hops_s), sum(hops_s, 0.0))

    def _culprit(self, source: str, late: list[int]) -> StuckAt:
        """Why the marker of `source` has not passed the `late` tasks. Back-pressure is followed down to its cause."""
        if (stuck := self._halted([*self._plan.tasks[source], *late])) is not None:
            return stuck
        answers = [answer for _, answer in self._latest.values() if isinstance(answer, ProbeProgress)]
        delays = {delay.task: delay for answer in answers for delay in answer.delays}
        on_its_way = TaskDelay(late[0], f"the marker from {source} has not arrived")
        delay = next((delays[task] for task in late if task in delays), on_its_way)
        while delay.held_by:  # this ends, because a cycle holds nobody back
            if (stuck := self._halted([delay.held_by])) is not None:
                return stuck
            delay = delays.get(delay.held_by, TaskDelay(delay.held_by, "it has no room for more tuples"))
        return self._at(delay.task, delay.why)

    def _halted(self, tasks: list[int]) -> StuckAt | None:
        """The first worker of these tasks whose loop does not turn."""
        for task in tasks:
            _, answer = self._latest.get(self._worker_of[task], (0.0, None))
            if isinstance(answer, LoopBlocked) and answer.task in self._worker_of:
                return self._at(answer.task, f"a call has blocked its whole worker for {answer.seconds:.0f} s")
            if not isinstance(answer, ProbeProgress):
                return self._at(task, "its worker is not responding")
        return None

    def _at(self, task: int, why: str) -> StuckAt:
        return StuckAt(self._plan.component_of[task], task, self._worker_of[task], why)
