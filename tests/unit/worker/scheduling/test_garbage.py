import gc
import weakref

import pytest

from rainband.worker.scheduling.garbage import GC_THRESHOLDS, GarbageWatch


class Cycle:
    def __init__(self):
        self.me = self


@pytest.fixture(autouse=True)
def only_on_demand():
    before = gc.get_threshold()
    gc.disable()
    gc.set_threshold(*GC_THRESHOLDS)
    yield
    gc.set_threshold(*before)
    gc.enable()


def collections(sizes):
    """Whether garbage is gone after each look, with one look a second."""
    watch, found = GarbageWatch(0.0, lambda: sizes[len(found)]), []
    for second in range(1, len(sizes) + 1):
        garbage = weakref.ref(Cycle())
        watch.check(second)
        found.append(garbage() is None)
    return found


def test_either_size_must_double_since_the_last_collection():
    assert collections([(10, 10), (20, 20), (21, 10), (42, 20), (21, 21)]) == [False, False, True, False, True]


def test_a_size_that_the_system_does_not_tell_causes_no_collection():
    assert collections([(10, 0), (10, 0)]) == [False, False]


def test_the_process_of_a_program_with_its_own_thresholds_is_left_alone():
    gc.set_threshold(700, 10, 10)
    assert collections([(10, 10), (99, 99)]) == [False, False]


def test_the_incremental_collector_of_early_releases_of_3_14_is_watched_too(monkeypatch):
    monkeypatch.setattr(gc, "get_threshold", lambda: (*GC_THRESHOLDS[:2], 0))
    assert collections([(10, 10), (99, 99)]) == [False, True]
