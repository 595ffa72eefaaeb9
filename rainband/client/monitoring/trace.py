"""Combines what all workers report about the rows that have been pending the longest."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Collection, Mapping

from rainband.records.questions import (
    Answer,
    AskPending,
    PendingRow,
    PendingRows,
    Question,
    Trace,
    TracedRow,
    TracedTuple,
)

CANDIDATES = 500
Ask = Callable[[Question, float], Mapping[str, Answer]]


def trace_rows(ask: Ask, count: int, timeout_s: float, workers: Collection[str]) -> Trace:
    """Ask which rows are the oldest, and then where their tuples are. `workers` are those that should answer."""
    # The oldest are often done before the second question arrives, so ask for more than are shown.
    found = pending(ask(AskPending(secrets.token_hex(16), max(count, CANDIDATES)), timeout_s))
    oldest = sorted([row for answer in found.values() for row in answer.rows], key=lambda row: -row.age_s)
    silent = silent_workers(workers, found)
    if not oldest:
        return Trace((), silent)
    # Workers that did not answer the first question will hardly answer the second, so do not wait as long for them.
    question = AskPending(secrets.token_hex(16), count, tuple([row.root for row in oldest]))
    found = pending(ask(question, 1.0 if silent else timeout_s))
    current = {row.root: (row, worker) for worker, answer in found.items() for row in answer.rows}
    still_pending = [current[row.root] for row in oldest if row.root in current]
    rows = [traced(row, worker, found) for row, worker in still_pending[:count]]
    return Trace(tuple(rows), silent_workers(workers, found))


def pending(answers: Mapping[str, Answer]) -> dict[str, PendingRows]:
    return {worker: answer for worker, answer in answers.items() if isinstance(answer, PendingRows)}


def silent_workers(workers: Collection[str], answers: Mapping[str, PendingRows]) -> tuple[str, ...]:
    """The workers (`host:port`) that have not answered."""
    return tuple(sorted(set(workers) - {worker.split(" ")[0] for worker in answers}))


def traced(row: PendingRow, worker: str, answers: Mapping[str, PendingRows]) -> TracedRow:
    """The row with the places where its tuples wait. Places that may belong to another row are a last resort."""
    waiting = [(place, where) for where, answer in answers.items() for place in answer.waiting]
    found = [(place, where) for place, where in waiting if place.root == row.root and place.component]
    found = found or [(place, where) for place, where in waiting if place.root in (row.root, 0)]
    tuples = [TracedTuple(place.component, place.task, where, place.why) for place, where in found]
    return TracedRow(row.component, row.task, worker, row.message_id, row.age_s, tuple(tuples))
