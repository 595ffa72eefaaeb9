"""Key groups are dealt evenly, and a rescaling moves the fewest."""

import math
import zlib
from collections import Counter

import pytest

from rainband import stable_hash
from rainband.groupings.bucket_keys import bucket_key
from rainband.groupings.key_groups import dealt, groups_for
from rainband.topology.plan import ComponentPlan

COUNTS = [*range(1, 18), 31, 32, 33, 64, 65, 256, 257, 5000]


@pytest.mark.parametrize("tasks", COUNTS)
def test_every_task_has_an_even_share(tasks):
    shares = Counter(dealt(tasks))
    assert sorted(shares) == list(range(tasks))
    assert max(shares.values()) - min(shares.values()) <= (2 if tasks <= 256 else 4)
    assert len(dealt(tasks)) == groups_for(tasks) >= 16 * tasks


@pytest.mark.parametrize(("few", "many"), [(1, 2), (2, 3), (8, 9), (3, 17), (63, 65), (256, 257), (200, 600)])
def test_only_the_shares_of_the_further_tasks_move(few, many):
    before, after = dealt(few), dealt(many)
    moved = [task for group, task in enumerate(after) if task != before[group % len(before)]]
    assert min(moved) >= few
    assert len(moved) / len(after) == pytest.approx(1 - few / many, abs=0.02)


@pytest.mark.parametrize("tasks", COUNTS)
def test_the_buckets_of_a_query_are_even(tasks):
    owners = dealt(tasks)
    of_buckets = [owners[stable_hash(bucket_key(bucket)) % len(owners)] for bucket in range(64)]
    for buckets in (1, 2, 4, 8, 16, 32, 64):
        assert max(Counter(of_buckets[:buckets]).values()) == math.ceil(buckets / tasks)


def test_the_tables_never_change_because_stored_state_follows_them():
    assert zlib.crc32(repr([dealt(tasks) for tasks in COUNTS]).encode()) == 292187550


def test_a_stored_component_keeps_its_ranges_when_it_is_rescaled():
    stored = ComponentPlan("count", "bolt", {}, (), 2, 2, 128)
    assert stored.owners == [0] * 64 + [1] * 64
    assert stored.with_tasks(4).owners == [0] * 64 + [1] * 64 + [2] * 64 + [3] * 64
