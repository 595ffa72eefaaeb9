"""Sends a question about state to the workers that have its keys, and gathers their answers. Pure."""

from __future__ import annotations

from dataclasses import dataclass, field
from math import inf

from rainband.errors import UsageError, did_you_mean
from rainband.groupings.hashing import hash_of_canonical
from rainband.nimbus.entries import TopologyEntry
from rainband.records.placement import Slot
from rainband.records.states import AskStates, GetStates, States, StatesFound, WantedKey
from rainband.topology.plan import ComponentPlan, Plan

HELD_S = 1.0  # then the client asks again, because a question is lost if its worker dies
ANSWER_BYTES_MAX = 15 << 20  # it must fit into one message
TOO_LARGE = f"the response exceeds {ANSWER_BYTES_MAX >> 20} MB"


@dataclass(slots=True)
class OpenQuery:
    """`slots` has the address of each worker that has not answered yet, by the token of its question."""

    until: float
    slots: dict[str, str] = field(default_factory=dict)
    parts: list[StatesFound] = field(default_factory=list)


class StateQueries:
    """Each query that `ask` has accepted comes out of `take_finished` once."""

    def __init__(self) -> None:
        self._open: dict[str, OpenQuery] = {}
        self._to_ask: list[tuple[str, AskStates]] = []

    def ask(self, entry: TopologyEntry, request: GetStates, now: float) -> States | None:
        """Returns the answer if no worker can be asked. Raises UsageError."""
        plan, assignment = entry.plan, entry.assignment
        component = _with_state(plan, request.component)
        tasks = plan.tasks[component.id]
        wanted = [(index, _task_of(plan, component, key, request.is_strict)) for index, key in enumerate(request.keys)]
        own = [one for one in assignment.placements if one.executor.component == component.id] if assignment else []
        slot_of = {task: one.slot for one in own for task in range(one.executor.first, one.executor.last + 1)}
        if assignment is None or len(slot_of) < len(tasks):
            return States(absent="it has no workers yet")
        keys: dict[Slot, list[tuple[int, int, bytes]]] = {slot: [] for slot in slot_of.values() if request.page}
        for index, task in wanted:
            keys.setdefault(slot_of[task], []).append((index, task, request.keys[index].row))
        query = self._open[request.token] = OpenQuery(now + HELD_S)
        for number, (slot, some) in enumerate(keys.items()):
            token = f"{request.token} {number}"
            query.slots[token] = assignment.address(slot)
            there = tuple([task for task in tasks if slot_of[task] == slot]) if request.page else ()
            question = AskStates(
                token, entry.topology_id, slot.port, component.id, request.showing, tuple(some), request.page, there
            )
            self._to_ask.append((slot.supervisor, question))
        return None

    def hear(self, found: StatesFound) -> None:
        """Add the answer of a worker. Ignore it if it comes too late."""
        query = self._open.get(found.token.rpartition(" ")[0])
        if query is not None and query.slots.pop(found.token, None) is not None:
            query.parts.append(found)

    def take_questions(self) -> list[tuple[str, AskStates]]:
        """The new questions, each with its supervisor."""
        asked, self._to_ask = self._to_ask, []
        return asked

    def take_finished(self, now: float) -> list[tuple[str, States]]:
        """The token and the answer of each query whose workers have all answered, or whose time is over."""
        finished = [token for token, query in self._open.items() if not query.slots or now >= query.until]
        return [(token, _answer(self._open.pop(token))) for token in finished]

    def next_deadline(self) -> float:
        return next((query.until for query in self._open.values()), inf)


def _answer(query: OpenQuery) -> States:
    if query.slots:
        return States(absent=f"the worker on {min(query.slots.values())} is not responding")
    if sum([len(part.rows) for part in query.parts]) > ANSWER_BYTES_MAX:
        return States((StatesFound("", refusal=TOO_LARGE),))
    return States(tuple(query.parts), next((part.absent for part in query.parts if part.absent), ""))


def _with_state(plan: Plan, name: str) -> ComponentPlan:
    component = plan.components.get(name)
    if component is None or not component.states:
        stateful = [known.id for _, known in sorted(plan.components.items()) if known.states]
        fix = did_you_mean(name, stateful) or f"Components with state: {', '.join(stateful) or 'none'}"
        raise UsageError(f"{name!r:.80} has no state", fix)
    return component


def _task_of(plan: Plan, component: ComponentPlan, key: WantedKey, is_strict: bool) -> int:
    """The first task has the key () of a global grouping, and like any other it has the shared state."""
    tasks, fields = plan.tasks[component.id], component.key_fields
    is_shared = key.parts == 0 and any(component.states.values())
    if is_strict and not is_shared and not len(fields) <= key.parts <= len(fields) + component.has_records:
        parts = f"the parts {list(fields)}" + ", and then the start of a window" * component.has_records
        fix = 'Use a list for each key, such as [["ann"], ["ben"]], and a list inside it for a part that is a tuple'
        raise UsageError(f"a key of '{component.id}' has {parts}, but one was given with {key.parts}", fix)
    if not fields or len(fields) not in key.canonical:
        return tasks[0]
    group = hash_of_canonical(key.canonical[len(fields)], plan.hash_version) % component.key_groups
    return tasks[component.owners[group]]
