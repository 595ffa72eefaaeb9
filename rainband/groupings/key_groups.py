"""Which task owns which key group. Stored state depends on these tables, so they must never change.

The table for n tasks is made from that for n - 1: the new task takes its share from the others, and nothing else moves.
So any rescaling moves the fewest groups, and every process finds the same table without knowing the topology's past.
"""

from __future__ import annotations

from collections import deque
from functools import lru_cache

from rainband.groupings.bucket_keys import BUCKETS, bucket_key
from rainband.groupings.hashing import stable_hash, task_of_group

KEY_GROUPS = 4096
GROUPS_PER_TASK_MIN = 16  # with fewer, one group more would be a noticeable share of a task's load


def groups_for(tasks: int) -> int:
    """The number of key groups of a component: 4,096 up to 256 tasks. Beyond that it doubles when the tasks do."""
    return max(KEY_GROUPS, 1 << (GROUPS_PER_TASK_MIN * tasks - 1).bit_length())


@lru_cache(maxsize=64)
def ranges(tasks: int, groups: int) -> list[int]:
    """The task index of each group in plans of format 1, where a task has one range. Do not change the list."""
    return [task_of_group(group, tasks, groups) for group in range(groups)]


@lru_cache(maxsize=64)
def dealt(tasks: int) -> list[int]:
    """The task index of each of the `groups_for(tasks)` groups. Do not change the list."""
    buckets = {stable_hash(bucket_key(bucket)): task for bucket, task in enumerate(_deal_buckets(tasks))}
    groups = KEY_GROUPS
    held = [sorted(set(range(groups)).difference(hashed % groups for hashed in buckets))]
    donors = deque([0])  # tasks give in turn, which keeps their shares even
    for new in range(1, tasks):
        if groups < groups_for(new + 1):
            # A key of group g is now in g or in g + groups, and both halves stay with their task.
            for own in held:
                own += [group + groups for group in own]
            for hashed, task in buckets.items():
                held[task].append(hashed % (2 * groups) ^ groups)
            groups *= 2
            donors = deque(sorted(donors, key=lambda task: -len(held[task])))
        taken: list[int] = []
        share = (groups - BUCKETS) // (new + 1)
        while len(taken) < share:
            donor = donors.popleft()
            if len(held[donor]) > share:
                taken.append(held[donor].pop())
            donors.append(donor)
        held.append(taken[::-1])
        donors.append(new)
    owners = [0] * groups
    for task, own in enumerate(held):
        for group in own:
            owners[group] = task
    for hashed, task in buckets.items():
        owners[hashed % groups] = task
    return owners


def _deal_buckets(tasks: int) -> list[int]:
    """The task of each bucket. A query uses the first 1, 2, 4 ... 64 buckets, and each such run must be even.

    It begins with a task for each bucket. The last task is removed again and again, and its buckets go to the idlest.
    """
    owners = list(range(BUCKETS))
    for gone in range(BUCKETS - 1, tasks - 1, -1):
        for bucket in range(BUCKETS):
            if owners[bucket] == gone:
                runs = [owners[: 1 << power] for power in range(bucket.bit_length(), BUCKETS.bit_length())]
                owners[bucket] = min(([run.count(task) for run in runs], task) for task in range(gone))[1]
    return owners
