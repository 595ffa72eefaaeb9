"""Asks the workers of a topology what one of its sinks holds."""

from __future__ import annotations

import secrets
from collections.abc import Callable
from itertools import zip_longest
from typing import Any

import msgspec

from rainband.client.running import sleep
from rainband.core.clock import Clock
from rainband.errors import UsageError
from rainband.records.questions import SINK_ROWS_MAX, Answers, AskSinkRows, SinkRows
from rainband.records.record import Record
from rainband.records.statistics import Statistics
from rainband.topology.plan import Plan

READ_S = 15.0
POLL_S = 0.1


class WantedRows(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The rows of the sink `component`. If it writes a table for each of its inputs, `source` names that input."""

    component: str
    source: str = ""


class HeldRows(Record, frozen=True):
    """If it `is_read_back`, the rows that the destination holds, and otherwise the last ones that the sink has written.

    The newest come first, as far as that is known. With `has_more`, they are only a part. `problem` says why reading
    has failed. `read_on` is the host that has read, if tasks of the sink run on others too.
    """

    rows: tuple[dict[str, Any], ...] = ()
    has_more: bool = False
    is_read_back: bool = False
    problem: str = ""
    read_on: str = ""


def held_rows(
    wanted: WantedRows, plan: Plan, now: Statistics, ask: Callable[[AskSinkRows], Answers], clock: Clock
) -> HeldRows:
    """Raises UsageError if the component is not a sink."""
    sinks = sorted([name for name, one in plan.components.items() if one.sink_key is not None])
    if wanted.component not in sinks:
        fix = f"Its sinks are {', '.join(sinks)}" if sinks else "Tap a component to see its tuples"
        raise UsageError(f"{plan.name} has no sink {wanted.component!r:.100}", fix)
    if wanted.source not in ("", *[one.component for one in plan.components[wanted.component].inputs]):
        raise UsageError(f"{wanted.component} has no input {wanted.source!r:.100}", "Leave out the source")
    workers = {(task.host, task.port) for task in now.tasks if task.component == wanted.component and task.port}
    question = AskSinkRows(secrets.token_hex(16), wanted.component, wanted.source)
    found: dict[str, SinkRows] = {}
    until = clock.now() + READ_S
    while len(found) < max(1, len(workers)) and clock.now() < until:
        for reply in ask(question).answers:
            if isinstance(answer := reply.answer, SinkRows):
                found[reply.worker] = answer
                if answer.is_read_back:
                    is_spread = len({host for host, _ in workers}) > 1
                    return HeldRows(answer.rows, answer.has_more, True, "", reply.worker.rpartition(":")[0] * is_spread)
        sleep(POLL_S)
    problems = [answer.problem for answer in found.values() if answer.problem]
    if len(found) < max(1, len(workers)):
        problems.append(f"a worker has not responded within {READ_S:g} s")
    in_turn = zip_longest(*[found[worker].rows for worker in sorted(found)])
    rows = [row for turn in in_turn for row in turn if row is not None]
    has_more = len(rows) > SINK_ROWS_MAX or any(answer.has_more for answer in found.values())
    return HeldRows(tuple(rows[:SINK_ROWS_MAX]), has_more, problem=next(iter(problems), ""))
