"""The layout of messages between workers, and the data that a link keeps of each until the receiver confirms it.

A DATA message is one batch of one stream. For example, task 3 emits a and b, which belong to the tree 100, and task 4
emits c, which belongs to the trees 200 and 300. All go to task 9:

    stream number    5
    credited         True                the tuples use up credit
    targets          9                   or a list with the task of each tuple
    source spans     [3, 2, 4, 1]        two tuples of task 3, then one of task 4
    root steps       [100, 100]          from the root of one run to the next, which is 0 if it is not tracked; or empty
    edge state       77                  from this an EdgeIdGenerator makes the edge of each run whose root is not 0
    run lengths      [2, 1]              empty if every run has one tuple
    further roots    {1: [300]}          by the position of the run. A run with the same several roots as an earlier one
                                         has the root 0, no edge, and here the position of that run
    reports          [0, 0]              for each run, the sender's report that it carries; empty if none does
    rows             the encoded values

Consecutive tuples of one root are a *run* with a single edge, because they arrive together or not at all. Steps
are mostly small numbers, for which Python allocates no memory.

An ACKS message is the five lists reports, fails, inits, verdicts and timeout resets, and the reasons why roots failed.
A CREDIT message is [task, upto, task, ...]. With ASK in place of `upto`, a sender asks for prompt grants.
"""

from __future__ import annotations

from itertools import accumulate
from typing import Annotated, Final

import msgspec

ASK: Final = 0
ID_MASK: Final = (1 << 63) - 1

Id = Annotated[int, msgspec.Meta(ge=0, le=(1 << 63) - 1)]
Task = Annotated[int, msgspec.Meta(ge=0, le=(1 << 31) - 1)]
Step = Annotated[int, msgspec.Meta(ge=-ID_MASK, le=ID_MASK)]
Ids = list[Id]
Tasks = list[Task]
FurtherRoots = dict[Task, Ids | Task]
TupleMessage = tuple[Task, bool, Task | Tasks, Tasks, list[Step], Id, Tasks, FurtherRoots, Ids, memoryview]
AckMessage = tuple[Ids, Ids, Ids, Ids, Ids, dict[Id, tuple[Task, Id, str]]]


class UnconfirmedAcks:
    """The data that a link keeps of a message about trees until the peer has confirmed it."""

    def __init__(self, columns: AckMessage) -> None:
        self.columns = columns


def all_roots(root_steps: list[int], further_roots: dict[int, list[int] | int]) -> list[int]:
    found = [root & ID_MASK for root in accumulate(root_steps) if root]
    for others in further_roots.values():
        if isinstance(others, list):
            found.extend(others)
    return found


def roots_of(kept: object) -> list[int]:
    """The roots that a link kept with a message."""
    return all_roots(kept[0], kept[1]) if isinstance(kept, tuple) else []
