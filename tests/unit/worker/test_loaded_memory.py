"""A worker measures its imports, and the first start of each component."""

import mmap

from rainband.records.heartbeats import LoadedMemory
from rainband.worker.process.loaded_memory import LoadMeter, measure_own_bytes


def follow(*steps):
    """Each step is the memory of the process, and the component that then begins to open."""
    sizes = iter([size for size, _ in steps])
    meter = LoadMeter(lambda: next(sizes))
    for _, component in steps:
        meter.note_opening(component)
    return meter.loaded


START = [(30, "score"), (130, "score"), (131, "rows"), (129, "")]


def test_each_task_is_measured():
    assert follow(*START[:-1]) is None
    assert follow(*START) == LoadedMemory(30, {"score": (100, 1), "rows": (0,)})


def test_a_later_start_adds_only_new_components():
    loaded = follow(*START, (500, "score"), (500, "label"), (550, ""))
    assert loaded == LoadedMemory(30, {"score": (100, 1), "rows": (0,), "label": (50,)})


def test_a_model_shows_in_the_measurement():
    before = measure_own_bytes()
    # Fresh pages, because malloc could reuse those that earlier tests have freed.
    with mmap.mmap(-1, 50_000_000, flags=mmap.MAP_PRIVATE) as model:
        for offset in range(0, len(model), mmap.PAGESIZE):
            model[offset] = 1
        assert measure_own_bytes() - before > len(model) / 2
